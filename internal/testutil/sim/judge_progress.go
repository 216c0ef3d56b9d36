// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"cmp"
	"fmt"
	"slices"

	"lateral/internal/db/replication/view"
)

// A connected majority of the listed hosts that has a current copy comes to serve without an operator. Of a view
// the judge takes the list and the current copies. It does not take the votes, which are what it judges.

// progressTime allows for the wait for missing copies, for a failover, and for links that have to be found anew.
const progressTime = shortPersistWait + pauseForSilence + 2*recovered

// heavyLoss is the share of one host's packets above which the other hosts get badLinksTime instead of progressTime.
const heavyLoss = 0.2

// isAble reports whether a host can be asked to vote. A backup has forgotten its votes, and a host with a new
// address that no name confirms may be a clone.
func (h *site) isAble() bool {
	return h.runs() && !h.hasBadLinks() && h.canStore() && !h.old && !h.moved
}

// ableOn returns the hosts of a view that are able, and on one side of the network.
func (s *survivalRun) ableOn(side int, v *view.View) []*site {
	return s.whereLocked(func(h *site) bool { return h.side == side && h.isAble() && v.Host(h.id).ID != 0 })
}

// observeVotes notes when stops may have handed the votes to a minority, and when these have grown back. The only
// voter cannot share its vote while its disk stores nothing, since it would start alone beside the others.
func (s *survivalRun) observeVotes() {
	if s.newest == nil {
		return
	}
	stopping := s.whereLocked(func(h *site) bool { return h.stopping })
	serving := s.whereLocked(func(h *site) bool { return h.runs() && h.life.isPrimary() }) // else a ballot may still hold that view
	if len(stopping) == 0 && len(serving) > 0 && len(s.newest.Voters()) == len(s.newest.Hosts) {
		s.handedOver = false
	}
	keepsVote := func(h *site) bool { return !h.canStore() && slices.Equal(s.newest.Voters(), []view.HostID{h.id}) }
	s.handedOver = s.handedOver || len(s.whereLocked(keepsVote)) > 0
	for _, h := range stopping {
		isNew := func(o *site) bool { return s.now() < o.life.began+pauseForExit } // the primary may not know of it yet
		staying := slices.DeleteFunc(s.ableOn(h.side, s.newest), isNew)
		s.handedOver = s.handedOver || 2*len(staying) <= len(s.newest.Hosts)
	}
}

// mustServe returns the hosts that have to come to serve as things stand, if there are any.
func (s *survivalRun) mustServe() []*site {
	s.state.Lock()
	defer s.state.Unlock()
	able := s.ableOn(0, s.newest)
	var known *view.View // they may not have heard of the last change of the list
	for _, h := range able {
		if v := h.life.order().View(); v != nil && (known == nil || v.Number > known.Number) {
			known = v
		}
	}
	if known == nil || s.mayCauseSplitBrain() || !s.canGoOn(s.newest) || !s.canGoOn(known) {
		return nil
	}
	return able
}

func (s *survivalRun) canGoOn(v *view.View) bool {
	able := s.ableOn(0, v)
	hasData := func(h *site) bool { return v.Host(h.id).Current && (!h.lacking || len(able) == len(v.Hosts)) }
	isAway := func(id view.HostID) bool { return !slices.ContainsFunc(able, func(h *site) bool { return h.id == id }) }
	if s.handedOver && slices.ContainsFunc(v.Voters(), isAway) {
		return false
	}
	return 2*len(able) > len(v.Hosts) && slices.ContainsFunc(able, hasData)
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
		if len(s.where(func(h *site) bool { return h.runs() && h.links.loss > heavyLoss })) > 0 {
			limit = badLinksTime
		}
		s.demandService("progress", hosts, limit)
	}
}

// checkRecovery ends all faults and starts all hosts. An operator helps only if no majority has a current copy.
func (s *survivalRun) checkRecovery() {
	s.note("all is healed")
	s.heal()
	s.repair()
	for _, h := range s.shuffle(s.off()) {
		s.up(h, "own", "same")
	}
	s.observe()
	s.incomplete() // a removed host ends, although a disk may have forgotten its removal
	due := len(s.mustServe()) > 0
	why := s.await(progressTime, s.incomplete)
	if why != "" && s.hadBadLinks && slices.ContainsFunc(s.alive(), (*life).knowsSlowHost) {
		// A host whose links failed repeatedly is on probation. All hosts must serve meanwhile.
		s.demandService("probation", s.mustServe(), recovered)
		why = s.await(maxProbation, s.incomplete)
	}
	if why != "" && !due {
		s.takeOver()
		why = s.await(progressTime, s.incomplete)
	}
	if why != "" {
		s.breaks("progress: all hosts run, and at %v %s\n%s", s.now(), why, s.describe())
		return
	}
	s.change(s.endSplitBrains)
	s.demandService("recovery", s.running(), recovered)
}

// incomplete is degraded without the hosts that have been removed, which it ends.
func (s *survivalRun) incomplete() string {
	for _, h := range s.where(func(h *site) bool { return !h.left && s.isRemoved(h) }) {
		s.retire(h)
	}
	return s.degraded()
}

// takeOver is an operator that tries lateral takeover on each host, from that with the most data on.
func (s *survivalRun) takeOver() {
	s.count("operator's takeover")
	hosts := s.running()
	s.change(func() { slices.SortStableFunc(hosts, func(a, b *site) int { return cmp.Compare(b.holds, a.holds) }) })
	for _, h := range hosts {
		_, err := h.life.node.Takeover(s.ctx(), true)
		s.note(fmt.Sprint("takeover on ", h.life, ": ", err))
		if err == nil {
			return
		}
	}
}
