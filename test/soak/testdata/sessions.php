<?php
// SPDX-License-Identifier: Apache-2.0
// Each line "SESSION PASSWORD" is a request with a connection of its own, which counts in a locked session.
// The answer is "done COUNT" with the count that it has found, or "failed session: WARNINGS".

ini_set('session.save_handler', 'redis');
ini_set('session.use_cookies', '0');
ini_set('session.cache_limiter', '');
ini_set('session.gc_maxlifetime', '600');
ini_set('redis.session.locking_enabled', '1');
ini_set('redis.session.lock_expire', '120');
ini_set('redis.session.lock_retries', '1');
error_reporting(E_ALL);
$warnings = [];
set_error_handler(function ($level, $text) use (&$warnings) {
    $warnings[] = $text;
});

while (($line = fgets(STDIN)) !== false) {
    [$id, $password] = explode(' ', trim($line));
    $warnings = [];
    $count = 0;
    try {
        ini_set('session.save_path', "tcp://127.0.0.1:6379?auth=$password&timeout=120&read_timeout=120");
        session_id($id);
        if (session_start()) {
            $count = $_SESSION['count'] ?? 0;
            $_SESSION['count'] = $count + 1;
            session_write_close();
        }
    } catch (Throwable $error) {
        $warnings[] = $error->getMessage();
    }
    if (session_status() === PHP_SESSION_ACTIVE) {
        session_abort();
    }
    // Output through PHP's own stream would count as a page, after which no session can start.
    fwrite(STDOUT, $warnings ? 'failed session: ' . strtr(implode('; ', $warnings), "\r\n", '  ') . "\n" : "done $count\n");
}
