<?php
// SPDX-License-Identifier: Apache-2.0
// The health URL that the guide recommends: a PING to the local Lateral, with a timeout of a few seconds.

try {
    $redis = new Redis();
    $redis->connect('127.0.0.1', 6379, 3, null, 0, 3);
    $healthy = $redis->auth(getenv('REDIS_PASSWORD')) && $redis->ping();
} catch (RedisException) {
    $healthy = false;
}
http_response_code($healthy ? 200 : 503);
