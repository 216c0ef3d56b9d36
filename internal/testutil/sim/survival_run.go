// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"time"

	"lateral/internal/db/replication/view"
)

// A survivalRun carries out a plan of flavour survival.
type survivalRun struct {
	*cluster
	random  *rand.Rand                                // for the steps only
	delays  [MaxNodes + 1][MaxNodes + 1]time.Duration // between hosts, whatever their addresses
	retired []netip.Addr                              // former addresses of hosts that have moved
	harmed  time.Duration                             // when the last fault began

	hadBadLinks bool // repairLinks has ended a fault

	state  sync.Mutex      // guards the fields below; lock it before cluster.mu
	sites  []*survivalHost // by the number of the host, from 1
	newest *view.View      // the newest view seen on any host
	// handedOver records that stopping hosts may have handed their votes to a minority; see
	// observeVotes.
	handedOver bool
	writes     []*call // in order of completion
	excuses    []allowedLoss
	promised   []*call // writes that status claimed would survive, regardless of excuses
	wasSetBack bool    // some host has started from a backup of its disk
	takeover   takeoverState
	dismissals []dismissal
	lastChange time.Duration // when a change of a register was last acknowledged
	locked     bool          // the password is set
}

// play carries out the steps, and then has the cluster recover.
func (s *survivalRun) play() {
	s.acting.Go(s.watch)
	last := time.Duration(0)
	for _, step := range s.p.Steps {
		time.Sleep(step.At - last)
		last = step.At
		s.observe()
		s.note(step.String())
		s.do(step)
		if s.hasBroken() {
			break
		}
	}
	if !s.hasBroken() {
		s.checkRecovery()
	}
	if !s.hasBroken() && s.p.Set.Changes {
		s.readChanges()
	}
	s.ordered.over.Store(true)
	for _, h := range s.running() {
		s.down(h, "exit")
	}
	s.awaitStops()
	s.acting.Wait()
	if !s.hasBroken() {
		s.checkChanges()
	}
}

func newSurvivalRun(c *cluster) *survivalRun {
	s := &survivalRun{cluster: c, random: rand.New(rand.NewPCG(c.p.Seed, 0x5a17e)), sites: []*survivalHost{nil}}
	for a := range s.delays {
		for b := range s.delays {
			s.delays[a][b] = 100*time.Microsecond + time.Duration(s.random.Int64N(int64(maxDelay))).Round(10*time.Microsecond)
		}
	}
	for range c.p.Nodes {
		s.addSite()
	}
	return s
}

func (s *survivalRun) do(step Step) {
	switch step.Verb {
	case "start":
		s.boot(s.site(step.node(0)))
	case "assemble":
		s.assemble()
	case "probe":
		s.probe(s.running(), step.Args[0] == "write")
	case "up":
		if h := pickOf(s.off(), step.number(0)); h != nil {
			s.up(h, step.Args[1], step.Args[2])
		}
	case "mend":
		s.repair()
	case "heal":
		s.heal()
	case "join":
		s.boot(s.addSite())
	case "expel":
		s.expel(step.number(0))
	case "progress":
		s.checkProgress()
	case "stall":
		s.tryStall(step.time(0))
	case "restart":
		s.tryRestart(step.Args[0], step.time(1), step.Args[2])
	default:
		for _, h := range s.named(step.Args[0]) {
			s.doTo(h, step)
		}
	}
}

// doTo executes a step that applies to one running host.
func (s *survivalRun) doTo(h *survivalHost, step Step) {
	s.note(fmt.Sprint(step.Verb, " of ", h.life))
	switch step.Verb {
	case "down":
		s.down(h, step.Args[1])
	case "spoil":
		for h.life.replicator().Loading() { // wait, because a disk fault during loading would make the start fail
			time.Sleep(10 * time.Millisecond)
		}
		s.spoil(h, step.Args[1])
	case "lossy":
		s.rewire(func() { h.links = linkFault{ways: "both", loss: float64(step.number(1)) / 100} })
	case "impair":
		s.impair(h, step)
	case "isolate":
		s.rewire(func() { h.side, h.links = h.number, linkFault{} })
	case "leave":
		s.leave(h)
	case "lose":
		s.tryLoss(h, step.Args[1])
	case "takeover":
		s.tryTakeover(h, step.Args[1], step.time(2), step.Args[3] == "write")
	case "split":
		s.trySplit(h, step.time(1))
	default:
		s.reportViolation("no step %q", step)
	}
}

// named returns the running hosts that a step's argument selects: "all", a role or an index. If no
// host has the role, it returns the first host.
func (s *survivalRun) named(word string) []*survivalHost {
	hosts := s.running()
	if word == "all" || len(hosts) == 0 {
		return s.shuffle(hosts)
	}
	i := countOf(word)
	switch word {
	case "primary":
		i = slices.IndexFunc(hosts, func(h *survivalHost) bool { return h.life.replicator().IsActivePrimary() })
	case "witness":
		i = slices.IndexFunc(hosts, func(h *survivalHost) bool { return s.p.isWitness(h.number) })
	case "lossy":
		i = slices.IndexFunc(hosts, (*survivalHost).hasBadLinks)
	}
	return []*survivalHost{pickOf(hosts, max(i, 0))}
}

func pickOf(hosts []*survivalHost, index int) *survivalHost {
	if len(hosts) == 0 {
		return nil
	}
	return hosts[index%len(hosts)]
}

func (s *survivalRun) shuffle(hosts []*survivalHost) []*survivalHost {
	s.random.Shuffle(len(hosts), func(i, j int) { hosts[i], hosts[j] = hosts[j], hosts[i] })
	return hosts
}

// change runs f while holding s.state.
func (s *survivalRun) change(f func()) {
	s.state.Lock()
	defer s.state.Unlock()
	f()
}

// where returns the hosts that pass a test, which may read the guarded state.
func (s *survivalRun) where(test func(*survivalHost) bool) []*survivalHost {
	s.state.Lock()
	defer s.state.Unlock()
	return s.whereLocked(test)
}

func (s *survivalRun) whereLocked(test func(*survivalHost) bool) []*survivalHost {
	return slices.DeleteFunc(slices.Clone(s.sites[1:]), func(h *survivalHost) bool { return !test(h) })
}

func (s *survivalRun) site(n int) *survivalHost {
	return s.where(func(h *survivalHost) bool { return h.number == n })[0]
}

func (s *survivalRun) running() []*survivalHost { return s.where((*survivalHost).runs) }

// off returns the hosts that are down or stopping, and can be started again.
func (s *survivalRun) off() []*survivalHost {
	return s.where(func(h *survivalHost) bool { return !h.runs() && !h.left })
}

// await polls objection until it returns "". If limit passes first, await returns the last
// objection.
func (s *survivalRun) await(limit time.Duration, objection func() string) string {
	end := s.now() + limit
	for pause := 20 * time.Millisecond; ; pause = min(2*pause, 250*time.Millisecond) {
		why := objection()
		if why == "" || s.now() >= end {
			return why
		}
		time.Sleep(pause)
	}
}

func (c *cluster) hasBroken() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.broken) > 0
}
