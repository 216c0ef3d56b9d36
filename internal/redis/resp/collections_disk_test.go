// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"strings"
	"testing"

	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp"
	"lateral/internal/testutil/respconn"
)

// Changes to collections in the disk tier survive a restart. Only two keys fit in memory, so most changes go to
// keys on disk.
func TestCollectionsOnDiskOutliveARestart(t *testing.T) {
	const disk = "org.apache.jcs.auxiliary.disk.indexed.IndexedDiskCache"
	for _, auxiliaries := range []string{"DC", "DC,LTCP"} {
		s := emptySite(t, "jcs.region.Dsk="+auxiliaries+"\njcs.region.Dsk.cacheattributes=org.apache.jcs.engine.CompositeCacheAttributes\njcs.region.Dsk.cacheattributes.MaxObjects=2\n"+
			"jcs.auxiliary.DC="+disk+"Factory\njcs.auxiliary.DC.attributes="+disk+"Attributes\njcs.auxiliary.DC.attributes.DiskPath="+t.TempDir()+"\n")
		start := func() *respconn.Conn {
			s.add(1, func(c *resp.Config) { c.Map, _ = keyspace.ParseMap("0=Dsk") })
			return s.client(len(s.nodes)-1, "0")
		}
		c := start()
		fillCollection(c, "HSET", "h", 100)
		for _, line := range splitShapes("SADD s a b|ZADD z 1 a|RPUSH l a|SADD emptied a|SREM s a|ZADD z 0 b|RPUSH l b|SREM emptied a|HDEL h 1|EXPIRE s 1000") {
			c.Words(line)
		}
		if err := s.nodes[0].Close(); err != nil {
			t.Fatal(err)
		}
		c = start()
		for line, want := range map[string]string{"SMEMBERS s": "[b]", "ZRANGE z 0 -1": "[b a]", "LRANGE l 0 -1": "[a b]", "EXISTS emptied": "#0", "HLEN h": "#99", "EXPIRE s 1 NX": "#0"} {
			c.Expect(want, strings.Fields(line)...)
		}
	}
}
