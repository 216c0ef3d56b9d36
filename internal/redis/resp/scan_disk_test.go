// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"

	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp"
)

// SCAN and KEYS include keys that were evicted to disk, and SCAN can filter those keys by type.
func TestScanOfDisk(t *testing.T) {
	const disk = "org.apache.jcs.auxiliary.disk.indexed.IndexedDiskCache"
	s := emptySite(t, "jcs.region.Dsk=DC\njcs.region.Dsk.cacheattributes=org.apache.jcs.engine.CompositeCacheAttributes\njcs.region.Dsk.cacheattributes.MaxObjects=10\n"+
		"jcs.region.Dsk.cacheattributes.MemoryCacheName=org.apache.jcs.engine.memory.lru.LRUMemoryCache\n"+
		"jcs.auxiliary.DC="+disk+"Factory\njcs.auxiliary.DC.attributes="+disk+"Attributes\njcs.auxiliary.DC.attributes.DiskPath="+t.TempDir()+"\n")
	s.add(1, func(c *resp.Config) { c.Map, _ = keyspace.ParseMap("0=Dsk") })
	c := s.client(0, "0")
	var want []string
	for i := range 60 {
		key := fmt.Sprintf("key%02d", i)
		if i%3 == 0 {
			c.Expect("#1", "HSET", key, "f", "v")
		} else {
			c.Expect("OK", "SET", key, "v")
			want = append(want, key)
		}
	}
	scan := func(args ...string) []string {
		seen := map[string]bool{}
		for cursor := "0"; ; {
			parts := strings.Fields(strings.NewReplacer("[", "", "]", "").Replace(c.Do(append([]string{"SCAN", cursor}, args...)...)))
			for _, k := range parts[1:] {
				seen[k] = true
			}
			if cursor = parts[0]; cursor == "0" {
				return slices.Sorted(maps.Keys(seen))
			}
			if _, err := strconv.ParseUint(cursor, 10, 53); err != nil {
				t.Fatalf("a cursor that clients may not be able to send back: %s", cursor)
			}
		}
	}
	if got := scan("COUNT", "7"); len(got) != 60 {
		t.Errorf("SCAN returned %d keys, want 60: %v", len(got), got)
	}
	if got := scan("TYPE", "string"); !slices.Equal(got, want) {
		t.Errorf("SCAN TYPE string = %v, want %v", got, want)
	}
	if got := strings.Fields(c.Do("KEYS", "key*")); len(got) != 60 {
		t.Errorf("KEYS returned %d keys, want 60: %v", len(got), got)
	}
	c.Expect("v", "GET", "key01")
	c.Expect("v", "EVAL", `return redis.call("get", ARGV[1])`, "0", "key04")
	c.Expect("v", "EVAL", `return redis.call("get", KEYS[1])`, "1", "key04")
}
