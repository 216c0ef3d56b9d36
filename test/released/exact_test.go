// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package released

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/release"
)

// An exact region keeps its data and locks through a rolling upgrade and rollback. Each build must
// send a snapshot to the other: the first replaced node has only peers of the other build.
func TestExactUpgrade(t *testing.T) {
	eachRelease(t, release.Exact, func(t *testing.T, p pair) {
		c := newCluster(t, layout{hosts: 3, secured: true, regions: []region{exact}})
		c.startAll(p.old)
		c.awaitVoters()
		group := c.nodes[0].group()
		l := newLedger(t, exact, samplesOf(p.Release))
		l.write(c.nodes[0])
		fence := takeLock(t, c.nodes[0], "lock")
		for _, b := range []build{p.current, p.old} {
			// The leader goes last, so that it usually serves two followers of the other build.
			for _, n := range c.leaderLast() {
				c.restart(n, b, l, c.awaitVoters)
				l.await(n)
				l.write(n)
				l.await(c.nodes...)
				awaitAnswer(t, target{n, exact.name, "lock"}, fmt.Sprint("0 | ", fence), command("SETNX", "rival"), command("LATERAL.FENCE", "owner"))
				if got := n.group(); got != group {
					t.Fatalf("%s is in group %s, but the cluster began as %s", n, got, group)
				}
			}
		}
		awaitAnswer(t, target{c.nodes[0], exact.name, "lock"}, "0", command("DEL"))
		if next := takeLock(t, c.nodes[0], "lock"); next <= fence {
			t.Errorf("the next holder has token %d, the first had %d", next, fence)
		}
	})
}

// An exact region with Persist can be rolled back after all members crash, even to a release without
// Persist, which cannot reach the members' restored IDs.
func TestExactPersist(t *testing.T) {
	eachRelease(t, release.Exact, func(t *testing.T, p pair) {
		kept := region{exact.name, exact.auxiliaries, append([]string{persist}, exact.settings...)}
		c := newCluster(t, layout{hosts: 2, regions: []region{kept}})
		c.startAll(p.old)
		c.awaitVoters()
		fence := takeLock(t, c.nodes[0], "lock")
		roll := func(b build) {
			for _, n := range c.nodes {
				n.Stop()
				n.start(b)
				c.awaitVoters()
				awaitAnswer(t, target{n, exact.name, "lock"}, fmt.Sprint("0 | ", fence), command("SETNX", "rival"), command("LATERAL.FENCE", "owner"))
			}
		}
		roll(p.current)
		for _, n := range c.nodes {
			n.Proc.Kill()
		}
		c.startAll(p.current)
		c.awaitVoters()
		roll(p.old)
	})
}

// The data files of a Raft-replicated (exact) region survive an upgrade and a rollback. All members are killed each time, so no peer can supply the data.
func TestExactFiles(t *testing.T) {
	eachRelease(t, release.Persist, func(t *testing.T, p pair) {
		kept := region{exact.name, exact.auxiliaries, append([]string{persist}, exact.settings...)}
		c := newCluster(t, layout{hosts: 2, regions: []region{kept}})
		l := newLedger(t, kept, samplesOf(p.Release))
		for _, b := range []build{p.old, p.current, p.old} {
			c.startAll(b)
			c.awaitVoters()
			l.await(c.nodes...)
			l.write(c.nodes[0])
			for _, n := range c.nodes {
				n.Proc.Kill()
			}
		}
	})
}

// takeLock takes a lock for "owner" and returns its fencing token. An attempt with an unknown outcome
// is safe to retry, because only the holder gets a token.
func takeLock(t *testing.T, n *node, key string) (fence int64) {
	t.Helper()
	client := n.resp[exact.name]
	lab.Eventually(t, lab.MaxWait, func() error {
		err := client.SetNX(t.Context(), key, "owner", day).Err()
		if err != nil {
			return err
		}
		fence, err = client.Do(t.Context(), "LATERAL.FENCE", key, "owner").Int64()
		return err
	})
	return fence
}

// Each build reads the other build's member list. After a crash of all three hosts, only that list
// makes two of them wait for the third instead of founding a new group.
func TestStateDirectory(t *testing.T) {
	eachRelease(t, release.Exact, func(t *testing.T, p pair) {
		p.bothWays(t, func(t *testing.T, first, second build) {
			c := newCluster(t, layout{hosts: 3, regions: []region{exact}})
			c.startAll(first)
			c.awaitVoters()
			early, late := c.nodes[:2], c.nodes[2]
			for _, n := range early {
				n.awaitRecord(late)
			}
			// Kill the third host last, so that no survivor removes it from the member list.
			for _, n := range c.nodes {
				n.Proc.Kill()
			}
			for _, n := range early {
				n.start(second)
			}
			for _, n := range early {
				n.awaitRefusal(late)
			}
			late.start(second)
			c.awaitVoters()
			l := newLedger(t, exact, samplesOf(p.Release))
			l.create(late)
			l.await(c.nodes...)
		})
	})
}

// awaitRecord waits until the node's persisted member list contains other.
func (n *node) awaitRecord(other *node) {
	n.T.Helper()
	lab.Eventually(n.T, lab.MaxWait, func() error {
		text, err := os.ReadFile(n.Path("state/s.members"))
		if err == nil && !strings.Contains(string(text), other.member()) {
			return fmt.Errorf("%s has recorded %s", n, text)
		}
		return err
	})
}

// awaitRefusal waits until the node refuses writes and names an absent member as the reason. It
// must not accept a write meanwhile.
func (n *node) awaitRefusal(absent *node) {
	n.T.Helper()
	lab.Eventually(n.T, lab.MaxWait, func() error {
		_, err := target{n, exact.name, "refused"}.perform(command("SET", "v"))
		if err == nil {
			n.T.Fatalf("%s accepts writes, but should wait for %s", n, absent.member())
		}
		if !strings.Contains(err.Error(), absent.member()) {
			return err
		}
		return nil
	})
}

func (n *node) exactStatus() (*cache.ExactStatus, error) {
	st, err := n.HTTP.Status(n.T.Context())
	if err != nil {
		return nil, err
	}
	for _, r := range st.Regions {
		if r.Exact != nil {
			return r.Exact, nil
		}
	}
	return nil, fmt.Errorf("%s has no exact region", n)
}

func (n *node) mustExactStatus() *cache.ExactStatus {
	n.T.Helper()
	st, err := n.exactStatus()
	if err != nil {
		n.T.Fatal(err)
	}
	return st
}

func (n *node) group() string { return n.mustExactStatus().Group }

// leaderLast returns the nodes, with the present leader at the end.
func (c *cluster) leaderLast() []*node {
	leader := c.nodes[0].mustExactStatus().Leader
	var replicas, leaders []*node
	for _, n := range c.nodes {
		if n.member() == leader {
			leaders = append(leaders, n)
		} else {
			replicas = append(replicas, n)
		}
	}
	return append(replicas, leaders...)
}

// awaitVoters waits until every node sees exactly the cluster's nodes as up-to-date Raft voters.
// Waiting for readiness is not enough, because stopping a node at that point could still lose the quorum.
func (c *cluster) awaitVoters() {
	c.t.Helper()
	lab.Eventually(c.t, lab.MaxWait, func() error {
		for _, n := range c.nodes {
			st, err := n.exactStatus()
			if err != nil {
				return err
			}
			if !allVote(st, len(c.nodes)) {
				return fmt.Errorf("%s sees %+v", n, st)
			}
		}
		return nil
	})
}

func allVote(st *cache.ExactStatus, nodes int) bool {
	if st.Problem != "" || len(st.Members) != nodes {
		return false
	}
	for _, m := range st.Members {
		votes := m.Role == "leader" || m.Role == "voter"
		if !votes || !m.Reachable || m.Lag > 0 {
			return false
		}
	}
	return true
}
