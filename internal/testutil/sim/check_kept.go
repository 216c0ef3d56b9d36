// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"lateral/internal/db/replication/view"
	"lateral/internal/storage/persist"
)

// This file determines which acknowledged writes a cluster of flavour survival must keep. The
// simulator tracks what each host holds in memory and on disk, and allows a loss only if no
// protocol could have prevented it.

// noticeTime is how long the hosts may take to notice a fault and react to it.
const noticeTime = pauseForSilence + time.Second

// A copyState is what the simulator knows of the data of a host.
type copyState struct {
	// holds is the time up to which the host has all acknowledged writes: in memory, or in its
	// files while it is down.
	holds  time.Duration
	loaded time.Duration   // value of holds when the current process started
	seen   []time.Duration // times at which the current process was seen to be in sync
	behind period          // when the disk may have lagged behind; zero if never
	epoch  view.EpochID    // last epoch in which the host was seen to be primary

	// The fields below apply until the host is in sync again.
	lacking bool          // its disk has not kept up with its last process
	old     bool          // its disk is a backup
	unaware bool          // its files may be missing writes, and it could not record that
	maxWait time.Duration // how long an unaware host waits for the other in-sync replicas
}

// An allowedLoss permits the loss of the writes that were acknowledged in a period, excluding the
// period's first instant.
type allowedLoss struct {
	period
	forks bool // a host that was set back may serve separately; the period lasts until full recovery
}

// watch observes the hosts until the run is over.
func (s *survivalRun) watch() {
	for !s.ordered.over.Load() {
		time.Sleep(100 * time.Millisecond)
		s.observe()
	}
}

// observe records what the hosts hold, and checks that at most one primary serves.
func (s *survivalRun) observe() {
	s.state.Lock()
	defer s.state.Unlock()
	alive := s.whereLocked(func(h *survivalHost) bool { return h.life != nil && s.at(h.number) == h.life })
	// The hosts that a takeover has given up may keep serving until they learn of it.
	alive = slices.DeleteFunc(alive, func(h *survivalHost) bool { return s.isGivenUp(h.life.replicator().View()) })
	for _, h := range alive {
		if v := h.life.replicator().View(); h.life.replicator().IsActivePrimary() && v.Epoch() != h.epoch {
			h.epoch = v.Epoch()
			s.excuseNewPrimary(h)
			// After a restore from a backup, views of the replaced history may have larger numbers,
			// so take this view regardless of its number.
			if !s.mayFork() {
				s.newest = v
			}
		}
	}
	var primaries []*survivalHost
	for _, h := range alive {
		s.observeHost(h)
		if h.life.isPrimary() {
			primaries = append(primaries, h)
		}
	}
	if len(primaries) > 1 && !s.mayFork() && !s.hasBroken() {
		s.reportViolation("one primary: %v serve at %v", primaries, s.now())
	}
	s.observeVotes()
}

func (s *survivalRun) observeHost(h *survivalHost) {
	o := h.life.replicator()
	if v := o.View(); v != nil && (s.newest == nil || v.Number > s.newest.Number) {
		s.newest = v
	}
	h.id = o.Self()
	if o.Reads.HasLease() {
		h.holds, h.seen = s.now(), append(h.seen, s.now())
	}
	admitted := o.Reads.HasLease() || (s.p.isWitness(h.number) && o.Unready() == "")
	if admitted {
		h.moved, h.lacking, h.old, h.unaware = false, false, false, false
	}
}

func (s *survivalRun) mayFork() bool {
	return slices.ContainsFunc(s.excuses, func(e allowedLoss) bool { return e.forks && e.to == never })
}

// endForks closes all open loss periods. It is called when the cluster has fully recovered.
func (s *survivalRun) endForks() {
	for i := range s.excuses {
		s.excuses[i].to = min(s.excuses[i].to, s.now())
	}
}

// excuseNewPrimary allows a loss of writes if a new primary may legitimately start without a host
// that has more data. There are two such cases: a host was restored from a backup and cannot
// detect it, or the primary cannot know that its files are missing writes.
func (s *survivalRun) excuseNewPrimary(primary *survivalHost) {
	near := s.whereLocked(func(h *survivalHost) bool { return h.life != nil && s.at(h.number) != nil && h.side == primary.side })
	reached := s.whereLocked(func(h *survivalHost) bool {
		if !slices.Contains(near, h) {
			return false
		}
		isLate := h.life.began > primary.life.began+shortPersistWait && s.now() < h.life.began+s.p.Set.Load+pauseForExit
		// A host that started late and is still loading counts as unreachable.
		return h == primary || (!h.hasBadLinks() && !primary.hasBadLinks() && !isLate)
	})
	age := s.now() - primary.life.began
	switch best := mostHeld(reached); {
	case len(reached) == len(s.whereLocked(func(h *survivalHost) bool { return !h.left })):
	case slices.ContainsFunc(near, func(h *survivalHost) bool { return h.old }):
		s.excuse(allowedLoss{period{best, never}, true}, "a backup is taken for the cluster's state")
	case primary.unaware && age >= primary.maxWait:
		s.excuse(allowedLoss{period: period{best, s.now()}}, "the primary cannot know what its files lack")
	}
}

func mostHeld(hosts []*survivalHost) (most time.Duration) {
	for _, h := range hosts {
		most = max(most, h.holds)
	}
	return most
}

// excuseUnheld allows the loss of the acknowledged writes that no host holds any more.
func (s *survivalRun) excuseUnheld() {
	held := mostHeld(s.whereLocked(func(h *survivalHost) bool { return !h.left && !s.isRemoved(h) }))
	if s.lastChange > held || slices.ContainsFunc(s.writes, func(o *call) bool { return o.answered() && o.ended > held }) {
		s.excuse(allowedLoss{period: period{held, s.now()}}, "no host has them")
	}
}

func (s *survivalRun) excuse(e allowedLoss, why string) {
	s.excuses = append(s.excuses, e)
	s.note(fmt.Sprintf("writes after %v may be lost: %s", e.from, why))
}

// noteDiskFault marks a host's files as lagging from the time of its disk's first failed operation,
// if there was one.
func (s *survivalRun) noteDiskFault(h *survivalHost) {
	first := s.power.disks[h.number].FirstFault()
	if first.IsZero() {
		return
	}
	if !h.behind.has(first.Sub(s.began)) {
		h.behind.from = first.Sub(s.began)
	}
	h.behind.to = never
}

// noteEnd is called when a host's node terminates. It lowers h.holds to the writes that are
// certainly in the host's files. how is "stop" only for a stop without an error.
func (s *survivalRun) noteEnd(h *survivalHost, how string) {
	s.state.Lock()
	defer s.state.Unlock()
	s.noteDiskFault(h)
	synced, behind := s.now()-persist.MaxBehind, h.behind.has(s.now())
	switch {
	case how == "stop" && h.trouble == "", how != "crash" && !behind:
		return
	// With the default setting the files have every acknowledged write, but the host may doubt that.
	case s.p.Set.Always:
		h.lacking = h.lacking || behind
		return
	case !behind && h.life.mustSyncBeforeAck():
		return
	case behind:
		synced = h.behind.from - persist.MaxBehind
		noted := h.trouble == fullDisk && s.now() > h.behind.from+noticeTime
		h.lacking, h.unaware, h.maxWait = true, !noted, 0
	case len(h.seen) > 0:
		h.unaware, h.maxWait = true, 0
		if h.life.replicator().Replicas() > 0 {
			h.maxWait = shortPersistWait
		}
	}
	if len(h.seen) > 0 {
		count, _ := slices.BinarySearch(h.seen, synced)
		h.holds = h.loaded
		if count > 0 {
			h.holds = h.seen[count-1]
		}
	}
	s.excuseUnheld()
}

// mustSyncBeforeAck reports whether a node is the primary of several hosts, none of which could replace it. A power
// cut may then take no acknowledged write from its files.
func (l *incarnation) mustSyncBeforeAck() bool {
	v := l.replicator().View()
	if !l.replicator().IsActivePrimary() || len(v.Hosts) == 1 {
		return false
	}
	return !slices.ContainsFunc(v.Hosts, func(h view.Host) bool { return h.ID != v.Primary && h.Current && h.Votes })
}

// kept returns the writes that were acknowledged before the given time, and whose loss is not
// allowed.
func (s *survivalRun) kept(before time.Duration) []*call {
	return slices.DeleteFunc(slices.Clone(s.writes), func(o *call) bool {
		return !o.answered() || o.ended >= before || s.isExcused(o)
	})
}

func (s *survivalRun) isExcused(o *call) bool {
	return slices.ContainsFunc(s.excuses, func(e allowedLoss) bool { return e.from < o.ended && o.began <= e.to })
}

// checkLog checks a read of the list "log". The reply must contain every write that has to be kept,
// once and in order, and no refused write.
func (s *survivalRun) checkLog(read *call) {
	entries := strings.Fields(read.reply)
	for _, o := range s.writes {
		at := slices.Index(entries, o.arg)
		if at >= 0 && (o.refused() || slices.Contains(entries[at+1:], o.arg)) {
			s.reportViolation("once: [%s] has [%s] too often", read, o)
		}
	}
	kept := s.kept(read.began)
	for _, o := range slices.Concat(s.promised, kept) {
		if o.ended < read.began && !slices.Contains(entries, o.arg) {
			check := map[bool]string{false: "history", true: "survival"}[slices.Contains(s.promised, o)]
			s.reportViolation("%s: [%s] has lost [%s]", check, read, o)
			return
		}
	}
	slices.SortFunc(kept, func(a, b *call) int { return cmp.Compare(slices.Index(entries, a.arg), slices.Index(entries, b.arg)) })
	for i, o := range kept {
		if slices.ContainsFunc(kept[i+1:], func(later *call) bool { return later.ended < o.began }) {
			s.reportViolation("order: [%s] has [%s] before an earlier write", read, o)
		}
	}
}
