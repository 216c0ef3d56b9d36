<?php
// SPDX-License-Identifier: Apache-2.0
// php wordpress_request.php DROP-IN PORT CALL: one wp_cache_* call. The drop-in is configured by
// constants and keeps what it has read, so each request needs a process.

define('ABSPATH', __DIR__);
define('WP_REDIS_PORT', (int) $argv[2]);
define('WP_REDIS_DATABASE', 1);
define('WP_REDIS_PREFIX', 'site');
define('WP_REDIS_SELECTIVE_FLUSH', true);
define('WP_REDIS_READ_TIMEOUT', 60);

function is_multisite(): bool
{
    return false;
}

function apply_filters(string $hook, mixed $value): mixed
{
    return $value;
}

$table_prefix = 'wp_';
require $argv[1];
wp_cache_init();
$call = json_decode($argv[3]);
echo json_encode(('wp_cache_' . $call[0])(...array_slice($call, 1)));
