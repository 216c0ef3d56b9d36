// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"cmp"
	"fmt"
	"slices"

	"lateral/internal/db/replication/view"
)

// This file checks that a connected majority of the hosts starts serving without an operator, if it
// includes an in-sync replica and a working disk. The checker takes the member list and the in-sync set from the view.
// It computes the majority from all listed hosts, because the assignment of votes is what is being
// tested.

// progressTime is how long a majority may take to start serving. It covers the wait for missing
// replicas, a failover, and reconnecting.
const progressTime = shortPersistWait + pauseForSilence + 2*recovered

// heavyLoss is the share of one host's packets above which the other hosts get badLinksTime instead of progressTime.
const heavyLoss = 0.2

// isAble reports whether a host can be expected to vote. A host restored from a backup has
// forgotten its votes, and a host with a new address that no DNS name confirms may be a clone.
func (h *survivalHost) isAble() bool {
	return h.runs() && !h.hasBadLinks() && h.canStore() && !h.old && !h.moved
}

// ableOn returns the hosts in v that can vote and are on the given side of a partition.
func (s *survivalRun) ableOn(side int, v *view.View) []*survivalHost {
	return s.whereLocked(func(h *survivalHost) bool { return h.side == side && h.isAble() && v.Host(h.id).ID != 0 })
}

// observeVotes updates handedOver, which records that stopping hosts may have handed their votes to
// a minority. A sole voter with a failed disk also counts: it cannot share its vote, because after
// a restart its old files would let it serve alone.
func (s *survivalRun) observeVotes() {
	if s.newest == nil {
		return
	}
	stopping := s.whereLocked(func(h *survivalHost) bool { return h.stopping })
	// Without a serving primary, a pending ballot may still hold a view with fewer voters.
	serving := s.whereLocked(func(h *survivalHost) bool { return h.runs() && h.life.isPrimary() })
	if len(stopping) == 0 && len(serving) > 0 && len(s.newest.Voters()) == len(s.newest.Hosts) {
		s.handedOver = false
	}
	keepsVote := func(h *survivalHost) bool {
		return !h.canStore() && slices.Equal(s.newest.Voters(), []view.HostID{h.id})
	}
	s.handedOver = s.handedOver || len(s.whereLocked(keepsVote)) > 0
	for _, h := range stopping {
		isNew := func(o *survivalHost) bool { return s.now() < o.life.began+pauseForExit } // the primary may not know of it yet
		staying := slices.DeleteFunc(s.ableOn(h.side, s.newest), isNew)
		s.handedOver = s.handedOver || 2*len(staying) <= len(s.newest.Hosts)
	}
}

// mustServe returns the hosts that are required to start serving under the current faults, or nil.
func (s *survivalRun) mustServe() []*survivalHost {
	s.state.Lock()
	defer s.state.Unlock()
	able := s.ableOn(0, s.newest)
	var known *view.View // newest view these hosts know, which may be older than s.newest
	for _, h := range able {
		if v := h.life.replicator().View(); v != nil && (known == nil || v.Number > known.Number) {
			known = v
		}
	}
	if known == nil || s.mayFork() || !s.canGoOn(s.newest) || !s.canGoOn(known) {
		return nil
	}
	return able
}

func (s *survivalRun) canGoOn(v *view.View) bool {
	able := s.ableOn(0, v)
	hasData := func(h *survivalHost) bool { return v.Host(h.id).Current && (!h.lacking || len(able) == len(v.Hosts)) }
	isAway := func(id view.HostID) bool {
		return !slices.ContainsFunc(able, func(h *survivalHost) bool { return h.id == id })
	}
	if s.handedOver && slices.ContainsFunc(v.Voters(), isAway) {
		return false
	}
	// A host with a full disk can still vote, but writes need a disk with free space.
	storesWrites := func(h *survivalHost) bool { return h.trouble == "" && !s.p.isWitness(h.number) }
	return 2*len(able) > len(v.Hosts) && slices.ContainsFunc(able, hasData) && slices.ContainsFunc(able, storesWrites)
}

func (s *survivalRun) awaitStops() {
	for _, h := range s.sites[1:] {
		h.stopped.Wait()
	}
	s.observe()
}

func (s *survivalRun) checkProgress() {
	s.awaitStops()
	hosts := s.mustServe()
	s.note(fmt.Sprint(hosts, " must serve"))
	if len(hosts) > 0 {
		s.count("judged progress")
		limit := progressTime
		if len(s.where(func(h *survivalHost) bool { return h.runs() && h.links.loss > heavyLoss })) > 0 {
			limit = badLinksTime
		}
		accepted := s.acceptedViews()
		if failure := s.awaitService(hosts, limit); failure != "" && !s.electedHostIsDown(accepted) {
			s.reportViolation("progress: %s", failure)
		}
	}
}

// acceptedViews returns the proposals for a next view that some host has voted for. It includes the
// votes of hosts that have just died, because their messages may still arrive.
func (s *survivalRun) acceptedViews() (ids []view.ID) {
	for _, h := range s.where(func(h *survivalHost) bool { return h.life != nil }) {
		ids = append(ids, h.life.replicator().Views.Accepted()...)
	}
	return ids
}

// electedHostIsDown reports whether the newest view is one of the accepted proposals, and its only
// in-sync host is down. If a host dies just after a majority has voted for it, its view shows up
// only when the voters complete the ballot. The voters must then wait, because they cannot know
// whether the host has acknowledged writes. A view that was first proposed during the check is no
// excuse.
func (s *survivalRun) electedHostIsDown(accepted []view.ID) bool {
	s.observe()
	s.state.Lock()
	defer s.state.Unlock()
	v := s.newest
	if !slices.Contains(accepted, v.ID()) {
		return false
	}
	hasReplica := slices.ContainsFunc(v.Hosts, func(h view.Host) bool { return h.Current && h.ID != v.Primary })
	return !hasReplica && len(s.whereLocked(func(h *survivalHost) bool { return h.id == v.Primary && h.runs() })) == 0
}

// checkRecovery heals all faults, starts all hosts, and checks that the cluster recovers. A
// simulated operator intervenes only if recovery is not required without one, as when no majority
// has an in-sync replica.
func (s *survivalRun) checkRecovery() {
	s.note("all is healed")
	s.heal()
	s.repair()
	for _, h := range s.shuffle(s.off()) {
		s.up(h, "own", "same")
	}
	s.observe()
	// Retire removed hosts, even if a replaced disk has forgotten the removal.
	s.incomplete()
	// Decide before waiting whether the cluster has to recover without an operator.
	due := len(s.mustServe()) > 0
	why := s.await(progressTime, s.incomplete)
	if why != "" && s.hadBadLinks && s.slowHostReport() != "" {
		// A host whose links failed repeatedly is on probation. All hosts must serve meanwhile.
		s.demandService("probation", s.mustServe(), recovered)
		why = s.await(maxProbation, s.incomplete)
	}
	if why != "" && !due {
		s.takeOver()
		why = s.await(progressTime, s.incomplete)
	}
	if why != "" {
		s.reportViolation("progress: all hosts run, and at %v %s\n%s", s.now(), why, s.describe())
		return
	}
	s.change(s.endForks)
	s.demandService("recovery", s.running(), recovered)
}

// incomplete shuts down the hosts that were removed from the cluster, and lets diverged hosts join
// again. It then explains why the remaining hosts are not fully recovered, or returns "".
func (s *survivalRun) incomplete() string {
	for _, h := range s.where(func(h *survivalHost) bool { return !h.left && s.isRemoved(h) }) {
		s.retire(h)
	}
	// Only a host that was set back can make another host diverge, without a takeover.
	for _, h := range s.where(func(h *survivalHost) bool { return s.wasSetBack && h.hasDiverged() }) {
		s.joinAgain(h)
	}
	return cmp.Or(s.degraded(), s.slowHostReport())
}

// takeOver simulates an operator running lateral takeover on each host until one succeeds, starting
// with the host that has the newest data.
func (s *survivalRun) takeOver() {
	s.count("operator's takeover")
	hosts := s.running()
	s.change(func() {
		slices.SortStableFunc(hosts, func(a, b *survivalHost) int { return cmp.Compare(b.holds, a.holds) })
	})
	for _, h := range hosts {
		_, err := h.life.node.Takeover(s.ctx(), true)
		s.note(fmt.Sprint("takeover on ", h.life, ": ", err))
		if err == nil {
			return
		}
	}
}
