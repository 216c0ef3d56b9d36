// SPDX-License-Identifier: Apache-2.0

// Package drivers tests unmodified client libraries for caching, sessions, rate limiting and
// locking, called drivers here. Each driver runs against two linked services, in ordered,
// replicated and exact regions, and against redis-server as the reference.
//
//	LATERAL_FULL=1 go test -tags ci ./test/clients/drivers                                       # the ten most used
//	LATERAL_FULL=1 LATERAL_EXHAUSTIVE=1 go test -v -timeout 30m ./test/clients/drivers  # all
//
// There is one test program per language. Its arguments are two ports and the names of the drivers
// to run, or no names to run all drivers. Each driver's scenario alternates between the two ports
// and prints lines of the form "driver<TAB>observation". The last observation is "ok", "FAIL
// reason" or "SKIP reason". The reference run passes the port of redis-server as both ports. A
// driver passes if both runs print the same lines and end in "ok".
//
// The scenarios also race both hosts for each lock and rate limit. The environment variable
// RACE_ROUNDS sets the number of rounds. The observation lists the distinct numbers of winners seen
// in the rounds.
//
// Packages from pip, npm and Maven are installed at pinned versions into .ci/.tools/drivers. The
// PHP and Ruby libraries come from Debian 12, and a skipped driver reports which package it needs.
// Drivers that have no package are loaded from the checkouts that ".ci/run checkouts" creates.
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
