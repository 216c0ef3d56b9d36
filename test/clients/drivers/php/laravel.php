<?php
// SPDX-License-Identifier: Apache-2.0

use Illuminate\Cache\{RateLimiter, RedisStore, Repository};
use Illuminate\Redis\RedisManager;
use Illuminate\Session\CacheBasedSessionHandler;

function laravelRedis(int $port, string $client = 'phpredis'): RedisManager
{
    package('php-illuminate-cache', 'Illuminate/Cache');
    package('php-illuminate-redis', 'Illuminate/Redis');
    package('php-nrk-predis', 'Predis');
    $server = ['host' => HOST, 'port' => $port];
    return new RedisManager(null, $client, ['default' => $server + ['database' => 0], 'cache' => $server + ['database' => 1]]);
}

function laravelCache(RedisManager $redis, string $connection = 'cache'): Repository
{
    return new Repository(new RedisStore($redis, 'app', $connection));
}

$drivers['laravel-cache'] = function () {
    foreach (['phpredis', 'predis'] as $client) {
        [$a, $b] = both(fn ($port) => laravelCache(laravelRedis($port, $client)));
        check("$client add", [$a->add('n', 1, 600), $b->add('n', 5, 600)], [true, false]);
        check('increment', [$b->increment('n'), $a->increment('n')], [2, 3]);
        $a->putMany(['x' => 'one', 'y' => ['two']], 600);
        check('many', $b->many(['x', 'y', 'z']), ['x' => 'one', 'y' => ['two'], 'z' => null]);
        $a->tags(['people', 'staff'])->put('anna', 'A', 600);
        $a->tags(['books'])->forever('atlas', 'B');
        check('tagged', $b->tags(['people', 'staff'])->get('anna'), 'A');
        $b->tags(['staff'])->flush();
        check('tag flushed', [$a->tags(['people', 'staff'])->get('anna'), $a->tags(['books'])->get('atlas')], [null, 'B']);
        lock($a->lock('job', 60), $b->lock('job', 60));
        // It checks and counts in two steps, between which the other host could act on Redis too.
        alternate([new RateLimiter($a), new RateLimiter($b)], fn ($limiter) => $limiter->attempt('login', 3, fn () => true, 3600));
        client(PORTS[0])->set('session', 'anna');
        $b->flush();
        check('flush leaves sessions', [$a->get('x'), client(PORTS[0])->get('session')], [null, 'anna']);
    }
};

$drivers['laravel-throttle'] = function () {
    [$a, $b] = both('laravelRedis');
    limit([$a, $b], fn ($redis) => $redis->throttle('api')->allow(3)->every(3600)->block(0)->then(fn () => true, fn () => false));
    $funnel = fn ($redis, $work) => $redis->funnel('job')->limit(1)->block(0)->then($work, fn () => 'busy');
    check('funnel held', $funnel($a, fn () => [$funnel($b, fn () => 'ran')]), ['busy']);
    check('funnel free', $funnel($b, fn () => 'ran'), 'ran');
};

$drivers['laravel-sessions'] = function () {
    package('php-illuminate-session', 'Illuminate/Session');
    sessions(fn ($port) => new CacheBasedSessionHandler(laravelCache(laravelRedis($port), 'default'), 120));
};
