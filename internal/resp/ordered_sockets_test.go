// SPDX-License-Identifier: Apache-2.0

package resp_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"

	"lateral/internal/resp"
	"lateral/internal/resp/keyspace"
)

// These tests have real sockets, so that event loops serve the clients.

// orderedSite has two nodes. Database 0 is ordered, but for the exact keys x:*.
func orderedSite(t *testing.T) *site {
	s := emptySite(t, `jcs.region.O.cacheattributes.Mode=ordered
jcs.region.X.cacheattributes.Mode=exact
jcs.region.X.cacheattributes.Founders=2
`)
	for i := range 2 {
		s.add(i+1, func(c *resp.Config) { c.Map, _ = keyspace.ParseMap("0=O,x:*=X") })
	}
	for _, key := range []string{"x:ready", "ready"} { // the exact region needs the link
		for i := range 2 {
			s.client(i, "0").Until("#0", "DEL", key)
		}
	}
	return s
}

var takeRole = []string{"MULTI", "CLIENT ID", "DEL none", "EXEC"}

func TestOrderedCommitBeforeForwardedCommand(t *testing.T) {
	t.Parallel()
	s := orderedSite(t)
	s.client(0, "0").Try(takeRole...)
	if got := s.client(0, "0").Try("SET a 1", "INCR x:n"); got != "#1" {
		t.Errorf("the command after a write as the primary: %q", got)
	}
}

func TestOrderedPipelinesThroughHandovers(t *testing.T) {
	t.Parallel()
	const clients, rounds, depth = 4, 15, 100
	s := orderedSite(t)
	var racing sync.WaitGroup
	for i := range clients {
		c, mover := s.client(i%2, "0"), s.client(1-i%2, "0")
		racing.Go(func() {
			for range rounds {
				var both sync.WaitGroup
				both.Go(func() { mover.Try(takeRole...) })
				if _, ok := number(c.Try(slices.Repeat([]string{"INCR n"}, depth)...)); !ok {
					t.Error("a pipeline was not answered")
				}
				both.Wait()
			}
		})
	}
	racing.Wait()
	for i := range 2 {
		s.client(i, "0").Expect(fmt.Sprint(clients*rounds*depth), "GET", "n")
	}
}
