// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"io"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
)

// A Result is the outcome of running a plan.
type Result struct {
	Broken  []string // violated guarantees; empty if the run passed
	Trace   uint64   // hash of all operations and observations, in order
	Settled time.Duration
	Ops     int
	History []string // the clients' operations; set only if the run failed
	Events  []string // events for the statistics over many runs
}

// A trace is a running hash of a run's events. Equal hashes show that a run was reproduced.
type trace struct{ sum uint64 }

func (t *trace) add(s string) {
	h := fnv.New64a()
	fmt.Fprint(h, t.sum, s)
	t.sum = h.Sum64()
}

// Run executes a plan in its own synctest bubble, and checks the outcome. The nodes log to w,
// unless w is nil.
func Run(t *testing.T, p *Plan, w io.Writer) (r Result) {
	log := slog.New(slog.DiscardHandler)
	if w != nil {
		log = slog.New(slog.NewTextHandler(w, nil))
	}
	seedRuntime(p.Seed)
	synctest.Test(t, func(*testing.T) {
		c := newCluster(p, log)
		defer c.close()
		if p.isSurvival() {
			newSurvivalRun(c).play()
		} else {
			r.Settled = c.play()
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		r.Broken, r.Trace, r.Ops = c.broken, c.trace.sum, len(c.ops)+len(c.ordered.calls)
		r.Events = c.events
		if len(r.Broken) > 0 {
			for _, o := range c.ops {
				r.History = append(r.History, o.String())
			}
			for _, o := range c.ordered.calls {
				r.History = append(r.History, o.String())
			}
			for _, l := range c.lives {
				r.History = append(r.History, l.story())
			}
		}
	})
	return r
}

// play executes the steps and runs the checkers. It returns how long the nodes took to converge.
func (c *cluster) play() (settled time.Duration) {
	p := c.p
	if p.isOrdered() {
		c.acting.Go(c.supervise)
	}
	if p.hasTier() {
		c.beginTier()
	}
	if p.Set.Compares {
		c.acting.Go(c.compareCopies)
	}
	for _, s := range p.Steps {
		time.Sleep(s.At - c.planTime())
		c.recordLinks()
		if err := c.step(s); err != nil {
			c.reportViolation("step %q: %v", s, err)
		}
	}
	time.Sleep(p.End - c.planTime())
	if p.isOrdered() {
		c.endOrdered()
	}
	// The final checks need a cluster without faults or running clients.
	c.healFaults()
	c.acting.Wait()
	c.working.Wait()
	settled = c.settle()
	if p.persists() {
		c.checkPower()
	} else {
		c.checkAll()
	}
	return settled
}

func (c *cluster) step(s Step) error {
	switch {
	case c.p.persists():
		return c.powerStep(s)
	case c.p.hasArbiter():
		return c.arbiterStep(s)
	case c.p.isOrdered():
		return c.orderedStep(s)
	case s.isOp():
		c.acting.Go(func() { c.act(s) })
		return nil
	case s.Verb == "start" && c.at(s.node(0)) != nil:
		return nil // two overlapping faults each restart this node
	}
	return c.fault(s)
}

// healFaults ends all network faults and slow reads.
func (c *cluster) healFaults() {
	c.net.HealAll()
	for i := range c.hosts {
		c.hosts[i].slow.Store(0)
		for j := range c.hosts {
			if i > 0 && j > 0 && i != j {
				c.net.SetDelay(c.hosts[i].addr, c.hosts[j].addr, time.Millisecond)
			}
		}
	}
	for _, s := range c.p.Steps {
		if s.Verb == "rate" || s.Verb == "hole" {
			c.fault(Step{Verb: s.Verb, Args: []string{s.Args[0], s.Args[1], "0"}})
		}
	}
}

// maxSettleTime returns how long the cluster may take to converge after all faults are healed.
// Normally the nodes only have to reconnect, and catch up from the log or by a sync.
//
// Some differences are repaired only by the periodic comparison, which each pair of nodes runs
// every 30 to 90 seconds. The result then allows for two rounds, so that a change can travel two
// hops. This applies if:
//
//   - A writer terminated after its last writes had reached only some peers.
//   - One node evicted an element from a full region, while on another node a removal had made
//     space for it.
//   - A TTL was set on a value that was concurrently removed and rewritten.
//   - Two nodes granted the same lock, and one grant expired before the nodes heard from each
//     other.
//   - Hashes in the flat encoding, or values of different types, got versions that depend on the
//     order of arrival.
//   - An expired key stays in a digest until its node sweeps it, which each node does at a
//     different time.
func (p *Plan) maxSettleTime() time.Duration {
	q := p.Set.LinkTimeout + 15*time.Second
	if slices.Contains(p.Set.Regions, "Top") || p.persists() || p.Set.Sweeps || p.hasUnreachablePair() || slices.ContainsFunc(p.Steps, func(s Step) bool {
		return slices.Contains([]string{"crash", "exit", "stop", "roll", "touch", "lock"}, s.Verb) || slices.Contains(s.Args, "hash") || slices.Contains(s.Args, "c:any")
	}) {
		q += 2 * 90 * time.Second
	}
	return q
}

// settle waits until all nodes have converged, and returns how long that took.
func (c *cluster) settle() time.Duration {
	began := c.now()
	for step := 50 * time.Millisecond; ; step = min(2*step, 2*time.Second) {
		time.Sleep(step)
		why := c.differs()
		if why == "" {
			return c.now() - began
		}
		if c.now()-began > c.p.maxSettleTime() {
			c.reportViolation("convergence: %v after all is healed %s", c.now()-began, why)
			return c.now() - began
		}
	}
}

// differs explains why the nodes have not converged yet, or returns "".
func (c *cluster) differs() string {
	nodes := c.alive()
	// Every pair of nodes that can be linked must have exactly the expected connections.
	pairs := c.links()
	for i, a := range nodes {
		for _, b := range nodes[i+1:] {
			want := 1
			if c.p.isOrdered() || c.p.has("KeptOrd") {
				want = 2 // the link, and the lifeline connection that detects a process exit
			}
			if !c.p.reach(a.host, b.host) || c.p.areLight(a.host, b.host) {
				want = 0
			}
			if n := pairs[[2]int{a.host, b.host}]; n != want {
				return fmt.Sprintf("%s and %s have %d connections, want %d", a, b, n, want)
			}
		}
	}
	// All nodes that hold data must have equal contents.
	nodes = c.dataNodes()
	for _, r := range c.p.Set.Regions {
		if !replicated(r) || len(nodes) < 2 {
			continue
		}
		first := c.contents(nodes[0], r)
		for _, l := range nodes[1:] {
			if why := describeDifference(first, c.contents(l, r)); why != "" {
				return fmt.Sprintf("%s of %s and %s is not the same: %s", r, nodes[0], l, why)
			}
		}
	}
	return cmp.Or(c.digestsDiffer(nodes), c.unready(nodes), c.primariesDiffer(nodes))
}

// digestsDiffer compares the nodes' digests, which include tombstones, and describes a difference
// or returns "". Digests may differ while a member is unresponsive, because the nodes then keep
// their tombstones from different points in time.
func (c *cluster) digestsDiffer(nodes []*incarnation) string {
	type sum struct {
		digest  string
		waiting bool
	}
	if c.p.isDefault() && !c.p.Set.Sweeps {
		return ""
	}
	first := map[string]sum{}
	for _, l := range nodes {
		st := l.node.Status()
		silent := c.p.hasUnreachablePair() // a linked member may be waiting for a member that it cannot reach
		for _, e := range st.Endpoints {
			silent = silent || e.Stable.Holder != "" && !e.Stable.Linked
		}
		for _, r := range st.Regions {
			waiting := silent && r.Tombstones > 0
			if d, ok := first[r.Region]; !ok {
				first[r.Region] = sum{r.Digest, waiting}
			} else if d.digest != r.Digest && !waiting && !d.waiting {
				return fmt.Sprintf("%s of %s and %s has the same elements and another digest", r.Region, nodes[0], l)
			}
		}
	}
	return ""
}

// contents returns the live elements that a node holds in memory for a region. Replicas must agree
// on these, but not on what is only on disk.
func (c *cluster) contents(l *incarnation, region string) []cache.Element {
	memory, _ := c.tiers(l, region)
	return memory
}

// listed are the live elements of a node's region, in memory and on its disk.
func (c *cluster) listed(l *incarnation, region string) []cache.Element {
	rep, err := l.node.Do(c.ctx(), cache.Command{Op: cache.GetMatching, Origin: cache.LocalOnly, Region: region})
	if err != nil {
		c.reportViolation("%s of %s cannot be read: %v", region, l, err)
	}
	return rep.Elements
}

// describeDifference describes the first difference between two lists of elements, or returns "".
func describeDifference(a, b []cache.Element) string {
	for i := range max(len(a), len(b)) {
		switch {
		case i >= len(a):
			return fmt.Sprintf("%s is missing at the first", cache.KeyText(b[i].Key))
		case i >= len(b):
			return fmt.Sprintf("%s is missing at the other", cache.KeyText(a[i].Key))
		case a[i].Key != b[i].Key || a[i].Stamp != b[i].Stamp || visible(&a[i]) != visible(&b[i]):
			return fmt.Sprintf("%s=%.20q %s, %s=%.20q %s", cache.KeyText(a[i].Key), visible(&a[i]), a[i].Stamp,
				cache.KeyText(b[i].Key), visible(&b[i]), b[i].Stamp)
		case a[i].Version() != b[i].Version():
			return fmt.Sprintf("%s has lifetimes of %+v and %+v", cache.KeyText(a[i].Key), *a[i].Attr, *b[i].Attr)
		}
	}
	return ""
}
