<?php
// SPDX-License-Identifier: Apache-2.0
// sessions.php HOST 0|1: requests that count in a locked session, until the file /run/done exists.
// With 0 each request has a connection of its own, and with 1 all share a persistent one.

[, $host, $persistent] = $argv;
ini_set('session.save_handler', 'redis');
ini_set('session.save_path', "tcp://127.0.0.1:6379?persistent=$persistent");
ini_set('session.use_cookies', '0');
ini_set('session.cache_limiter', '');
ini_set('redis.session.locking_enabled', '1');
ini_set('display_errors', 'stderr');
$longest = 0;
for ($count = 0; !file_exists('/run/done'); $count++) {
    $began = microtime(true);
    session_id($host . $persistent);
    session_start();
    if (($_SESSION['count'] ?? 0) !== $count) {
        fwrite(STDERR, "request $count has found " . json_encode($_SESSION) . "\n");
    }
    $_SESSION['count'] = $count + 1;
    session_write_close();
    $longest = max($longest, microtime(true) - $began);
    usleep(10000);
}
printf("requests %d %.2f\n", $count, $longest);
