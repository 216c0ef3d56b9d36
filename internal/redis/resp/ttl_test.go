// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/redis/resp"
	"lateral/internal/testutil/respconn"
	"lateral/lateraltest"
)

// ttlChanges are commands that leave a key's value unchanged, and affect at most its TTL or access time.
var ttlChanges = strings.Split(`EXPIRE K 5000|PEXPIRE K 5000000|EXPIRE K 5000 XX|EXPIREAT K AT|PEXPIREAT K AT000|PERSIST K|GETEX K EX 5000|GETEX K PERSIST|TOUCH K`, "|")

// During a partition, one node changes a key's TTL while the other deletes or overwrites the key. The deletion or
// new value must win on both nodes, in either order.
func TestTTLChangeLosesToConcurrentWrite(t *testing.T) {
	type scene struct{ first, read, change, write, want string }
	var scenes []scene
	for _, change := range ttlChanges {
		scenes = append(scenes,
			scene{"SET K old", "GET K", change, "DEL K", "nil"}, scene{"SET K old", "GET K", change, "SET K new", "new"},
			scene{"HSET K f old", "HGET K f", change, "DEL K", "nil"}, scene{"HSET K f old", "HGET K f", change, "HSET K f new", "new"})
	}
	synctest.Test(t, func(t *testing.T) {
		c := lateraltest.New(t, 2)
		edit := func(*resp.Config) {}
		inHall(t, c.Node(0), edit, func(t *testing.T, one *hall) {
			inHall(t, c.Node(1), edit, func(t *testing.T, two *hall) {
				a, b := one.connect(), two.connect()
				for i, s := range append(scenes, scenes...) {
					words := strings.NewReplacer("K", fmt.Sprint("key", i), "AT", fmt.Sprint(time.Now().Add(2*time.Hour).Unix()))
					do := func(c *respconn.Conn, line string) string { return c.Words(words.Replace(line)) }
					do(a, s.first)
					do(a, "EXPIRE K 9000")
					time.Sleep(time.Second)
					c.Partition(1)
					if i < len(scenes) {
						do(a, s.change)
						time.Sleep(time.Second)
						do(b, s.write)
					} else {
						do(b, s.write)
						time.Sleep(time.Second)
						do(a, s.change)
					}
					if got := do(a, s.read); got != "old" {
						t.Errorf("%v: value during the partition = %s, want old", s, got)
					}
					c.Heal()
					time.Sleep(10 * time.Second)
					if x, y := do(a, s.read), do(b, s.read); x != s.want || y != s.want {
						t.Errorf("%v, TTL changed first = %v: values = %s and %s, want %s", s, i < len(scenes), x, y, s.want)
					}
					if x, y := do(a, "EXPIRETIME K"), do(b, "EXPIRETIME K"); x != y {
						t.Errorf("%v, TTL changed first = %v: EXPIRETIME = %s and %s, want equal times", s, i < len(scenes), x, y)
					}
				}
			})
		})
	})
}

// A hash that is deleted and recreated with a TTL has that TTL on both nodes, even if only one node has purged the
// tombstone.
func TestTTLOfHashWrittenAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := lateraltest.New(t, 2)
		edit := func(*resp.Config) {}
		inHall(t, c.Node(0), edit, func(t *testing.T, one *hall) {
			inHall(t, c.Node(1), edit, func(t *testing.T, two *hall) {
				a, b := one.connect(), two.connect()
				for range 300 {
					a.Words("DEL k")
					time.Sleep(time.Second)
					a.Expect("#1", "HSET", "k", "f", "v")
					a.Expect("#1", "EXPIRE", "k", "9000")
					time.Sleep(time.Second)
					if x, y := a.Do("TTL", "k"), b.Do("TTL", "k"); x != "#8999" || y != x {
						t.Fatalf("TTL on the two nodes = %s and %s, want #8999", x, y)
					}
				}
			})
		})
	})
}
