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

	"lateral/cache"
)

// A Result is what came of a plan.
type Result struct {
	Broken  []string // promises that were not kept; none: all is well
	Trace   uint64   // of all that was done and seen, in order
	Settled time.Duration
	Ops     int
	History []string // what applications did
	Events  []string // for the statistics of a series
}

// trace sums up a run.
type trace struct{ sum uint64 }

func (t *trace) add(s string) {
	h := fnv.New64a()
	fmt.Fprint(h, t.sum, s)
	t.sum = h.Sum64()
}

// Run carries a plan out, in a bubble of its own, and judges it. w, if not
// nil, is where the nodes log.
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

// play carries out the steps and judges the outcome. It returns how long the nodes took to agree.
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
		time.Sleep(s.At - c.now())
		c.notice()
		if err := c.step(s); err != nil {
			c.breaks("step %q: %v", s, err)
		}
	}
	time.Sleep(p.End - c.now())
	if p.isOrdered() {
		c.endOrdered()
	}
	c.calm()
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
	case c.p.isOrdered():
		return c.orderedStep(s)
	case s.isOp():
		c.acting.Go(func() { c.act(s) })
		return nil
	case s.Verb == "start" && c.at(s.node(0)) != nil:
		return nil // two faults drawn for one node
	}
	return c.fault(s)
}

// calm ends every fault.
func (c *cluster) calm() {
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

// quiet is how long a cluster may take to be of one mind after all is healed:
// links are noticed and dialled anew, and what was missed comes from the log or
// by a sync. Where a writer has ended, and what it wrote last is with some only,
// the comparison that every pair makes once a minute (between 30 and 90 s)
// has to come round, for a chain of two. Likewise where a full region pushed out on
// one node what a removal had made room for on another, and where a lifetime was
// set for a value that was removed and written again meanwhile, or two nodes gave the
// same lock to two clients and one of these was over before the nodes heard of each other.
// Flat hashes, and values of different types, get versions that depend on the order of arrival.
// And a key that has expired stays in a digest until its node sweeps, which each does at a time of its own.
func (p *Plan) quiet() time.Duration {
	q := p.Set.LinkTimeout + 15*time.Second
	if slices.Contains(p.Set.Regions, "Top") || p.persists() || p.Set.Sweeps || p.parted() || slices.ContainsFunc(p.Steps, func(s Step) bool {
		return slices.Contains([]string{"crash", "exit", "stop", "roll", "touch", "lock"}, s.Verb) || slices.Contains(s.Args, "hash") || slices.Contains(s.Args, "c:any")
	}) {
		q += 2 * 90 * time.Second
	}
	return q
}

// settle waits until all nodes agree, and says how long that took.
func (c *cluster) settle() time.Duration {
	began := c.now()
	for step := 50 * time.Millisecond; ; step = min(2*step, 2*time.Second) {
		time.Sleep(step)
		why := c.differs()
		if why == "" {
			return c.now() - began
		}
		if c.now()-began > c.p.quiet() {
			c.breaks("convergence: %v after all is healed %s", c.now()-began, why)
			return c.now() - began
		}
	}
}

// differs says what keeps the nodes from being of one mind; "" is nothing.
func (c *cluster) differs() string {
	nodes := c.alive()
	pairs := c.links()
	for i, a := range nodes {
		for _, b := range nodes[i+1:] {
			want := 1
			if c.p.isOrdered() || c.p.has("KeptOrd") {
				want = 2 // the link and its lifeline
			}
			if !c.p.reach(a.host, b.host) || c.p.areLight(a.host, b.host) {
				want = 0
			}
			if n := pairs[[2]int{a.host, b.host}]; n != want {
				return fmt.Sprintf("%s and %s have %d connections, want %d", a, b, n, want)
			}
		}
	}
	nodes = c.copies()
	for _, r := range c.p.Set.Regions {
		if !replicated(r) || len(nodes) < 2 {
			continue
		}
		first := c.contents(nodes[0], r)
		for _, l := range nodes[1:] {
			if why := unlike(first, c.contents(l, r)); why != "" {
				return fmt.Sprintf("%s of %s and %s is not the same: %s", r, nodes[0], l, why)
			}
		}
	}
	return cmp.Or(c.digestsDiffer(nodes), c.unready(nodes), c.primariesDiffer(nodes))
}

// digestsDiffer compares them, removals included. While a member is silent that
// may be alive, each node remembers the removals since the time up to which it
// knows that all have them, and these times differ.
func (c *cluster) digestsDiffer(nodes []*life) string {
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
		silent := c.p.parted() // or a linked member waits for one that it cannot reach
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

// contents are the live elements that a node's region has in memory, where replicas are equal.
func (c *cluster) contents(l *life, region string) []cache.Element {
	memory, _ := c.tiers(l, region)
	return memory
}

// listed are the live elements of a node's region, in memory and on its disk.
func (c *cluster) listed(l *life, region string) []cache.Element {
	rep, err := l.node.Do(c.ctx(), cache.Command{Op: cache.GetMatching, Origin: cache.LocalOnly, Region: region})
	if err != nil {
		c.breaks("%s of %s cannot be read: %v", region, l, err)
	}
	return rep.Elements
}

// unlike says in what two contents differ.
func unlike(a, b []cache.Element) string {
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
