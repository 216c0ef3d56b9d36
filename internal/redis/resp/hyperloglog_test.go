// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"sync"
	"testing"

	"lateral/internal/testutil/respconn"
)

func additions(key string, from, to int) []string {
	request := []string{"PFADD", key}
	for i := from; i < to; i++ {
		request = append(request, fmt.Sprint("visitor ", i*i))
	}
	return request
}

// Lateral and Redis encode a HyperLogLog identically, and each can add to a sketch that the other created.
//
//ci:smoke
func TestSketchesAsRedis(t *testing.T) {
	theirs, ours := respconn.Dial(t, redis(t)), newSite(t, 2).client(0, "2")
	both := func(args ...string) {
		t.Helper()
		if a, b := theirs.Do(args...), ours.Do(args...); a != b {
			t.Fatalf("%.40q:\nRedis says   %.80q\nlateral says %.80q", args[:2], a, b)
		}
	}
	compare := func(key string) {
		t.Helper()
		both("PFCOUNT", key)
		both("GETRANGE", key, "0", "7") // skip bytes 8 to 15, the cached estimate
		both("GETRANGE", key, "16", "-1")
	}
	added := 0
	for size := 1; size < 200_000; size += 1 + size/4 {
		both(additions("h", added, size)...)
		compare("h")
		added = size

		both(additions("other", -size/50, 0)...)
		both("PFCOUNT", "h", "other")
		both("DEL", "merged")
		both("PFMERGE", "merged", "h", "other")
		compare("merged")
		both("PFMERGE", "total", "other", "h")
		compare("total")

		ofRedis, ofLateral := theirs.Do("GET", "h"), ours.Do("GET", "h")
		theirs.Expect("OK", "SET", "h", ofLateral)
		ours.Expect("OK", "SET", "h", ofRedis)
		compare("h")
	}
}

// Concurrent PFADDs in an ordered region lose no element, even when the sketch changes from sparse to dense.
//
//ci:race
func TestConcurrentAdditionsToASketch(t *testing.T) {
	t.Parallel()
	const clients, each, atOnce = 4, 800, 8
	s := orderedSite(t)
	var all sync.WaitGroup
	for i := range clients {
		c := s.client(i%2, "0")
		all.Go(func() {
			for from := i * each; from < (i+1)*each; from += atOnce {
				if reply := c.Do(additions("h", from, from+atOnce)...); reply[0] != '#' {
					t.Errorf("PFADD = %s, want an integer", reply)
				}
			}
		})
	}
	all.Wait()
	c := s.client(0, "0")
	c.Expect("#1", additions("alone", 0, clients*each)...)
	for node := range 2 {
		if s.client(node, "0").Do("GET", "h") != c.Do("GET", "alone") {
			t.Errorf("the sketch on node %d differs from a sequentially built one: PFCOUNT = %s for %d elements", node, c.Do("PFCOUNT", "h"), clients*each)
		}
	}
}
