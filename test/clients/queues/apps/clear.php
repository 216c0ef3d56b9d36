<?php
// SPDX-License-Identifier: Apache-2.0
// clear.php fill|clear: Symfony's cache with tags, see ../clearing_test.go.

use Symfony\Component\Cache\Adapter\{RedisAdapter, RedisTagAwareAdapter};

error_reporting(E_ALL & ~E_DEPRECATED);
require_once 'Symfony/Component/Cache/autoload.php';

$cache = new RedisTagAwareAdapter(RedisAdapter::createConnection('redis://' . getenv('PASSWORD') . '@127.0.0.1'), 'app');
if ($argv[1] === 'clear') {
    exit($cache->invalidateTags(['blocks']) ? 0 : 1);
}
foreach (array_chunk(range(1, 30000), 500) as $numbers) {
    foreach ($cache->getItems(array_map(fn ($n) => "block$n", $numbers)) as $item) {
        $cache->saveDeferred($item->set(str_repeat('b', 600))->tag('blocks'));
    }
    $cache->commit() || exit(1);
}
