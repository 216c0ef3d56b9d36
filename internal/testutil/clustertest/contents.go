// SPDX-License-Identifier: Apache-2.0

package clustertest

import (
	"fmt"
	"slices"
	"strings"

	"lateral/internal/testutil/respconn"
)

// ContentsOf returns the selected database as a sorted list of the form "key=value; key=value".
func ContentsOf(c *respconn.Conn) string {
	c.T.Helper()
	sorted := func(reply string) string {
		words := strings.Fields(strings.Trim(reply, "[]{}"))
		slices.Sort(words)
		return strings.Join(words, " ")
	}
	var lines []string
	for _, key := range strings.Fields(sorted(c.Words("KEYS *"))) {
		request := map[string]string{"string": "GET %s", "hash": "HGETALL %s", "set": "SMEMBERS %s", "zset": "ZRANGE %s 0 -1 WITHSCORES",
			"list": "LRANGE %s 0 -1", "stream": "XRANGE %s - +"}
		kind := c.Words("TYPE " + key)
		value := c.Words(fmt.Sprintf(request[kind], key))
		if kind == "hash" || kind == "set" {
			value = sorted(value)
		}
		lines = append(lines, key+"="+value)
	}
	return strings.Join(lines, "; ")
}

func ExpectContents(c *respconn.Conn, want string) {
	c.T.Helper()
	if got := ContentsOf(c); got != want {
		c.T.Errorf("the database has\n%s\nand should have\n%s", got, want)
	}
}

var EveryType = []string{"SET text 1", "INCRBY text 41", "SET gone 1", "DEL gone", "HSET hash a 1 b 2", "HDEL hash a", "SADD set a b c", "SREM set b",
	"ZADD zset 1 a 2 b", "ZINCRBY zset 5 a", "RPUSH list a b c", "LPOP list", "RPUSH refilled a", "LPOP refilled", "RPUSH refilled b",
	"XADD stream 1-1 f v", "RPUSH replaced a", "SET replaced text", "RPUSH emptied a", "RPOP emptied"}

// Ballast is a value large enough that removing it with FLUSHDB makes the host compact its log into a snapshot.
var Ballast = strings.Repeat("x", 500<<10)
