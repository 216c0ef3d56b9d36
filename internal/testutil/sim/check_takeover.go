// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"fmt"
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/db/replication/view"
	"lateral/internal/testutil/memfs"
)

// This file checks a takeover by hand, and the return of the hosts that it has removed. The operator
// confirms the loss of the writes that the new primary lacks. Every write that the new primary
// acknowledges has to survive, however many writes the other hosts have made.

// A takeoverState describes the takeover in progress. survivalRun.state guards it.
type takeoverState struct {
	process view.Process // the process that takes over; 0 outside tryTakeover
	before  uint64       // the number of its view before the takeover
	writes  []*call      // the writes that were sent to the branch that the takeover has given up
}

// isGivenUp reports whether a view is from the branch that the takeover in progress replaces.
func (s *survivalRun) isGivenUp(v *view.View) bool {
	t := &s.takeover
	if t.process == 0 || v == nil {
		return false
	}
	isTakeover := func(e view.Epoch) bool { return e.Process == t.process && e.First > t.before }
	return !slices.ContainsFunc(v.Epochs, isTakeover)
}

func (h *survivalHost) hasDiverged() bool {
	return h.runs() && h.life.replicator().Status().Obstacle == cache.ObstacleDiverged
}

// tryTakeover separates a host from the rest of a healthy cluster, and takes over on it after the given
// time. The other hosts are only partitioned, or have crashed, or reboot behind the partition. If writes
// is false, clients write nothing until the takeover, and afterwards only on the new primary.
func (s *survivalRun) tryTakeover(h *survivalHost, how string, after time.Duration, writes bool) {
	s.checkRecovery()
	if s.hasBroken() || !h.runs() || h.client == nil {
		return
	}
	time.Sleep(usualWrite) // let the last probes finish
	others := s.where(func(o *survivalHost) bool { return o.runs() && o != h })
	s.rewire(func() { h.side = h.number })
	partitioned := s.now()
	s.probe(others, writes)
	time.Sleep(after)
	for _, o := range others {
		if how != "partition" {
			s.down(o, "crash")
		}
	}
	if !s.takeOverOn(h, others) {
		return
	}
	s.count("judged takeover")
	for _, o := range others {
		if how == "reboot" {
			s.up(o, "own", "same")
		}
	}
	// Let the other side make more writes than the new primary.
	s.demandService("takeover", []*survivalHost{h}, recovered)
	for range 4 {
		s.probe(others, writes)
		time.Sleep(after / 4)
	}
	healed := s.now()
	s.heal()
	for _, o := range s.shuffle(s.off()) {
		s.up(o, "own", "same")
	}
	s.checkReturn(h, others, writes || s.p.Set.FullMemory) // an eviction is a write too
	s.change(func() { s.dismissals = append(s.dismissals, dismissal{period{partitioned, s.now()}, h.number, healed}) })
}

// takeOverOn runs lateral takeover on a host, and excuses the loss of the writes that this host lacks. It
// reports false if the host refuses, as the primary of two hosts does.
func (s *survivalRun) takeOverOn(h *survivalHost, others []*survivalHost) bool {
	if _, err := h.life.node.Takeover(s.ctx(), false); err != nil {
		s.note(fmt.Sprint("no takeover on ", h.life, ": ", err))
		return false
	}
	s.change(func() {
		v := h.life.replicator().View()
		s.takeover = takeoverState{process: v.Host(h.id).Process, before: v.Number}
		s.excuse(allowedLoss{period: period{h.holds, s.now()}}, "the operator takes over")
		for _, o := range others {
			o.copyState = copyState{}
		}
	})
	if _, err := h.life.node.Takeover(s.ctx(), true); err != nil {
		s.reportViolation("takeover: %s refuses after a preview without an objection: %v", h.life, err)
		return false
	}
	s.observe()
	return true
}

// checkReturn checks that each removed host either rejoins by itself or keeps its writes, and then lets
// the diverged hosts join again.
func (s *survivalRun) checkReturn(primary *survivalHost, returning []*survivalHost, hadWrites bool) {
	why := s.await(progressTime+maxProbation, func() string {
		for _, h := range returning {
			o, v := h.life.replicator(), primary.life.replicator().View()
			isBack := o.Unready() == "" && o.View().ID() == v.ID() && (o.IsLight() || v.Host(o.Self()).ID != 0)
			if !isBack && !h.hasDiverged() {
				return h.String()
			}
		}
		return ""
	})
	if why != "" {
		s.reportViolation("takeover: at %v, %s has neither rejoined nor diverged\n%s", s.now(), why, s.describe())
		return
	}
	s.demandService("return after a takeover", []*survivalHost{primary}, recovered)
	diverged := s.where((*survivalHost).hasDiverged)
	if len(diverged) > 0 && !hadWrites {
		o := diverged[0].life.replicator()
		hosts := o.Views.Hosts()
		s.reportViolation("takeover: %v have no extra writes, but do not rejoin; %v is at %+v, and the cluster has the epochs %+v",
			diverged, diverged[0], hosts[len(hosts)-1].Position, o.View().Epochs)
	}
	s.observe()
	s.change(func() {
		if i := slices.IndexFunc(s.takeover.writes, (*call).answered); i >= 0 && len(diverged) == 0 {
			s.reportViolation("takeover: no returning host has kept [%s]", s.takeover.writes[i])
		}
	})
	for _, h := range diverged {
		s.count("judged diverged host")
		s.joinAgain(h)
	}
	s.change(func() { s.takeover = takeoverState{} })
}

// joinAgain restarts a host without its data, as lateral join --again does.
func (s *survivalRun) joinAgain(h *survivalHost) {
	s.note(fmt.Sprint("join --again on ", h.life))
	s.down(h, "stop")
	h.stopped.Wait()
	s.invite(h)
	s.replaceDisk(h, memfs.New(), copyState{})
	s.up(h, "own", "same")
}
