// SPDX-License-Identifier: Apache-2.0

// Package clients runs the Redis clients that applications have, unmodified,
// against two services on two hosts: what is done on one host is looked for on
// the other, and sessions outlive the host on which they began.
//
// There is nothing here but tests, and a small program per language in a
// folder of its own: php, perl, python, node, ruby, java, go (a module of its own, so that
// who uses the library does not get its clients). The pages of sessions are
// those of docs/reference/frameworks.md, from which the tests take them word for word.
// The source of phpredis, whose own tests of sessions are run, comes from Debian.
//
// The packages drivers, queues and applications below this one test what is built on those clients.
//
// TestClientFailover runs Sentinel, Cluster and HAProxy clients through restarts, crashes, dead machines
// and a partition. With -newest it installs the newest releases, except for the PHP, Perl and Ruby clients,
// which come from Debian. TestSentinelMatchesValkey and TestClusterMatchesValkey define both modes.
//
// LATERAL_EXHAUSTIVE=1 adds what takes long: clients' own test suites, more browsers and
// flaps, and the delays of invalidations.
//
// The expected failures in the suites of go-redis, valkey-go and phpredis are listed in suites_test.go
// and php_test.go.
//
// # Open-Xchange App Suite 8
//
// TestAppSuite sends these commands through Lettuce from two hosts, to their services and to one Redis 8,
// and requires the same answers. Eight threads then race for a lock, a map entry and the counters. At
// last each service is killed in turn, and the other host must have its sessions. The test does not cover
// Open-Xchange's Helm chart, remote sites, TLS, passwords, an import, or production load.
//
//   - Connector: Lettuce's handshake, with a client name, and a password and database if they are set;
//     PING as the health check. From the source.
//   - Sessions (ox-session:ID, ox-session-altid:ID, ox-session-authid:ID, ox-session-version): SET, GET,
//     MGET, GETDEL, EXISTS, DEL, SCAN with MATCH and COUNT. From the source.
//   - Sessions of a user (ox-sessionids:CONTEXT:USER): SADD, SREM, SCARD, SMEMBERS, SISMEMBER. From the
//     source.
//   - Expiry of sessions (ox-sessionids-shortlife, ox-sessionids-longlife, ox-sessionids-brand:NAME):
//     ZADD, ZREM, ZCARD, ZRANK, ZSCAN, ZRANGEBYSCORE with LIMIT. From the source.
//   - Counters (ox-sessioncounters): HINCRBY, HGET, HSET, HKEYS. From the source.
//   - Locks of the session store (ox-session-conslock and others): SET with NX and PX; PEXPIRE to renew;
//     GET, then DEL. From the source.
//   - Cluster maps (ox-map:MAP:KEY): GET, GETSET, GETDEL, EXISTS, SCAN, SET with GET, NX and PX; WATCH,
//     UNWATCH, MULTI, EXEC. From the source.
//   - Events: SUBSCRIBE; PUBLISH on a connection that is closed without waiting for the reply. From the
//     source.
//   - Cache (ox-cache…): HEXPIRE; assumed: HSET, HGET, HMGET, HGETALL, HTTL, HDEL, DEL, SCAN. From the
//     manual.
//   - Other locks (ox-lock…): assumed: as those of the session store. From the manual.
//
// The source is that of the middleware 8.19, in the public copy github.com/aravindb26/middleware at
// commit 3f2b9682. It predates the cache in Redis. The manual is:
//
//	https://documentation.open-xchange.com/8/middleware/administration/redis.html
//	https://documentation.open-xchange.com/8/middleware/login_and_sessions/redis_session_storage.html
package clients
