<?php
// SPDX-License-Identifier: Apache-2.0
// The configuration of the site in ../wordpress_test.go. It sets none of the plugin's timeouts.

foreach (json_decode(file_get_contents(__DIR__ . '/settings.json'), true) as $name => $value) {
    define($name, $value);
}
define('WP_REDIS_DATABASE', 1);
define('DB_CHARSET', 'utf8mb4');
$table_prefix = 'wp_';

// Without these keys the first logins would each generate their own, and invalidate each other's cookies.
foreach (['AUTH', 'SECURE_AUTH', 'LOGGED_IN', 'NONCE'] as $purpose) {
    define("{$purpose}_KEY", "the $purpose key of both hosts");
    define("{$purpose}_SALT", "the $purpose salt of both hosts");
}

// The test's network has no route to the internet, so WordPress need not look for updates.
define('DISABLE_WP_CRON', true);
define('WP_HTTP_BLOCK_EXTERNAL', true);

require_once ABSPATH . 'wp-settings.php';
