// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"context"
	"errors"
	"slices"
	"time"

	"lateral/cache"
)

// What clients may expect while hosts are restarted or sick: answers, and right ones.

// unserved reports whether the op has waited for its region in vain, and so has done nothing.
func (o *Op) unserved() bool { return errors.Is(o.err, cache.ErrLoading) }

func (o *Op) succeeded() bool { return o.done && o.err == nil }

func (p *Plan) sick(l *life) bool { return slices.Contains(p.Sick, l.host) }

// checkAvailable wants no error on a healthy host that has been ready. Of two hosts neither can
// tell which is the sick one, so either may hold its clients back, but not both.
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
			c.breaksLocked("availability: an error on a healthy host: %s", o)
		}
	}
	for _, l := range c.lives {
		if l.how == "stop" && !l.handed && !c.p.sick(l) {
			c.breaksLocked("availability: %s could not stop: %v", l, l.closed)
		}
	}
}

func (c *cluster) checkOtherServes(o *Op) {
	for _, other := range c.ops {
		if other.life.host != o.life.host && other.done && other.ready && other.unserved() && (other.call-o.call).Abs() < time.Second {
			c.breaksLocked("availability: both hosts hold their clients back: %s, and %s", o, other)
		}
	}
}

// checkFresh wants every read to see the writes that its node has to know. So no read is wrongly
// empty, no counter falls, and no session outlives its log-out.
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
			c.breaksLocked("stale: %s, after %s", read, due)
		case !read.found && due.puts() && !c.removedSince(due, read):
			c.breaksLocked("wrongly empty: %s, after %s", read, due)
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

// reconnect is how long two nodes take to have a new link on a network that lets them.
const reconnect = 2 * time.Second

// due reports whether a read has to see a write, or something newer.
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
	case !linked: // the load has brought it
		return len(c.p.Sick) == 0 && w.ret < read.life.began
	case len(c.p.Sick) == 0:
		return prompt || overdue
	case !c.p.sick(w.life) && !c.p.sick(read.life):
		return true
	case len(c.p.Sick) == 2: // a third host passes it on
		return overdue
	}
	// A sick host that blames the writer is overruled and left out at once, and hears of that over the same bad link.
	unaware := c.leftOut(w, w.life, read.call) || c.leftOut(w, read.life, read.call)
	told := c.p.Nodes > 2 && prompt && !unaware // of two hosts, either may go on
	return (overdue || told) && !c.p.cut(w.life.host, read.life.host, read.call, read.ret)
}

// leftOut reports whether a write may have returned without a peer that does not know it at some
// time: this write or an earlier one of a node had waited for its whole timeout, not long before.
func (c *cluster) leftOut(w *Op, node *life, at time.Duration) bool {
	return slices.ContainsFunc(c.ops, func(o *Op) bool {
		late := o.region() == "Ses" && o.writes() && o.ret-o.call >= c.p.Set.AckTimeout
		return o.life == node && late && o.call <= w.call && at < o.ret+c.p.Set.LinkTimeout+reconnect
	})
}

// handedOn reports whether all nodes that have ended between a write and some time have stopped
// without an error, and none of them as the last one.
func (c *cluster) handedOn(w *Op, until time.Duration) bool {
	return !slices.ContainsFunc(c.lives, func(l *life) bool {
		return l.lost(w.call) && l.ended <= until && l.successors == 0
	})
}

// stayers counts the nodes that a stopping one has to know, and that outlive it; c.mu is held.
func (c *cluster) stayers(l *life) (n int) {
	for _, o := range c.lives {
		if o == l || o.ended != 0 || !c.p.reach(o.host, l.host) {
			continue
		}
		began := max(o.began, l.began)
		found := began+100*time.Millisecond+20*c.p.delay()+c.p.queueing() < l.ended && c.p.whole() && !c.p.Set.OneSeed
		forgotten := c.p.cut(o.host, l.host, began, l.left) && l.left-began > c.p.Set.Member
		if found || c.hadMet(o, l, l.ended) && !forgotten {
			n++
		}
	}
	return n
}

// unready says why a node does not serve; "" if all do.
func (c *cluster) unready(nodes []*life) string {
	if len(nodes) == 1 && nodes[0].host == 1 && c.p.Set.OneSeed && c.p.Set.Floating {
		return "" // its only listed peer may be itself, which counts as a wrong configuration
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
func (l *life) loaded(region string) bool {
	store, err := l.node.Store(region)
	if err != nil {
		return false
	}
	over, cancel := context.WithCancel(context.Background())
	cancel()
	return store.AwaitLoaded(over) == nil
}
