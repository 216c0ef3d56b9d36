// SPDX-License-Identifier: Apache-2.0

package store

import (
	"fmt"
	"math"
	"runtime"
	"sync"
	"testing"
)

// A pass over a shard of millions of keys takes longer than a client may wait.
func TestPassesLetWritersIn(t *testing.T) {
	const keys = 3 * walkSlots
	for name, pass := range map[string]func(g *fixture, visit func()){
		"Reap": func(g *fixture, visit func()) {
			for i := range keys {
				g.remove(fmt.Sprint("k", i))
			}
			g.Reap(math.MaxUint64, func(*Record) { visit() })
		},
		"Sizes": func(g *fixture, visit func()) {
			for range g.Sizes {
				visit()
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			g := open(t, Config{Policy: ByStamp, Shards: 1, MaxObjects: 10 * keys, MaxTombstones: 10 * keys})
			g.putMany("k", keys, 10, forAnHour)
			s := &g.shards[0]
			var writer sync.WaitGroup
			visited, writtenAfter := 0, 0
			pass(g, func() {
				visited++
				if visited > 1 {
					return
				}
				s.gate.Lock() // for the writer, which is then the next in line
				writer.Go(func() {
					s.mu.Lock()
					writtenAfter = visited
					s.unlock()
				})
				for s.mu.TryRLock() { // until it waits
					s.mu.RUnlock()
					runtime.Gosched()
				}
			})
			writer.Wait()
			if visited != keys || writtenAfter > walkSlots {
				t.Errorf("the writer has waited for %d of %d entries", writtenAfter, visited)
			}
		})
	}
}
