<?php
// SPDX-License-Identifier: Apache-2.0

use Symfony\Component\Cache\Adapter\{RedisAdapter, RedisTagAwareAdapter, TagAwareAdapter};
use Symfony\Component\HttpFoundation\Session\Storage\Handler\RedisSessionHandler;
use Symfony\Component\{Lock, RateLimiter, Semaphore};

function symfonyConnections(): array
{
    package('php-symfony-cache', 'Symfony/Component/Cache');
    return both(fn ($port) => RedisAdapter::createConnection("redis://127.0.0.1:$port/1"));
}

function symfonyTags(object $a, object $b): void
{
    $a->save($a->getItem('anna')->set('A')->tag(['people', 'staff'])->expiresAfter(600));
    $b->save($b->getItem('bob')->set('B')->tag('staff'));
    $b->save($b->getItem('atlas')->set('C')->tag('books'));
    $values = fn ($pool) => array_map(fn ($key) => $pool->getItem($key)->get(), ['anna', 'bob', 'atlas']);
    check('tagged', $values($a), ['A', 'B', 'C']);
    check('invalidated', [$b->invalidateTags(['staff']), $values($a)], [true, [null, null, 'C']]);
    check('deleted', [$a->deleteItem('atlas'), $b->hasItem('atlas')], [true, false]);
}

$drivers['symfony-cache'] = function () {
    [$a, $b] = array_map(fn ($redis) => new RedisAdapter($redis, 'app', 600), symfonyConnections());
    check('computed once', [$a->get('k', fn () => 1), $b->get('k', fn () => 2)], [1, 1]);
    check('cleared', [$b->clear(), $a->hasItem('k')], [true, false]);
};

$drivers['symfony-tags'] = fn () => symfonyTags(...array_map(fn ($redis) => new TagAwareAdapter(new RedisAdapter($redis), null, 0), symfonyConnections()));
$drivers['symfony-redis-tags'] = fn () => symfonyTags(...array_map(fn ($redis) => new RedisTagAwareAdapter($redis, 'app'), symfonyConnections()));

$drivers['symfony-sessions'] = function () {
    package('php-symfony-http-foundation', 'Symfony/Component/HttpFoundation');
    sessions(function ($port) {
        $handler = new RedisSessionHandler(client($port));
        $handler->open('', 'session');
        return $handler;
    });
};

$drivers['symfony-lock'] = function () {
    package('php-symfony-lock', 'Symfony/Component/Lock');
    [$a, $b] = both(fn ($port) => (new Lock\LockFactory(new Lock\Store\RedisStore(client($port))))->createLock('job'));
    lock($a, $b);
    check('shared', [$a->acquireRead(), $b->acquireRead(), $a->acquire()], [true, true, false]);
    $b->release();
    check('promoted', $a->acquire(), true);
};

$drivers['symfony-semaphore'] = function () {
    package('php-symfony-semaphore', 'Symfony/Component/Semaphore');
    lock(...both(fn ($port) => (new Semaphore\SemaphoreFactory(new Semaphore\Store\RedisStore(client($port))))->createSemaphore('pool', 3, 2)));
};

$drivers['symfony-rate-limiter'] = function () {
    package('php-symfony-rate-limiter', 'Symfony/Component/RateLimiter');
    $rule = ['id' => 'login', 'policy' => 'sliding_window', 'limit' => 3, 'interval' => '1 hour'];
    $hosts = array_map(fn ($redis) => new RateLimiter\RateLimiterFactory($rule, new RateLimiter\Storage\CacheStorage(new RedisAdapter($redis)),
        new Lock\LockFactory(new Lock\Store\RedisStore($redis))), symfonyConnections());
    limit($hosts, fn ($factory) => $factory->create('anna')->consume()->isAccepted());
};
