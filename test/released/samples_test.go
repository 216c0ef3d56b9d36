// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package released

import (
	"fmt"
	"slices"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/release"
)

// A sample is one kind of data, which one node creates and any node may change. The expected reads are
// literal, so that two builds cannot agree on a wrong answer.
type sample struct {
	name   string
	needs  release.Feature          // features that a release needs to store the sample
	onDisk release.Feature          // features that a release needs to read it from the current build's files
	key    func(name string) string // nil: the key is the name

	create, change   []action
	read             []action
	created, changed string // the expected results of read after create and after change
}

// gone is the result of reading a missing key.
const gone = "(gone)"

const binary = "\x00\xff\r\n\xc3"

// long has a length that needs three bytes, and exceeds the limit of most frames.
var long = strings.Repeat("0123456789", 7000)

func do(actions ...action) []action { return actions }

var samples = []sample{
	{
		name: "string", onDisk: release.TTLs, read: do(command("TYPE"), command("GET"), daysLeft),
		create: do(command("SET", "größe")), created: "string | größe | no TTL",
		change: do(command("APPEND", binary)), changed: "string | größe" + binary + " | no TTL",
	},
	{
		name: "long", read: do(command("GET")), key: func(name string) string { return name + binary },
		create: do(command("SET", long)), created: long,
		change: do(command("SET", "")), changed: "",
	},
	{
		name: "counter", onDisk: release.TTLs, read: do(command("GET")),
		create: do(command("INCRBY", 41)), created: "41",
		change: do(command("INCR")), changed: "42",
	},
	{
		name: "removed", read: do(command("GET")),
		create: do(command("SET", "v")), created: "v",
		change: do(command("DEL")), changed: gone,
	},
	{
		name: "expire", onDisk: release.TTLs, read: do(command("GET"), daysLeft),
		create: do(command("SET", "v", "EX", days(3))), created: "v | 3 days",
		change: do(command("EXPIRE", days(9))), changed: "v | 9 days",
	},
	{
		name: "persist", onDisk: release.TTLs, read: do(command("GET"), daysLeft),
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
		name: "hash", onDisk: release.TTLs, read: do(command("TYPE"), fields, daysLeft),
		create: do(command("HSET", "a", 1, "b", 2, "c", 3), command("EXPIRE", days(2))), created: "hash | map[a:1 b:2 c:3] | 2 days",
		change: do(command("HDEL", "a"), command("HINCRBY", "b", 5), command("HSET", "d", 4)), changed: "hash | map[b:7 c:3 d:4] | 2 days",
	},
	{
		name: "removed-hash", read: do(fields),
		create: do(command("HSET", "a", 1)), created: "map[a:1]",
		change: do(command("DEL")), changed: gone,
	},
	{
		name: "wide-hash", onDisk: release.Collections | release.TTLs, read: do(command("TYPE"), fields),
		create: do(setFields(0, 100)), created: "hash | " + fmt.Sprint(numbered(0, 100)),
		change: do(command("HDEL", "f0"), setFields(100, 102)), changed: "hash | " + fmt.Sprint(numbered(1, 102)),
	},
	{
		name: "set", needs: release.Collections, read: do(command("TYPE"), members, daysLeft),
		create: do(command("SADD", "a", "b", "c")), created: "set | [a b c] | no TTL",
		change: do(command("SREM", "a"), command("SADD", "d"), command("EXPIRE", days(6))), changed: "set | [b c d] | 6 days",
	},
	{
		name: "removed-set", needs: release.Collections, read: do(members),
		create: do(command("SADD", "a", "b")), created: "[a b]",
		change: do(command("DEL")), changed: gone,
	},
	{
		name: "sorted-set", needs: release.Collections, read: do(command("TYPE"), command("ZRANGE", 0, -1, "WITHSCORES")),
		create: do(command("ZADD", 2.5, "a", -1, "b", 7, "c")), created: "zset | [b -1 a 2.5 c 7]",
		change: do(command("ZREM", "c"), command("ZINCRBY", 10, "b")), changed: "zset | [a 2.5 b 9]",
	},
	{
		name: "list", needs: release.Collections, read: do(command("TYPE"), command("LRANGE", 0, -1)),
		create: do(command("RPUSH", "b", "c"), command("LPUSH", "a")), created: "list | [a b c]",
		change: do(command("LPOP"), command("LINSERT", "BEFORE", "c", "x"), command("RPUSH", "d")), changed: "list | [b x c d]",
	},
	{
		name: "stream", needs: release.Collections, read: do(command("TYPE"), command("XRANGE", "-", "+")),
		create: do(command("XADD", "1-1", "a", 1), command("XADD", "2-0", "b", 2, "c", 3)), created: "stream | [[1-1 [a 1]] [2-0 [b 2 c 3]]]",
		change: do(command("XDEL", "1-1"), command("XADD", "2-*", "d", 4)), changed: "stream | [[2-0 [b 2 c 3]] [2-1 [d 4]]]",
	},
	{
		name: "timed-fields", needs: release.Extensions, read: do(fields, deadlines),
		create: do(command("HSET", "plain", 1), setTimed), created: withTimed,
		change: do(expireField, command("HPERSIST", "FIELDS", 1, "timed")), changed: "map[plain:1 timed:1] | [" + farDeadline + " -1]",
	},
}

// samplesOf returns the samples that a release can store.
func samplesOf(r release.Release) []sample {
	return slices.DeleteFunc(slices.Clone(samples), func(s sample) bool { return !r.Has(s.needs) })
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
