// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"fmt"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/ops/health"
)

// The sentence of lateral status on what the cluster survives is judged by making that happen.

// A promise is what one host has said.
type promise struct {
	health.Survival
	by    *site
	waits time.Duration // that it has announced for a takeover
}

// ask returns the promises of all hosts, once they have had the time to notice the faults so far. There are
// none while the history may have two branches.
func (s *survivalRun) ask() (promises []promise) {
	s.awaitStops()
	s.repairLinks()
	s.awaitNotice()
	forked := false
	s.change(func() { forked = s.mayCauseSplitBrain() })
	if forked {
		return nil
	}
	hosts := s.running()
	statuses, reports := map[*site]*cache.Status{}, map[*site]health.Report{}
	for _, h := range hosts {
		st := h.life.node.Status()
		statuses[h], reports[h] = &st, health.ReportOf(&st, health.Reasons(&st))
	}
	for _, h := range s.shuffle(slices.Clone(hosts)) {
		heard := []health.Report{reports[h]}
		for _, o := range hosts {
			if o != h && isLinked(statuses[h], o) {
				heard = append(heard, reports[o])
			}
		}
		p := promise{health.Evaluate(statuses[h], heard...).Survives, h, max(statuses[h].Order.TakeoverAfter, 0)}
		s.note(fmt.Sprintf("%s says %+v", h.life, p.Survival))
		promises = append(promises, p)
	}
	return promises
}

func isLinked(st *cache.Status, h *site) bool {
	for _, l := range st.Endpoints[0].Links {
		if l.To.Host == h.String() {
			return true
		}
	}
	return false
}

// awaitNotice also cures the disks that have refused nothing for long enough, as no host can know of these.
func (s *survivalRun) awaitNotice() {
	troubled := s.where(func(h *site) bool { return h.runs() && h.trouble != "" })
	if len(troubled) > 0 {
		s.probe(s.running(), true)
		s.harmed = max(s.harmed, s.now()+usualWrite)
	}
	time.Sleep(s.harmed + noticeTime - s.now())
	for _, h := range troubled {
		first := s.power.disks[h.number].FirstFault()
		if first.IsZero() || time.Since(first) < noticeTime {
			s.cure(h)
		}
	}
	s.observe()
}

// boldest returns the promise that a function rates highest, unless it rates none above 0.
func boldest(promises []promise, rate func(promise) int) (best promise, found bool) {
	for _, p := range promises {
		if rate(p) > rate(best) {
			best, found = p, true
		}
	}
	return best, found
}

func rating(claimed bool) int {
	if claimed {
		return 1
	}
	return 0
}

// holdTo makes the writes binding that have been kept up to a time.
func (s *survivalRun) holdTo(before time.Duration) {
	s.change(func() { s.promised = s.kept(before) })
}

// tryLoss ends as many hosts at once as a host says that the cluster survives. The others have to go on.
func (s *survivalRun) tryLoss(first *site, how string) {
	p, found := boldest(s.ask(), func(p promise) int { return p.Hosts })
	if !found {
		return
	}
	s.count("judged loss of hosts")
	s.holdTo(s.now())
	hosts := s.shuffle(s.where(func(h *site) bool { return h.runs() && h.side == p.by.side }))
	if i := slices.Index(hosts, first); i > 0 {
		hosts[0], hosts[i] = hosts[i], hosts[0]
	}
	victims := hosts[:min(p.Hosts, len(hosts))]
	s.probe(hosts, true)
	time.Sleep(time.Duration(s.random.Int64N(int64(4 * maxDelay))))
	for _, h := range victims {
		s.note(fmt.Sprint(how, " of ", h.life))
		s.down(h, how)
	}
	rest := s.where(func(h *site) bool { return h.runs() && h.side == p.by.side && h.client != nil && s.isListed(h) })
	check := fmt.Sprintf("survival: %s has said %q, and %v have failed", p.by, p.Text, victims)
	if len(rest) == 0 {
		s.breaks("%s: no copy is left", check)
	}
	s.demandService(check, rest, p.waits+pauseForSilence+recovered)
}

// trySplit parts the hosts in two, and has clients write on both sides. A host has said that no write is lost by that.
func (s *survivalRun) trySplit(first *site, lasts time.Duration) {
	_, found := boldest(s.ask(), func(p promise) int { return rating(p.Split) })
	unexposed := s.where(func(h *site) bool { return h.runs() && h.old }) // no host can know that it is a backup
	if !found || len(unexposed) > 0 {
		return
	}
	s.count("judged split")
	hosts := s.running()
	if slices.ContainsFunc(hosts, func(h *site) bool { return len(h.seen) > 0 }) { // else a loss may be due to the outage before it
		s.holdTo(s.now())
	}
	s.rewire(func() {
		for _, h := range hosts {
			if h == first || s.random.IntN(len(hosts)) == 0 {
				h.side = MaxNodes + 1
			}
		}
	})
	s.note(fmt.Sprint(s.where(func(h *site) bool { return h.side == MaxNodes+1 }), " are split off"))
	s.probe(hosts, true)
	time.Sleep(lasts)
	s.probe(hosts, true)
	time.Sleep(usualWrite)
	s.observe()
	s.change(func() {
		if s.mayCauseSplitBrain() {
			s.breaks("survival: a host has said that at most one side of a split goes on, and at %v two may", s.now())
		}
	})
	s.checkProgress()
}

// tryRestart ends all hosts and starts them in any order, while clients write wherever they can. A host has said
// that the data outlasts that. Hosts that are split off from it end first, since one of them could take over
// meanwhile, and the split would then cost the writes.
func (s *survivalRun) tryRestart(how string, apart time.Duration, address string) {
	p, found := boldest(s.ask(), func(p promise) int { return rating(p.Restart) })
	if !found {
		return
	}
	s.count("judged restart of all")
	s.holdTo(s.now() - noticeTime)
	hosts := s.named("all")
	slices.SortStableFunc(hosts, func(a, b *site) int { return rating(a.side == p.by.side) - rating(b.side == p.by.side) })
	for _, h := range hosts {
		s.note(fmt.Sprint(how, " of ", h.life))
		s.down(h, how)
		time.Sleep(time.Duration(s.random.Int64N(int64(min(apart, time.Second) + 1))))
	}
	s.awaitStops()
	s.heal()
	s.repair()
	for _, h := range s.shuffle(s.off()) {
		s.up(h, "own", address)
		s.probe(s.running(), true)
		if len(s.off()) > 0 {
			time.Sleep(apart >> s.random.IntN(3))
		}
	}
}

// count adds to the statistics of a series, which show how often a judge had something to demand.
func (c *cluster) count(event string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.events = append(c.events, event)
}
