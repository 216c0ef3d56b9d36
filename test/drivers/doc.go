// SPDX-License-Identifier: Apache-2.0

// Package drivers tests unmodified cache, session, rate limit and lock drivers on two linked
// services, in ordered, replicated and exact regions, with redis-server as the reference.
//
//	LATERAL_FULL=1 go test -tags ci ./test/drivers                                       # the ten most used
//	LATERAL_FULL=1 LATERAL_EXHAUSTIVE=1 go test -v -timeout 30m ./test/drivers  # all
//
// Each language has one program, called with two ports and the names of the drivers to run
// (none: all). A scenario alternates between the ports and prints "driver<TAB>observation"
// lines, the last of which is "ok", "FAIL reason" or "SKIP reason". The reference run gets the
// port of redis-server twice. A driver passes if both runs print the same and end in "ok".
//
// The environment variable RACE_ROUNDS says how often both hosts then try each lock and limit at the
// same moment. The observation is the set of the numbers of winners that the rounds have had.
//
// Packages of pip, npm and Maven are installed at pinned versions into .ci/.tools/drivers.
// PHP and Ruby libraries are those of Debian 12; a skipped driver names its package. Drivers
// without a package are read from the checkouts that ".ci/run checkouts" makes.
//
// # The drivers
//
//   - Python: Django, django-redis, django-cacheops, cachelib, Flask-Caching, dogpile.cache, aiocache, fastapi-cache2,
//     cashews, Celery results, Flask-Session, starsessions, aiohttp-session, Beaker, limits, Flask-Limiter, slowapi,
//     pyrate-limiter, redis-py Lock, redlock-py, pottery, python-redis-lock, sherlock, channels_redis, python-socketio.
//   - Node: Keyv, cache-manager, cache-manager-redis-yet, cacheable, unstorage, catbox-redis, bentocache, @fastify/redis,
//     Next.js handlers of @neshca and @fortedigital, connect-redis, koa-redis, rate-limit-redis, @fastify/rate-limit,
//     rate-limiter-flexible, NestJS throttler, ratelimiter, async-ratelimiter, bottleneck, redlock, @sesamecare-oss/redlock,
//     redis-semaphore, Socket.IO, graphql-redis-subscriptions.
//   - PHP: Laravel 8 and 12 (cache, tags, locks, throttling, sessions), Symfony 5.4 (cache, both tag adapters, sessions,
//     lock, semaphore, rate limiter), Magento cache, WordPress Redis Object Cache.
//   - Ruby: Rails 6.1 cache, Action Cable, redis-store, redis-actionpack, Rack::Attack, redis-namespace.
//   - Java: Spring Cache, Spring Session (plain, indexed), RedisLockRegistry, ShedLock, Bucket4j, Redisson (maps, local
//     cache, lock, rate limiter).
//   - Go: go-redis/cache, redsync, redislock, redis_rate, ulule/limiter.
package drivers
