// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"fmt"
	"strconv"
	"strings"

	"lateral/internal/redis/wire"
)

// A largeCase is a request that takes or returns a twentieth of maxmemory, as words:
//
//	src      the large key of its group
//	own      a key of the client's; with a star, a copy of src
//	long     a string of that size, and dump the DUMP of src
//	all      the number of members of src
//	NAME...  as many items as make that size; see largeItems
//
// A request after "MULTI" is sent once for each item, as one transaction.
type largeCase struct {
	group   string // the type of src
	request string
}

func (c largeCase) String() string {
	if c.group == "" {
		return c.request
	}
	return c.request + " (" + c.group + ")"
}

// largeItems make the words of the item with a number. All items of a kind have one size, since itemsFor measures the first.
var largeItems = map[string]func(i int) []string{
	"names":   func(i int) []string { return []string{largeName(i)} },
	"fields":  func(i int) []string { return []string{largeName(i), value(i)} },
	"scores":  func(i int) []string { return []string{strconv.Itoa(3471000000000000 + i), largeName(i)} },
	"places":  func(i int) []string { return []string{"2.1", fmt.Sprintf("41.%07d", i), largeName(i)} },
	"ids":     func(i int) []string { return []string{fmt.Sprint(1e12+i, "-0")} },
	"pages":   func(i int) []string { return []string{pageKey(i)} },
	"strings": func(i int) []string { return []string{"own:" + largeName(i), pageValue(i)} },
}

func largeName(i int) string { return fmt.Sprintf("member:%033d", i) }
func pageKey(i int) string   { return fmt.Sprintf("page:%032d", i) }
func pageValue(i int) string { return noise[i%1000:][:500] }

// largeScripts are named by the cases.
var largeScripts = map[string]string{
	"getScript": "return redis.call('get', KEYS[1])",
	"setScript": "return redis.call('set', KEYS[1], ARGV[1])",
	// These two are how WordPress and many others clear a cache by its prefix.
	"scanScript": "local at = '0' repeat local r = redis.call('scan', at, 'match', ARGV[1], 'count', 1000) at = r[1] " +
		"for _, k in ipairs(r[2]) do redis.call('del', k) end until at == '0'",
	"keysScript": "for _, k in ipairs(redis.call('keys', ARGV[1])) do redis.call('del', k) end",
}

func largeCases() (all []largeCase) {
	for _, group := range []struct{ kind, requests string }{
		{"", "SET own long; SET own long NX GET; SETEX own 900 long; PSETEX own 900000 long; SETNX own long; APPEND own long; " +
			"SETRANGE own 0 long; SETBIT own bits 1; BITFIELD own SET u8 bits 1; ECHO long; EVAL setScript 1 own long; " +
			"MSET strings...; MSETNX strings...; MULTI SET strings...; HSET own f long; HSETNX own f long; LPUSH own long; XADD own * f long; " +
			"HSET own fields...; HMSET own fields...; SADD own names...; ZADD own scores...; GEOADD own places...; " +
			"LPUSH own names...; RPUSH own names...; PFADD own names...; XADD own * fields...; " +
			"KEYS page:*; SCAN 0 COUNT 1000000; EXISTS pages...; TOUCH pages...; MGET names...; " +
			"DEL pages...; UNLINK pages...; MULTI DEL pages...; EVAL scanScript 0 page:*; EVAL keysScript 0 page:*"},
		{"string", "GET src; GETEX src PERSIST; GETRANGE src 0 -1; MGET src; EVAL_RO getScript 1 src; MULTI GET src; DUMP src; " +
			"RESTORE own 0 dump; COPY src own; BITOP NOT own src; GETSET own* v; GETDEL own*; APPEND own* v; RENAME own* own:2"},
		{"hash", "HGETALL src; HKEYS src; HVALS src; HMGET src names...; HSCAN src 0 COUNT all; HRANDFIELD src all WITHVALUES; " +
			"DUMP src; RESTORE own 0 dump; HDEL own* names..."},
		{"set", "SMEMBERS src; SMISMEMBER src names...; SSCAN src 0 COUNT all; SRANDMEMBER src all; SUNION src none; SINTER src src; " +
			"SDIFF src none; SUNIONSTORE own src none; SINTERSTORE own src src; SDIFFSTORE own src none; SORT_RO src ALPHA; " +
			"SORT src ALPHA STORE own; SPOP own* all; SREM own* names..."},
		{"zset", "ZRANGE src 0 -1 WITHSCORES; ZREVRANGE src 0 -1; ZRANGEBYSCORE src -inf +inf; ZREVRANGEBYSCORE src +inf -inf; " +
			"ZMSCORE src names...; ZSCAN src 0 COUNT all; ZRANDMEMBER src all; ZUNION 2 src none; ZINTER 2 src src; ZDIFF 2 src none; " +
			"ZUNIONSTORE own 2 src none; ZINTERSTORE own 2 src src; ZDIFFSTORE own 2 src none; ZRANGESTORE own src 0 -1; " +
			"GEOPOS src names...; GEOSEARCH src FROMLONLAT 0 0 BYRADIUS 30000 km; GEOSEARCHSTORE own src FROMLONLAT 0 0 BYRADIUS 30000 km; " +
			"ZPOPMIN own* all; ZMPOP 1 own* MAX COUNT all; ZREM own* names...; ZREMRANGEBYRANK own* 1 -1"},
		{"list", "LRANGE src 0 -1; MULTI LRANGE src 0 -1; LPOP own* all; BLMPOP 1 1 own* RIGHT COUNT all; LTRIM own* 0 0"},
		{"stream", "XRANGE src - +; XREVRANGE src + -; XREAD STREAMS src 0; XDEL own* ids...; XTRIM own* MAXLEN 1"},
	} {
		for request := range strings.SplitSeq(group.requests, "; ") {
			all = append(all, largeCase{group.kind, request})
		}
	}
	return all
}

// largeSeeds are the item and the command that fill src.
var largeSeeds = map[string]struct{ item, command string }{
	"hash":   {"fields", "HSET"},
	"set":    {"names", "SADD"},
	"zset":   {"scores", "ZADD"},
	"list":   {"names", "RPUSH"},
	"stream": {"fields", "XADD"},
}

// itemsFor returns how many items have a size in a request, with so many further bytes each.
func itemsFor(item string, size, further int) int {
	var c client
	c.send(largeItems[item](0)...)
	const head = len("*1\r\n")
	return min(size/(len(c.out)-head+further), (wire.MaxArgs-8)/len(largeItems[item](0)))
}
