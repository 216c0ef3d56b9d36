<?php
// SPDX-License-Identifier: Apache-2.0
// php create-site.php PASSWORD USER...: creates WordPress's tables, and an account for each user.

// This replaces WordPress's function, which would send a mail.
function wp_new_blog_notification(): void
{
}

define('WP_INSTALLING', true);
require __DIR__ . '/wp-load.php';
require ABSPATH . 'wp-admin/includes/upgrade.php';

wp_install('Notes', 'admin', 'admin@example.com', false, '', wp_generate_password());
foreach (array_slice($argv, 2) as $login) {
    $result = wp_create_user($login, $argv[1], "$login@example.com");
    if (is_wp_error($result)) {
        fwrite(STDERR, $result->get_error_message() . "\n");
        exit(1);
    }
}
