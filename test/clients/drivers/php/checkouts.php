<?php
// SPDX-License-Identifier: Apache-2.0
// Drivers without a Debian package. Each is read from $LATERAL_CHECKOUTS/NAME; .ci/versions
// lists repositories and commits.

function checkout(string $name): string
{
    $path = getenv('LATERAL_CHECKOUTS') . "/$name";
    return is_dir($path) ? $path : throw new Missing("needs a checkout of $name: run .ci/run checkouts");
}

$drivers['magento-cache'] = function () {
    require_once checkout('credis') . '/Client.php';
    $zend = checkout('magento-zend-cache') . '/library/Zend';
    foreach (['Cache', 'Cache/Backend', 'Cache/Backend/Interface', 'Cache/Backend/ExtendedInterface'] as $class) {
        require_once "$zend/$class.php";
    }
    require_once checkout('Cm_Cache_Backend_Redis') . '/Cm/Cache/Backend/Redis.php';
    foreach ([true, false] as $lua) {
        [$a, $b] = both(fn ($port) => new Cm_Cache_Backend_Redis(['server' => HOST, 'port' => $port, 'database' => 1, 'use_lua' => $lua]));
        $a->save('A', 'anna', ['people', 'staff'], 600);
        $b->save('B', 'bob', ['people']);
        check('loaded', $b->load('anna'), 'A');
        check('all tags', $b->getIdsMatchingTags(['people', 'staff']), ['anna']);
        $b->clean(Zend_Cache::CLEANING_MODE_MATCHING_ANY_TAG, ['staff']);
        check('cleaned by tag', [$a->load('anna'), $a->load('bob')], [false, 'B']);
        $a->clean(Zend_Cache::CLEANING_MODE_OLD);
        check('collected', $b->getIdsMatchingAnyTags(['people']), ['bob']);
        $a->clean();
        check('cleaned', $b->load('bob'), false);
    }
};

$drivers['wordpress'] = function () {
    $dropIn = checkout('redis-cache') . '/includes/object-cache.php';
    [$a, $b] = both(fn ($port) => function (...$call) use ($dropIn, $port) {
        $argv = [PHP_BINARY, __DIR__ . '/wordpress_request.php', $dropIn, $port, json_encode($call)];
        return json_decode(shell_exec(implode(' ', array_map('escapeshellarg', $argv))));
    });
    check('add', [$a('add', 'k', 'post', 'posts'), $b('add', 'k', 'other', 'posts')], [true, false]);
    $b('set', 'k', 'user', 'users', 600);
    $b('flush_group', 'posts');
    check('group flushed', [$a('get', 'k', 'posts'), $a('get', 'k', 'users')], [false, 'user']);
    check('flushed', [$a('flush'), $b('get', 'k', 'users')], [true, false]);
};

// Debian has Laravel 8; later versions keep tags in sorted sets. The same scenarios run in a
// second process, because the class names are the same.
$drivers['laravel-12'] = function () {
    $argv = ['env', 'LARAVEL_SOURCE=' . checkout('framework') . '/src', PHP_BINARY, '-d', 'auto_prepend_file=' . __DIR__ . '/laravel_source.php',
        __DIR__ . '/main.php', ...PORTS, 'laravel-cache', 'laravel-throttle', 'laravel-sessions'];
    exec(implode(' ', array_map('escapeshellarg', $argv)), $lines);
    array_map('say', $lines);
    check('passed', count(preg_grep('/\tok$/', $lines)), 3);
};
