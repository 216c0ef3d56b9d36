// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"lateral/internal/db/replication"
	"lateral/internal/db/replication/arbiter"
)

// This file derives from the injected faults which hosts must serve in a cluster with an arbiter.
// A fault of the SQL server opens no episode, and so excuses nothing by itself. It only excuses a
// wait during a fault that needs the arbiter.

// sqlRecovery is how long the hosts may take to use the SQL server again after its fault: a request
// that hangs for four seconds, the pause until the next check, and the other host's check.
const sqlRecovery = 4*time.Second + arbiter.CheckInterval + time.Second

// An sqlOutage lasts from a fault of the SQL server until sqlRecovery after its end.
type sqlOutage struct {
	period
	voids bool // the fault may invalidate the token, which only connected hosts can replace
}

func (c *cluster) beginOutage(voids bool) (end func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	o := &sqlOutage{period{c.now(), never}, voids}
	c.arbiter.outages = append(c.arbiter.outages, o)
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		o.to = c.now() + sqlRecovery
	}
}

// arbiterUnready explains why a host could not continue without the other host, although the SQL
// server is healthy. Otherwise it returns "".
func (c *cluster) arbiterUnready() string {
	c.mu.Lock()
	excused := slices.ContainsFunc(c.arbiter.outages, func(o *sqlOutage) bool { return o.has(c.now()) })
	c.mu.Unlock()
	if !c.p.hasArbiter() || excused || c.at(1) == nil || c.at(2) == nil {
		return ""
	}
	for _, l := range c.alive() {
		if l.host > 2 {
			break
		}
		status, token := l.replicator().Views.ArbiterStatus(), l.view().Arbiter
		if token == "" || slices.ContainsFunc(status.Hosts, func(h replication.ArbiterHost) bool { return h.Token != token }) {
			return fmt.Sprintf("%s has the token %q in its view, and reports %+v", l, token, status.Hosts)
		}
	}
	return ""
}

// mayLackStandby reports whether an earlier fault may have left the replica out of sync, although its episode has closed.
func (c *cluster) mayLackStandby() bool {
	_, open := c.openEpisode()
	return c.p.hasArbiter() && !open && (c.isRecovering() || c.hasJustifiedProbation())
}

// fullDiskRecovery is how long a host may take to notice that its disk has free space again.
const fullDiskRecovery = 2 * time.Second

// isRefusedForFullDisk reports whether a write was refused as the manual says for a cluster without a working disk.
// A host with a full disk can still store a view, which it overwrites in place. If it is partitioned from the other host
// before that host has learned of the full disk, it can win the token, and then has the only in-sync disk.
func (c *cluster) isRefusedForFullDisk(o *call) bool {
	// The partition is the second trouble of the episode; see maker.badDisk.
	isPartitioned := func(e *episode) bool { return e.has(o.ended) && len(e.troubles) > 1 && e.troubles[1].at <= o.ended }
	// Some reads are scripts that call a write command which changes nothing. While other writes are stuck on
	// the disk, such a script is refused before it runs, and the reply does not mention the script.
	writes := o.kind != read || strings.Contains(o.reply, "@user_script") || o.request == countPollScript || o.request == ledgerPollScript
	return writes && (strings.HasPrefix(o.reply, "-MISCONF") || strings.HasPrefix(o.reply, "-EXECABORT")) &&
		slices.ContainsFunc(c.arbiter.fullDisks, func(p period) bool { return p.has(o.ended) }) &&
		slices.ContainsFunc(c.ordered.episodes, isPartitioned)
}

// mayHaveReadLostWrite reports whether a call may have seen an uncommitted write that the next primary
// lacks. Only an ephemeral host can have such a write, because it has no vote in the failover. The call
// must read on that host, and the history must have a write of the same object whose commit the host
// may have missed.
func (c *cluster) mayHaveReadLostWrite(o *call) bool {
	readsLocally := o.kind == read || o.object == "go" // Modify reads before it writes
	if !o.crossed || !readsLocally || !c.p.isEphemeral(o.life.host) {
		return false
	}
	return slices.ContainsFunc(c.ordered.calls, func(w *call) bool {
		// A write stays uncommitted until the failover if its client has died with the primary, or if the
		// primary has failed before it could tell the host of the commit.
		settled := w.ended
		if w.err != nil || c.interruptsCommit(w, o) {
			settled += pauseForSilence
		}
		// A write without an object fills the memory, and so may evict any key.
		touches := w.object == o.object || w.object == ""
		return w != o && w.kind != read && w.life != nil && touches && w.began <= o.ended && o.began <= settled
	})
}

// commitNotice is how long a commit may take to reach a replica over a healthy link.
const commitNotice = 20 * time.Millisecond

// interruptsCommit reports whether a fault that affects the read had begun by the time at which the
// write's commit was due on every host.
func (c *cluster) interruptsCommit(write, read *call) bool {
	interrupts := func(t trouble) bool { return t.pause > 0 && t.at <= write.ended+commitNotice }
	return slices.ContainsFunc(c.ordered.episodes, func(e *episode) bool {
		return e.from <= read.ended && read.began <= e.to && slices.ContainsFunc(e.troubles, interrupts)
	})
}

// settleArbiterExcuses completes the troubles' excuses when the run is over.
func (c *cluster) settleArbiterExcuses() {
	for _, e := range c.ordered.episodes {
		for i := range e.troubles {
			t := &e.troubles[i]
			t.undecidedUntil = max(t.undecidedUntil, c.undecidedUntil(e, t))
			if t.pause == pauseForSilence && t.undecidedUntil == 0 && len(e.troubles) == 1 {
				c.count("decision due in time")
			}
		}
	}
	// Either side of a partition may win the token. If the clients of one host were not served, hold
	// the other host to the limits instead.
	for _, e := range c.ordered.episodes {
		for i := range e.troubles {
			t := &e.troubles[i]
			suffered := func(o *call) bool {
				return o.life == t.rival && e.from <= o.ended && o.began <= e.to && c.poorService(o) != ""
			}
			if t.rival != nil && slices.ContainsFunc(c.ordered.calls, suffered) {
				t.sick[0] = t.rival
			}
		}
	}
}

// undecidedUntil returns until when the faults of the SQL server may keep both hosts from serving during t, or 0.
func (c *cluster) undecidedUntil(e *episode, t *trouble) (until time.Duration) {
	if t.pause < pauseForSilence { // exits and handovers need no arbiter
		return 0
	}
	needed := t.at + pauseForSilence
	if t.repeats {
		needed = never
	}
	// An outage that delays the decision exposes it to later outages. They are sorted by their start.
	for _, o := range c.arbiter.outages {
		if o.to < t.at || o.from >= min(max(needed, until), e.calm) {
			continue
		}
		// After an earlier fault during the same outage, the hosts may have no valid token.
		earlier := func(before *episode) bool { return before.from < e.from && o.from < before.to }
		if o.voids || t.repeats || slices.ContainsFunc(c.ordered.episodes, earlier) {
			return never
		}
		until = max(until, o.to)
	}
	return until
}
