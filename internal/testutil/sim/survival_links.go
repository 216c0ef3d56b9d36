// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

// Faults that affect all links of one host, such as a failing network card. Whatever those links do, the other hosts
// must keep serving if they are a majority.

// badLinksTime is the longest that a healthy majority may fail to serve because of one host's links.
const badLinksTime = 30 * time.Second

// A linkFault describes what is wrong with the links of a host. The zero value means that they are healthy.
type linkFault struct {
	ways    string // the affected directions: in, out or both
	loss    float64
	delay   time.Duration
	blocked bool
}

func (h *survivalHost) hasBadLinks() bool { return h.links != linkFault{} }

// inDirection returns the part of the fault that applies to packets that go "in" or "out".
func (f linkFault) inDirection(direction string) linkFault {
	if f.ways != direction && f.ways != "both" {
		return linkFault{}
	}
	return f
}

// wireDirection applies the faults of two hosts to the packets that one sends to the other.
func (s *survivalRun) wireDirection(from, to *survivalHost) (blocked bool) {
	a, b := s.hosts[from.number].addr, s.hosts[to.number].addr
	out, in := from.links.inDirection("out"), to.links.inDirection("in")
	s.net.SetDelay(a, b, s.delays[from.number][to.number]+out.delay+in.delay)
	s.net.SetPacketLoss(a, b, max(out.loss, in.loss))
	return out.blocked || in.blocked
}

// repairLinks ends all link faults. Packets that are being retransmitted may still stall a link until it times out.
func (s *survivalRun) repairLinks() {
	for _, h := range s.where((*survivalHost).hasBadLinks) {
		s.rewire(func() { h.links = linkFault{} })
		s.harmed += DefaultSettings().LinkTimeout
		s.hadBadLinks = true
	}
}

// impair gives a host bad links for a while, and requires the other hosts to serve again and again meanwhile.
func (s *survivalRun) impair(h *survivalHost, step Step) {
	kind, ways := step.Args[1], step.Args[2]

	// Let the cluster react to all earlier faults first, so that the view shows which hosts have the data.
	s.awaitStops()
	s.repairLinks()
	s.awaitNotice()

	fault := linkFault{ways: ways}
	switch kind {
	case "lossy":
		fault.loss = float64(step.number(3)) / 100
	case "slow":
		fault.delay = step.time(3)
	default:
		fault.blocked = true
	}
	s.rewire(func() { h.links = fault })
	defer s.repairLinks()

	// The healthy hosts are chosen once. They are not excused if a primary with bad links drops them from the view later.
	healthy := s.mustServe()
	s.note(fmt.Sprint(healthy, " must serve"))
	if len(healthy) == 0 {
		return
	}
	s.count("judged bad links")
	if kind == "flapping" {
		stop := s.flapLinks(h, step.time(3))
		defer stop()
	}
	for end := s.now() + step.time(4); s.now() < end && !s.hasBroken(); {
		s.probe([]*survivalHost{h}, true)
		s.demandService("bad links", healthy, badLinksTime)
		time.Sleep(time.Duration(s.random.Int64N(int64(500 * time.Millisecond))))
	}
}

// flapLinks blocks and unblocks the links of a host at random intervals, until the caller stops it.
func (s *survivalRun) flapLinks(h *survivalHost, longestInterval time.Duration) (stop func()) {
	random := rand.New(rand.NewPCG(s.random.Uint64(), 0))
	var stopped atomic.Bool
	var flapping sync.WaitGroup
	flapping.Go(func() {
		for !stopped.Load() {
			time.Sleep(time.Duration(random.Int64N(int64(longestInterval))))
			s.change(func() { h.links.blocked = !h.links.blocked })
			s.wire()
		}
	})
	return func() {
		stopped.Store(true)
		flapping.Wait()
	}
}
