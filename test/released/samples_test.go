// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package released

import (
	"fmt"
	"strings"

	"lateral/internal/base/cache"
)

// A sample is one kind of data, which one node creates and any node may change. The expected reads are
// literal, so that two builds cannot agree on a wrong answer.
type sample struct {
	name string
	key  func(name string) string // nil: the key is the name

	create, change   []action
	read             []action
	created, changed string // the expected results of read after create and after change
}

// gone is the result of reading a missing key.
const gone = "(gone)"

const binary = "\x00\xff\r\n\xc3"

// long has a length that needs three bytes, and exceeds the limit of most frames.
var long = strings.Repeat("0123456789", 7000)

// farDeadline is an expiry time in the distant future, in Unix milliseconds.
const farDeadline = "4000000000000"

func do(actions ...action) []action { return actions }

var samples = []sample{
	{
		name: "string", read: do(command("TYPE"), command("GET"), daysLeft),
		create: do(command("SET", "größe")), created: "string | größe | no TTL",
		change: do(command("APPEND", binary)), changed: "string | größe" + binary + " | no TTL",
	},
	{
		name: "long", read: do(command("GET")), key: func(name string) string { return name + binary },
		create: do(command("SET", long)), created: long,
		change: do(command("SET", "")), changed: "",
	},
	{
		name: "counter", read: do(command("GET")),
		create: do(command("INCRBY", 41)), created: "41",
		change: do(command("INCR")), changed: "42",
	},
	{
		name: "removed", read: do(command("GET")),
		create: do(command("SET", "v")), created: "v",
		change: do(command("DEL")), changed: gone,
	},
	{
		name: "expire", read: do(command("GET"), daysLeft),
		create: do(command("SET", "v", "EX", days(3))), created: "v | 3 days",
		change: do(command("EXPIRE", days(9))), changed: "v | 9 days",
	},
	{
		name: "persist", read: do(command("GET"), daysLeft),
		create: do(command("SET", "v"), command("EXPIRE", days(5))), created: "v | 5 days",
		change: do(command("PERSIST")), changed: "v | no TTL",
	},
	{
		name: "lifetimes", read: do(get),
		create: do(put("first", &cache.Attributes{MaxLife: 4 * day, MaxIdle: 2 * day})), created: "first life=96h0m0s idle=48h0m0s",
		change: do(put("second", nil)), changed: "second",
	},
	{
		name: "java", read: do(command("LATERAL.TYPE"), command("GET")),
		create: do(command("LATERAL.SET", "int", 41)), created: "int | 41",
		change: do(command("LATERAL.SET", "list", `["a",1]`)), changed: `list | ["a",1]`,
	},
	{
		name: "java-bytes", read: do(command("LATERAL.TYPE"), command("GET")),
		create: do(command("LATERAL.SET", "bytes", "abc")), created: "bytes | abc",
		change: do(command("LATERAL.SET", "string", "abc")), changed: "string | abc",
	},
	{
		name: "tag", read: do(get),
		create: do(putTagged), created: "tagged #common #of-KEY",
		change: do(removeTag), changed: gone,
	},
	{
		name: "group", read: do(get), key: func(name string) string { return cache.GroupKey(name, "k") },
		create: do(put("v", nil)), created: "v",
		change: do(removeGroup), changed: gone,
	},
	{
		name: "prefix", read: do(get), key: func(name string) string { return name + ":k" },
		create: do(put("v", nil)), created: "v",
		change: do(removePrefix), changed: gone,
	},
	{
		name: "hash", read: do(command("TYPE"), fields, daysLeft),
		create: do(command("HSET", "a", 1, "b", 2, "c", 3), command("EXPIRE", days(2))), created: "hash | map[a:1 b:2 c:3] | 2 days",
		change: do(command("HDEL", "a"), command("HINCRBY", "b", 5), command("HSET", "d", 4)), changed: "hash | map[b:7 c:3 d:4] | 2 days",
	},
	{
		name: "removed-hash", read: do(fields),
		create: do(command("HSET", "a", 1)), created: "map[a:1]",
		change: do(command("DEL")), changed: gone,
	},
	{
		name: "wide-hash", read: do(command("TYPE"), fields),
		create: do(setFields(0, 100)), created: "hash | " + fmt.Sprint(numbered(0, 100)),
		change: do(command("HDEL", "f0"), setFields(100, 102)), changed: "hash | " + fmt.Sprint(numbered(1, 102)),
	},
	{
		name: "set", read: do(command("TYPE"), members, daysLeft),
		create: do(command("SADD", "a", "b", "c")), created: "set | [a b c] | no TTL",
		change: do(command("SREM", "a"), command("SADD", "d"), command("EXPIRE", days(6))), changed: "set | [b c d] | 6 days",
	},
	{
		name: "removed-set", read: do(members),
		create: do(command("SADD", "a", "b")), created: "[a b]",
		change: do(command("DEL")), changed: gone,
	},
	{
		name: "sorted-set", read: do(command("TYPE"), command("ZRANGE", 0, -1, "WITHSCORES")),
		create: do(command("ZADD", 2.5, "a", -1, "b", 7, "c")), created: "zset | [b -1 a 2.5 c 7]",
		change: do(command("ZREM", "c"), command("ZINCRBY", 10, "b")), changed: "zset | [a 2.5 b 9]",
	},
	{
		name: "list", read: do(command("TYPE"), command("LRANGE", 0, -1)),
		create: do(command("RPUSH", "b", "c"), command("LPUSH", "a")), created: "list | [a b c]",
		change: do(command("LPOP"), command("LINSERT", "BEFORE", "c", "x"), command("RPUSH", "d")), changed: "list | [b x c d]",
	},
	{
		name: "stream", read: do(command("TYPE"), command("XRANGE", "-", "+")),
		create: do(command("XADD", "1-1", "a", 1), command("XADD", "2-0", "b", 2, "c", 3)), created: "stream | [[1-1 [a 1]] [2-0 [b 2 c 3]]]",
		change: do(command("XDEL", "1-1"), command("XADD", "2-*", "d", 4)), changed: "stream | [[2-0 [b 2 c 3]] [2-1 [d 4]]]",
	},
	{
		name: "timed-fields", read: do(fields, fieldDaysLeft("plain"), fieldDaysLeft("timed")),
		create: do(command("HSET", "plain", 1), command("HSETEX", "EX", days(3), "FIELDS", 1, "timed", "1")), created: "map[plain:1 timed:1] | no TTL | 3 days",
		change: do(command("HEXPIRE", days(5), "FIELDS", 1, "plain"), command("HPERSIST", "FIELDS", 1, "timed")), changed: "map[plain:1 timed:1] | 5 days | no TTL",
	},
}

// numbered returns the fields from f<from> up to, but without, f<to>.
func numbered(from, to int) map[string]int {
	all := map[string]int{}
	for i := from; i < to; i++ {
		all[fmt.Sprint("f", i)] = i
	}
	return all
}

func setFields(from, to int) action {
	var args []any
	for field, value := range numbered(from, to) {
		args = append(args, field, value)
	}
	return command("HSET", args...)
}

// databaseSamples are test values written with transactions, scripts, consumer groups and absolute times.
var databaseSamples = []sample{
	{
		name: "limiter", read: do(command("GET"), daysLeft),
		create: do(limit(1000 * days(3))), created: "1 | 3 days",
		change: do(limit(1000 * days(7))), changed: "2 | 3 days",
	},
	{
		name: "renewed", read: do(fields, daysLeft),
		create: do(transaction("HSET @ a 1", fmt.Sprint("EXPIRE @ ", days(1)))), created: "map[a:1] | 1 days",
		change: do(transaction("HSET @ b 2", fmt.Sprint("EXPIRE @ ", days(2)))), changed: "map[a:1 b:2] | 2 days",
	},
	{
		name: "consumers", read: do(command("XPENDING", "g")),
		create: do(command("XADD", "1", "f", "a"), command("XADD", "2", "f", "b"), xgroup("CREATE", "g", 0), claim("1")), created: "[1 1-0 1-0 [[worker 1]]]",
		change: do(claim("2"), command("XACK", "g", "1")), changed: "[1 2-0 2-0 [[worker 1]]]",
	},
	{
		name: "released-entry", read: do(command("XPENDING", "g", "-", 1, 1)),
		create: do(command("XADD", "1", "f", "a"), xgroup("CREATE", "g", 0), claim("1"), command("XNACK", "g", "FAIL", "IDS", 1, 1)), created: "[[1-0  -1 1]]",
		change: do(command("XACK", "g", "1")), changed: "[]",
	},
	{
		name: "quota", read: do(command("GET"), daysLeft),
		create: do(command("INCREX", "BYINT", 5, "EX", days(2))), created: "5 | 2 days",
		change: do(command("INCREX", "BYINT", 1, "EX", days(4))), changed: "6 | 4 days",
	},
	{
		name: "field-deadlines", read: do(fields, command("HPEXPIRETIME", "FIELDS", 2, "plain", "timed")),
		create: do(command("HSET", "plain", 1), command("HSETEX", "PXAT", farDeadline, "FIELDS", 1, "timed", "1")), created: "map[plain:1 timed:1] | [-1 " + farDeadline + "]",
		change: do(command("HPEXPIREAT", farDeadline, "FIELDS", 1, "plain"), command("HPERSIST", "FIELDS", 1, "timed")), changed: "map[plain:1 timed:1] | [" + farDeadline + " -1]",
	},
	{
		name: "moved", read: do(command("LRANGE", 0, -1), daysLeft),
		create: do(transaction("RPUSH @.new a b", fmt.Sprint("EXPIRE @.new ", days(4)), "RENAME @.new @")), created: "[a b] | 4 days",
		change: do(transaction("RPUSH @.new c", "LMOVE @.new @ LEFT LEFT")), changed: "[c a b] | 4 days",
	},
}

// limit increments a rate limiter's counter, which gets its TTL on creation.
func limit(milliseconds int) action {
	return script("redis.call('SET', KEYS[1], 0, 'PX', ARGV[1], 'NX') return redis.call('INCR', KEYS[1])", milliseconds)
}
