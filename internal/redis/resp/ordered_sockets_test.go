// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/lab"
)

// These tests have real sockets, so that event loops serve the clients.

// orderedSite starts two nodes, of which the first is the primary. Database 0 is ordered, except that keys x:* are
// in an exact region.
func orderedSite(t *testing.T, more ...string) *site {
	return mappedOrderedSite(t, "0=O,x:*=X", more...)
}

func mappedOrderedSite(t *testing.T, databases string, more ...string) *site {
	return startOrdered(t, emptySite(t, strings.Join(more, "\n")), databases)
}

// startOrdered adds the two nodes of an ordered site to an empty site.
func startOrdered(t *testing.T, s *site, databases string) *site {
	s.more = `jcs.region.O.cacheattributes.Mode=ordered
jcs.region.O.cacheattributes.Persist=true
jcs.region.X.cacheattributes.Mode=exact
jcs.region.X.cacheattributes.Founders=2
` + s.more
	s.persists = true
	for i := range 2 {
		s.add(i+1, func(c *resp.Config) { c.Map, _ = keyspace.ParseMap(databases) })
	}
	// Wait before writing. Each node may have founded its own cluster, and a write would prevent the two from merging.
	lab.Eventually(t, time.Minute, func() error {
		if clustertest.OrderOf(s.nodes[0]).Replicas() != 1 {
			return errors.New("a node is not current")
		}
		return errors.Join(s.nodes[0].Ready(), s.nodes[1].Ready())
	})
	for _, key := range []string{"x:ready", "ready"} {
		for i := range 2 {
			s.client(i, "0").Until("#0", "DEL", key)
		}
	}
	if !clustertest.OrderOf(s.nodes[0]).IsActivePrimary() {
		s.swap()
	}
	return s
}

func (s *site) swap() {
	slices.Reverse(s.nodes)
	slices.Reverse(s.socks)
	slices.Reverse(s.ports)
}

//ci:race
func TestOrderedCommitBeforeForwardedCommand(t *testing.T) {
	t.Parallel()
	s := orderedSite(t)
	if got := s.client(0, "0").Try("SET a 1", "INCR x:n"); got != "#1" {
		t.Errorf("forwarded INCR after a local write = %q, want #1", got)
	}
}

//ci:race
func TestOrderedPipelinesThroughAHandover(t *testing.T) {
	t.Parallel()
	const clients, rounds, depth = 4, 15, 100
	s := orderedSite(t)
	var racing sync.WaitGroup
	for i := range clients {
		c := s.client(i%2, "0")
		racing.Go(func() {
			for round := range rounds {
				var both sync.WaitGroup
				if i == 0 && round == 2 {
					both.Go(func() { leaveOrder(t, s.nodes[0]) })
				}
				if _, ok := clustertest.Number(c.Try(slices.Repeat([]string{"INCR n"}, depth)...)); !ok {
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

// Reads served by event loops are monotonic across hosts, even if a forwarded command follows the read in a
// pipeline.
//
//ci:race
func TestOrderedReadsNeverGoBack(t *testing.T) {
	t.Parallel()
	s := orderedSite(t)
	s.Net.SetDelay(cluster.Addr(1), cluster.Addr(2), time.Millisecond)
	s.Net.SetDelay(cluster.Addr(2), cluster.Addr(1), time.Millisecond)
	writer, first, second := s.client(0, "0"), s.client(0, "0"), s.client(1, "0")
	for round := range 100 {
		writer.Send("INCR", "n")
		io.WriteString(first, "GET n\r\n"+[]string{"PING", "INCR x:n"}[round%2]+"\r\n")
		earlier, _ := clustertest.Number(first.Receive())
		later, _ := clustertest.Number(second.Do("GET", "n"))
		if later < earlier {
			t.Fatalf("GET went backwards from %d on the primary to %d on the replica", earlier, later)
		}
		first.Receive()
		writer.Receive()
	}
}

func TestReplicaRunsTheWritesOfAClientThatHasClosed(t *testing.T) {
	t.Parallel()
	s := orderedSite(t)
	for range 20 {
		conn := s.client(1, "0")
		conn.Write([]byte("SELECT 0\r\nINCR n\r\n"))
		conn.Close()
	}
	s.client(0, "0").Until("20", "GET", "n")
}
