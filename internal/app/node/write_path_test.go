// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node_test

import (
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"lateral"
	"lateral/internal/testutil/cluster"
)

// packagesOnStack returns the internal packages of the calling goroutine's frames, outermost first. It
// omits the frames of tests.
func packagesOnStack() (packages []string) {
	counters := make([]uintptr, 256)
	frames := runtime.CallersFrames(counters[:runtime.Callers(0, counters)])
	for frame, more := frames.Next(); more; frame, more = frames.Next() {
		if name, ok := strings.CutPrefix(frame.Function, "lateral/internal/"); ok && !strings.HasSuffix(frame.File, "_test.go") {
			path, _, _ := strings.Cut(name, ".")
			packages = append(packages, path)
		}
	}
	slices.Reverse(packages)
	return slices.Compact(packages)
}

// passesThrough reports whether the stack has the given packages in this order.
func passesThrough(stack []string, packages ...string) bool {
	for _, name := range packages {
		i := slices.Index(stack, name)
		if i < 0 {
			return false
		}
		stack = stack[i:]
	}
	return true
}

// A write to a database reaches the store of each host without passing through the code that
// assembles the node, or through the code for cache regions.
func TestPlainWriteGoesStraightToTheStore(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		primary := c.AwaitPrimary()
		replica := c.Replicas()[0]
		var mu sync.Mutex
		stacks := map[int][]string{}
		for _, host := range []int{primary, replica} {
			database0(c, host).Keys.Table.Watchers().OnWrite(func(string) {
				mu.Lock()
				defer mu.Unlock()
				stacks[host] = packagesOnStack()
			})
		}
		check := func(write string, origin int, entry string) {
			mu.Lock()
			defer mu.Unlock()
			for host, want := range map[int][]string{primary: {entry, "db"}, replica: {"db/replication", "db/localdb", "db"}} {
				stack := stacks[host]
				detour := slices.ContainsFunc(stack, func(name string) bool {
					return strings.HasPrefix(name, "app/") || strings.HasPrefix(name, "regions/")
				})
				if detour || !passesThrough(stack, want...) {
					c.T.Errorf("%s on host %d reaches the store of host %d through %v, want %v and no detour", write, origin, host, stack, want)
				}
			}
			clear(stacks)
		}
		for _, origin := range []int{primary, replica} {
			client := c.Client(origin)
			for _, write := range [][]string{{"SET k v"}, {"INCR n"}, {"HSET h f v"}, {"RPUSH l v"}, {"MULTI", "SET k w", "EXEC"}} {
				client.Run(append([]string{"DEL h"}, write...)...)
				check(strings.Join(write, "; "), origin, "redis/keyspace")
			}
			r, err := lateral.In(c.Nodes[origin].Node, "RespDB0", lateral.Text)
			if err == nil {
				err = r.Put(c.T.Context(), "k", "of Go")
			}
			if err != nil {
				c.T.Fatal(err)
			}
			check("Put", origin, "engine")
		}
	})
}
