// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
)

// A stopping node rejects writes to session regions (those with Acks), and waits until its peers hold all its
// sessions.
//
//ci:race
func TestDrain(t *testing.T) {
	inBubble(t, func(c *services) {
		c.sessionNodes(3, sessionRegion)
		c.slow(400*time.Millisecond, 1, 2, 3)
		for i := range 100 {
			do(c, "1", cache.Command{Op: cache.Put, Region: "Rep", Key: fmt.Sprint("k", i), Value: cache.Value{Bytes: strings.Repeat("v", 100)}, Acks: cache.NoAcks})
		}
		n := c.nodes["1"]
		r := c.in("1", "Rep")
		began, closed := time.Now(), make(chan error)
		go func() { closed <- n.Close() }()
		time.Sleep(time.Millisecond)
		if !n.Status().Stopping {
			c.T.Error("Status().Stopping = false during Close")
		}
		if err := r.Put(c.T.Context(), "new", "v"); !errors.Is(err, cache.ErrStopping) {
			c.T.Errorf("a put: %v, want ErrStopping", err)
		}
		if err := r.Remove(c.T.Context(), "k1"); !errors.Is(err, cache.ErrStopping) {
			c.T.Errorf("a removal: %v, want ErrStopping", err)
		}
		if _, _, err := r.Take(c.T.Context(), "k1"); !errors.Is(err, cache.ErrStopping) {
			c.T.Errorf("a take: %v, want ErrStopping", err)
		}
		c.expect("1", "Rep", "k1", strings.Repeat("v", 100)) // reads still work
		c.put("1", "Inv", "k", "v")                          // so do writes to other regions
		if err := <-closed; err != nil {
			c.T.Error(err)
		}
		delete(c.nodes, "1")
		if took := time.Since(began); took < 400*time.Millisecond || took > 3*time.Second {
			c.T.Errorf("closed after %v, want 400ms to 3s", took)
		}
		for _, name := range []string{"2", "3"} {
			if got := c.region(name, "Rep").Elements; got != 100 {
				c.T.Errorf("node %s has %d elements, want 100", name, got)
			}
		}
		began = time.Now()
		c.stop("2") // the peer is already in sync
		if took := time.Since(began); took > time.Second {
			c.T.Errorf("closed after %v, want at most 1s", took)
		}
	})
}

// Close fails after DrainTimeout if sessions cannot be replicated. The last node of a cluster logs a
// warning and stops immediately.
func TestDrainTimeout(t *testing.T) {
	inBubble(t, func(c *services) {
		c.sessionNodes(2, sessionRegion, "DrainTimeout=3s")
		c.put("1", "Rep", "there", "v")
		time.Sleep(time.Second)
		c.Net.Partition(hostAddr(1), hostAddr(2))
		do(c, "1", cache.Command{Op: cache.Put, Region: "Rep", Key: "lost", Value: cache.Value{Bytes: "v"}, Acks: cache.NoAcks})
		began := time.Now()
		err := c.nodes["1"].Close()
		delete(c.nodes, "1")
		if took := time.Since(began); took < 3*time.Second || took > 6*time.Second {
			c.T.Errorf("closed after %v", took)
		}
		if !errors.Is(err, cache.ErrNotReplicated) || !strings.Contains(err.Error(), "region Rep, with 2 keys") || !strings.Contains(err.Error(), "1 changes") {
			c.T.Errorf("Close = %v, want ErrNotReplicated with the region, 2 keys and 1 change", err)
		}
	})
	inBubble(t, func(c *services) {
		c.sessionNodes(2, sessionRegion)
		c.put("1", "Rep", "k", "v")
		time.Sleep(time.Second)
		c.stop("2")
		began := time.Now()
		if err := c.nodes["1"].Close(); err != nil || time.Since(began) > time.Second || !c.logged("1", "the last node with the region") {
			c.T.Errorf("Close of the last node = %v after %v, want nil within 1s and a warning", err, time.Since(began))
		}
		delete(c.nodes, "1")
	})
	linked := attribute("Rep", "Acks=linked")
	inBubble(t, func(c *services) { // with Acks=linked, the last node still accepts writes
		c.sessionNodes(2, linked)
		c.put("1", "Rep", "k", "v")
		time.Sleep(time.Second)
		c.stop("2")
		c.put("1", "Rep", "k", "w")
		c.stop("1")
	})
	inBubble(t, func(c *services) { // Close waits for a partitioned peer
		c.sessionNodes(2, linked, "DrainTimeout=3s")
		c.Net.Partition(hostAddr(1), hostAddr(2))
		time.Sleep(10 * time.Second)
		c.put("1", "Rep", "lost", "v")
		began := time.Now()
		if err := c.nodes["1"].Close(); !errors.Is(err, cache.ErrNotReplicated) || time.Since(began) < 3*time.Second {
			c.T.Errorf("Close with a partitioned peer = %v after %v, want ErrNotReplicated after 3s", err, time.Since(began))
		}
		delete(c.nodes, "1")
	})
	for _, lines := range [][]string{{}, {sessionRegion}} {
		inBubble(t, func(c *services) {
			c.own(1, lines...)
			if len(lines) == 0 {
				c.put("1", "Rep", "k", "v")
			}
			began := time.Now()
			c.stop("1") // a node without sessions has nothing to drain
			if took := time.Since(began); took > time.Second {
				c.T.Errorf("closed after %v", took)
			}
		})
	}
}

// A peer that reconnects while a node is shutting down receives the missing sessions, even after the replication log
// has overflowed.
func TestDrainToReconnectedPeer(t *testing.T) {
	inBubble(t, func(c *services) {
		c.sessionNodes(2, sessionRegion, "LogBytes=64K", "DrainTimeout=20s")
		c.Net.Partition(hostAddr(1), hostAddr(2))
		for i := range 500 {
			do(c, "1", cache.Command{Op: cache.Put, Region: "Rep", Key: fmt.Sprint("k", i), Value: cache.Value{Bytes: strings.Repeat("v", 1000)}, Acks: cache.NoAcks})
		}
		time.AfterFunc(8*time.Second, c.Net.HealAll)
		c.stop("1")
		if got := c.region("2", "Rep").Elements; got != 500 {
			c.T.Errorf("2 has %d of 500", got)
		}
	})
}

// A node with Receive=false cannot compare replicas, so at shutdown it waits until its peer has acknowledged its
// writes.
func TestDrainOfWriterOnly(t *testing.T) {
	inBubble(t, func(c *services) {
		c.own(1, sessionRegion)
		c.own(2, sessionRegion, "Receive=false")
		c.within(2*time.Second, 2)
		c.slow(300*time.Millisecond, 2, 1)
		do(c, "2", cache.Command{Op: cache.Put, Region: "Rep", Key: "k", Value: cache.Value{Bytes: "v"}, Acks: cache.NoAcks})
		began := time.Now()
		c.stop("2")
		if took := time.Since(began); took < 300*time.Millisecond || took > 2*time.Second {
			c.T.Errorf("closed after %v", took)
		}
		c.expect("1", "Rep", "k", "v")
	})
}
