// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"fmt"
	"slices"
	"time"

	"lateral/internal/base/cache"
)

// After a fault of its links or its CPU, a host may be demoted as slow: a primary hands over, and a
// replica stays out of sync for a probation period. This file derives from the injected faults when
// that may happen. Lateral's own report that a host is slow excuses no client's wait, because a wrong
// report would then hide the stall that it causes.
//
// While the plan runs, the functions that read the episodes need c.mu.

// maxProbation is the longest time until a host that was slow is in sync again.
const maxProbation = 5 * time.Minute

// slowsHosts reports whether the episode includes a fault that can make a host slow.
func (e *episode) slowsHosts() bool {
	return slices.ContainsFunc(e.troubles, func(t trouble) bool { return t.slows })
}

// mayHandOver reports whether a slow primary may hand over during a call, although the episode that
// slowed it has closed. A host's speed is averaged over seconds, so the handover can follow the fault.
func (c *cluster) mayHandOver(o *call) bool {
	return slices.ContainsFunc(c.ordered.episodes, func(e *episode) bool {
		return e.slowsHosts() && e.to < o.ended && o.began < e.calm+recovered
	})
}

// probationEnd returns when the longest probation ends that the faults up to the given time
// can cause, or 0 if they can cause none. It assumes one relapse, which quadruples the probation, for
// every four seconds of faults.
func (c *cluster) probationEnd(upTo time.Duration) (end time.Duration) {
	probation := time.Second / 2
	for _, e := range c.ordered.episodes {
		if !e.slowsHosts() || e.from > upTo {
			continue
		}
		for at := e.from; at+time.Second < e.calm; at += 4 * time.Second {
			probation = min(4*probation, maxProbation)
		}
		end = e.calm + probation
	}
	return end
}

// mayBeOnProbation reports whether the injected faults can explain that a host is demoted as
// slow at the given time.
func (c *cluster) mayBeOnProbation(at time.Duration) bool {
	end := c.probationEnd(at)
	return end != 0 && at < end+recovered
}

// hasJustifiedProbation reports whether a host is demoted as slow, and an injected fault explains it.
func (c *cluster) hasJustifiedProbation() bool {
	reported := c.slowHostReport() != ""
	c.mu.Lock()
	defer c.mu.Unlock()
	return reported && c.mayBeOnProbation(c.now())
}

// noteProbation records the time if a host is demoted as slow, but no later time than the injected faults can explain.
func (c *cluster) noteProbation() {
	if c.slowHostReport() == "" {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ordered.slowAt = min(c.now(), c.probationEnd(c.now()))
}

// slowHostReport says which node reports a slow host, or returns "".
func (c *cluster) slowHostReport() string {
	for _, l := range c.alive() {
		st := l.replicator().Status()
		if slices.ContainsFunc(slices.Concat(st.Hosts, st.LightHosts), func(h cache.HostStatus) bool { return h.Slow }) {
			return fmt.Sprint(l, " reports a slow host")
		}
	}
	return ""
}
