<?php
// SPDX-License-Identifier: Apache-2.0
//
// The wp-config.php and index.php of the site that pages_wordpress.go measures. /install creates it, and / is its
// front page. The headers of a request name its object cache.

define('ABSPATH', getenv('WORDPRESS') . '/');
define('WP_CONTENT_DIR', __DIR__ . '/content');
define('WP_DEFAULT_THEME', getenv('THEME'));
define('WP_HOME', 'http://' . $_SERVER['HTTP_HOST']);
define('WP_SITEURL', WP_HOME);
define('DB_HOST', getenv('DATABASE'));
define('DB_NAME', 'wordpress');
define('DB_USER', 'wordpress');
define('DB_PASSWORD', '');
define('DB_CHARSET', 'utf8mb4');
define('DISABLE_WP_CRON', true);
$table_prefix = 'wp_';

// WordPress sends no request and no mail of its own.
$wp_filter['pre_http_request'][10][] = ['function' => fn () => new WP_Error('offline', 'no requests'), 'accepted_args' => 0];
$wp_filter['pre_wp_mail'][10][] = ['function' => fn () => false, 'accepted_args' => 0];

$cache_address = $_SERVER['HTTP_CACHE_ADDRESS'] ?? '';
$replica_address = $_SERVER['HTTP_REPLICA_ADDRESS'] ?? '';
if ($cache_address === '') {
    define('WP_REDIS_DISABLED', true);
} elseif ($replica_address === '') {
    define('WP_REDIS_HOST', parse_url("tcp://$cache_address", PHP_URL_HOST));
    define('WP_REDIS_PORT', parse_url("tcp://$cache_address", PHP_URL_PORT));
} else {
    // The plugin reads from replicas only with Predis, which is written in PHP.
    define('WP_REDIS_CLIENT', 'predis');
    define('WP_REDIS_SERVERS', ["tcp://$cache_address?role=master", "tcp://$replica_address?alias=replica"]);
}

if ($_SERVER['REQUEST_URI'] === '/install') {
    define('WP_INSTALLING', true);
    require ABSPATH . 'wp-settings.php';
    require ABSPATH . 'wp-admin/includes/upgrade.php';
    wp_install('Benchmark', 'admin', 'admin@example.com', false, '', wp_generate_password());
    for ($n = 1; $n <= 20; $n++) {
        $id = wp_insert_post([
            'post_title' => "Article $n",
            'post_content' => str_repeat("<p>This is a paragraph of article $n.</p>\n", 20),
            'post_status' => 'publish',
            'post_author' => 1,
            'post_date' => sprintf('2020-01-%02d 12:00:00', $n),
            'tags_input' => ['tag ' . $n % 5],
        ], true);
        if (is_wp_error($id)) {
            wp_die($id);
        }
    }
    exit;
}

define('WP_USE_THEMES', true);
require ABSPATH . 'wp-settings.php';
wp();
require ABSPATH . WPINC . '/template-loader.php';

$is_cached = method_exists($wp_object_cache, 'redis_status') && $wp_object_cache->redis_status();
printf("%s %s %d\n", $wp_version, json_encode($is_cached), get_num_queries());
