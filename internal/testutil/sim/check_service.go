// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"context"
	"errors"
	"slices"
	"time"

	"lateral/internal/app/node"
	"lateral/internal/app/service/databases"
	"lateral/internal/base/cache"
)

// This file checks that clients get answers, and correct ones, while hosts restart or have faults.

// unserved reports whether the op failed because its region was still loading, and so had no
// effect.
func (o *Op) unserved() bool { return errors.Is(o.err, cache.ErrLoading) }

func (o *Op) succeeded() bool { return o.done && o.err == nil }

func (p *Plan) sick(l *incarnation) bool { return slices.Contains(p.Sick, l.host) }

// checkAvailable checks that no operation fails on a healthy host that has been ready. In a cluster
// of two, the hosts cannot tell which of them is faulty, so either may refuse clients, but not both
// at once.
func (c *cluster) checkAvailable() {
	c.mu.Lock()
	defer c.mu.Unlock()
	undecided := c.p.Nodes == 2 && len(c.p.Sick) > 0
	for _, o := range c.ops {
		_, own := o.option("acks=")
		switch {
		case !o.done, o.err == nil, own, !o.ready && o.unserved():
		case undecided && o.unserved():
			c.checkOtherServes(o)
		case !c.p.sick(o.life):
			c.reportViolationLocked("availability: an error on a healthy host: %s", o)
		}
	}
	for _, l := range c.lives {
		if l.how == "stop" && !l.handed && !c.p.sick(l) {
			c.reportViolationLocked("availability: %s could not stop: %v", l, l.closed)
		}
	}
}

func (c *cluster) checkOtherServes(o *Op) {
	for _, other := range c.ops {
		if other.life.host != o.life.host && other.done && other.ready && other.unserved() && (other.call-o.call).Abs() < time.Second {
			c.reportViolationLocked("availability: both hosts hold their clients back: %s, and %s", o, other)
		}
	}
}

// checkFresh checks that every read sees the writes that its node must have received. This rules
// out wrongly empty reads, counters that decrease, and sessions that survive their log-out.
func (c *cluster) checkFresh() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, read := range c.ops {
		if read.Verb != "get" || !read.succeeded() {
			continue
		}
		due := c.newest(read.region(), read.key(), func(w *Op) bool { return c.due(w, read) })
		switch {
		case due == nil:
		case read.found && read.stamp.Before(due.stamp):
			c.reportViolationLocked("stale: %s, after %s", read, due)
		case !read.found && due.puts() && !c.removedSince(due, read):
			c.reportViolationLocked("wrongly empty: %s, after %s", read, due)
		}
	}
}

// removedSince reports whether a read may have met a removal that is newer than a put.
func (c *cluster) removedSince(put, read *Op) bool {
	return slices.ContainsFunc(c.ops, func(o *Op) bool {
		newer := put.stamp.Before(o.stamp) || o.stamp.IsZero() && !o.unserved()
		return o.removes() && o.region() == put.region() && covers(o.key(), put.key()) && o.call <= read.ret && newer
	})
}

// reconnect is how long two nodes may take to re-establish a link on a healthy network.
const reconnect = 2 * time.Second

// due reports whether read is required to see the write w, or a newer write.
func (c *cluster) due(w, read *Op) bool {
	_, own := w.option("acks=")
	if !w.succeeded() || w.ret >= read.call {
		return false
	}
	if w.life == read.life {
		return true
	}
	linked := w.region() == "Ses" && c.p.Set.Acks == "linked" && !own
	prompt := linked && !c.p.sick(w.life) && (len(c.p.Sick) > 0 || !c.leftOut(w, w.life, w.call))
	if !c.handedOn(w, read.ret) && !(prompt && c.p.Available) {
		return false
	}
	overdue := read.call > w.ret+c.p.Set.LinkTimeout+reconnect
	switch {
	// Without Acks=linked, only writes from before the reader's start are required.
	case !linked:
		return len(c.p.Sick) == 0 && w.ret < read.life.began
	case len(c.p.Sick) == 0:
		return prompt || overdue
	case !c.p.sick(w.life) && !c.p.sick(read.life):
		return true
	case len(c.p.Sick) == 2: // a third host forwards the write
		return overdue
	}
	// A faulty host that blames the writer for their bad link is overruled and excluded at once. It
	// learns of its exclusion only over the same bad link, and may serve stale reads until then.
	unaware := c.leftOut(w, w.life, read.call) || c.leftOut(w, read.life, read.call)
	told := c.p.Nodes > 2 && prompt && !unaware // of two hosts, either may be the one that keeps serving
	return (overdue || told) && !c.p.cut(w.life.host, read.life.host, read.call, read.ret)
}

// leftOut reports whether, at time at, a peer of node may be unaware that writes no longer wait for
// it. That is so shortly after w, or an earlier write on node, has waited for the full AckTimeout.
func (c *cluster) leftOut(w *Op, node *incarnation, at time.Duration) bool {
	return slices.ContainsFunc(c.ops, func(o *Op) bool {
		late := o.region() == "Ses" && o.writes() && o.ret-o.call >= c.p.Set.AckTimeout
		return o.life == node && late && o.call <= w.call && at < o.ret+c.p.Set.LinkTimeout+reconnect
	})
}

// handedOn reports whether every node that terminated between the write w and until stopped cleanly
// and left a successor.
func (c *cluster) handedOn(w *Op, until time.Duration) bool {
	return !slices.ContainsFunc(c.lives, func(l *incarnation) bool {
		return l.lost(w.call) && l.ended <= until && l.successors == 0
	})
}

// stayers counts the running nodes that the stopping node l must know of, and can therefore hand
// its data to. c.mu must be held.
func (c *cluster) stayers(l *incarnation) (n int) {
	for _, o := range c.lives {
		if o == l || o.ended != 0 || !c.p.reach(o.host, l.host) {
			continue
		}
		began := max(o.began, l.began)
		found := began+100*time.Millisecond+20*c.p.delay()+c.p.queueing() < l.ended && c.p.hasNoNetworkFaults() && !c.p.Set.OneSeed
		forgotten := c.p.cut(o.host, l.host, began, l.left) && l.left-began > c.p.Set.Member
		if found || c.hadMet(o, l, l.ended) && !forgotten {
			n++
		}
	}
	return n
}

// unready says why a node does not serve; "" if all do.
func (c *cluster) unready(nodes []*incarnation) string {
	if len(nodes) == 1 && nodes[0].host == 1 && c.p.Set.OneSeed && c.p.Set.Floating {
		return "" // its only listed peer may be itself, which counts as a misconfiguration
	}
	for _, l := range nodes {
		if err := l.node.Ready(); err != nil {
			return l.String() + " is " + err.Error()
		}
		for _, region := range c.p.Set.Regions {
			if !l.loaded(region) {
				return l.String() + " is ready, and holds the clients of " + region + " back"
			}
		}
	}
	return ""
}

// loaded reports whether a command would be carried out without waiting.
func (l *incarnation) loaded(region string) bool {
	store, err := databases.OpenStore(node.OfNode(l.node), region)
	if err != nil {
		return false
	}
	over, cancel := context.WithCancel(context.Background())
	cancel()
	return store.AwaitLoaded(over) == nil
}
