// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"fmt"
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/db/replication"
	"lateral/internal/ops/health"
)

// lateral status reports which failures the cluster survives. This file checks that claim by
// causing the failure.

// A survivalClaim is one host's statement of which failures the cluster survives.
type survivalClaim struct {
	health.Survival
	by *survivalHost
}

// collectClaims returns the claims of all running hosts, after giving them time to notice the
// faults so far. It returns nil while a host that was set back may serve separately.
func (s *survivalRun) collectClaims() (promises []survivalClaim) {
	s.awaitStops()
	s.repairLinks()
	s.awaitNotice()
	forked := false
	s.change(func() { forked = s.mayFork() })
	if forked {
		return nil
	}
	hosts := s.running()
	statuses, reports := map[*survivalHost]*cache.Status{}, map[*survivalHost]health.Report{}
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
		p := survivalClaim{health.Evaluate(statuses[h], heard...).Survives, h}
		s.note(fmt.Sprintf("%s says %+v", h.life, p.Survival))
		promises = append(promises, p)
	}
	return promises
}

func isLinked(st *cache.Status, h *survivalHost) bool {
	for _, l := range st.Endpoints[0].Links {
		if l.To.Host == h.String() {
			return true
		}
	}
	return false
}

// awaitNotice waits until the hosts must have noticed all faults. It repairs a faulty disk on which
// no operation has failed yet, or only very recently, because a host with keys cannot be expected to
// know of that fault.
func (s *survivalRun) awaitNotice() {
	troubled := s.where(func(h *survivalHost) bool { return h.runs() && h.trouble != "" })
	if len(troubled) > 0 {
		s.probe(s.running(), true)
		s.harmed = max(s.harmed, s.now()+usualWrite)
	}
	// A witness writes nothing but its vote, and has to test its disk by itself.
	isWitness := func(h *survivalHost) bool { return s.p.isWitness(h.number) && !h.canStore() }
	if slices.ContainsFunc(troubled, isWitness) {
		s.count("judged disk of a witness")
		s.harmed = max(s.harmed, s.now()+replication.RehearsalInterval)
	}
	time.Sleep(s.harmed + noticeTime - s.now())
	for _, h := range troubled {
		first := s.power.disks[h.number].FirstFault()
		if !isWitness(h) && (first.IsZero() || time.Since(first) < noticeTime) {
			s.cure(h)
		}
	}
	s.observe()
}

// boldest returns the claim with the highest rating. found is false if no rating is above 0.
func boldest(promises []survivalClaim, rate func(survivalClaim) int) (best survivalClaim, found bool) {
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

// holdTo requires the writes that had to be kept up to the given time to survive, whatever losses
// are allowed later.
func (s *survivalRun) holdTo(before time.Duration) {
	s.change(func() { s.promised = s.kept(before) })
}

// tryLoss terminates, all at once, as many hosts as any host claims the cluster can lose. The
// remaining hosts must keep serving.
func (s *survivalRun) tryLoss(first *survivalHost, how string) {
	p, found := boldest(s.collectClaims(), func(p survivalClaim) int { return p.Hosts })
	if !found {
		return
	}
	s.count("judged loss of hosts")
	s.holdTo(s.now())
	hosts := s.shuffle(s.where(func(h *survivalHost) bool { return h.runs() && h.side == p.by.side }))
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
	rest := s.where(func(h *survivalHost) bool { return h.runs() && h.side == p.by.side && h.client != nil && s.isListed(h) })
	check := fmt.Sprintf("survival: %s has said %q, and %v have failed", p.by, p.Text, victims)
	if len(rest) == 0 {
		s.reportViolation("%s: no copy is left", check)
	}
	s.demandService(check, rest, pauseForSilence+recovered)
}

// trySplit partitions the cluster while clients write on both sides, provided that a host claims
// that a partition loses no writes.
func (s *survivalRun) trySplit(first *survivalHost, lasts time.Duration) {
	_, found := boldest(s.collectClaims(), func(p survivalClaim) int { return rating(p.Split) })
	unexposed := s.where(func(h *survivalHost) bool { return h.runs() && h.old }) // no host can detect a restore from a backup
	if !found || len(unexposed) > 0 {
		return
	}
	s.count("judged split")
	hosts := s.running()
	// If no process has been in sync yet, a loss may be due to the preceding outage rather than the
	// partition.
	if slices.ContainsFunc(hosts, func(h *survivalHost) bool { return len(h.seen) > 0 }) {
		s.holdTo(s.now())
	}
	s.rewire(func() {
		for _, h := range hosts {
			if h == first || s.random.IntN(len(hosts)) == 0 {
				h.side = MaxNodes + 1
			}
		}
	})
	s.note(fmt.Sprint(s.where(func(h *survivalHost) bool { return h.side == MaxNodes+1 }), " are split off"))
	s.probe(hosts, true)
	time.Sleep(lasts)
	s.probe(hosts, true)
	time.Sleep(usualWrite)
	s.checkProgress()
}

// tryRestart terminates all hosts and restarts them in a random order while clients write, provided
// that a host claims that the data survives this.
func (s *survivalRun) tryRestart(how string, apart time.Duration, address string) {
	_, found := boldest(s.collectClaims(), func(p survivalClaim) int { return rating(p.Restart) })
	if !found {
		return
	}
	s.count("judged restart of all")
	s.holdTo(s.now() - noticeTime)
	hosts := s.named("all")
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

// tryStall lets all disks of a healthy cluster hang together, while a write waits for them. Every in-sync host
// must keep answering reads of other keys, and keep its role.
func (s *survivalRun) tryStall(lasts time.Duration) {
	s.checkRecovery()
	if s.hasBroken() || !s.p.Set.Always || s.p.Set.FullMemory { // an eviction can make any read wait
		return
	}
	s.count("judged stall of all disks")
	time.Sleep(noticeTime) // let the last probes finish, and the hosts forget earlier delays
	hosts := s.running()
	readers := s.where(func(h *survivalHost) bool { return h.runs() && h.client != nil && h.life.replicator().Reads.HasLease() })
	for _, h := range hosts {
		s.spoil(h, hangingDisk)
	}
	s.probe(hosts, true)
	for end := s.now() + lasts; s.now() < end && !s.hasBroken(); time.Sleep(time.Second) {
		for _, h := range readers {
			a := &application{c: s.cluster, life: h.life, timeout: pauseForSilence}
			s.logIn(a)
			if o := a.send(&call{kind: read}, "GET idle"); !o.answered() {
				s.reportViolation("stall: all disks hang, and a read fails: %s\n%s", o, s.describe())
			}
			a.hangUp()
		}
	}
	s.repair()
	s.harmed = s.now()
}

// count records an event for the statistics over many runs, which show how often each check
// applied.
func (c *cluster) count(event string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.events = append(c.events, event)
}
