// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"fmt"
	"time"

	"lateral/internal/base/ccf"
)

// This file generates plans of flavour survival. An invited cluster goes through independently
// chosen events, and then suffers a failure that its status claims it survives. Each step begins
// after the previous step has finished, so only the differences between step times matter.

const survivalFlavour = "survival"

// shortPersistWait is the PersistWait of these plans. The default would only add idle time.
const shortPersistWait = 5 * time.Second

func (p *Plan) isSurvival() bool { return p.Flavour == survivalFlavour }

// A survivalMaker generates a plan's steps in chronological order. maker.span is the time of the
// next step.
type survivalMaker struct {
	*maker
	moves    bool     // hosts may start with a new address
	swaps    []string // the disks, other than its own, with which a host may still start
	joins    int      // number of joins still allowed
	readOnly bool     // clients write nothing while hosts return from an outage
}

func (m *maker) survival() {
	shape := m.pick(27, 28, 30, 15)
	m.p.Set = Settings{
		Regions:    []string{ccf.DatabasePrefix + "0"},
		Witness:    shape == 1,
		Sync:       []time.Duration{0, 2 * time.Millisecond, 20 * time.Millisecond}[m.IntN(3)],
		Multicast:  m.chance(40),
		Named:      m.chance(45),
		Load:       m.loadTime(),
		Password:   m.chance(30),
		FullMemory: m.chance(12),
		Changes:    m.chance(70),
	}
	m.p.Steps, m.p.Nodes = nil, []int{2, 3, 3, 5}[shape]
	m.warm, m.span = 0, 0
	s := &survivalMaker{maker: m, joins: MaxNodes - 5, readOnly: m.chance(20)}
	s.moves = m.chance(50) && (m.p.Set.Named || m.p.Set.Multicast) // without DNS or multicast, peers could not find a new address
	for _, disk := range []string{"old", "empty"} {
		if m.chance(30) {
			s.swaps = append(s.swaps, disk)
		}
	}
	s.found()
	if m.p.Nodes > 2 && m.chance(12) {
		s.impair()
	}
	events := s.events()
	for range 1 + m.IntN(6) {
		events[m.IntN(len(events))]()
		s.pause("write")
	}
	if m.chance(50) {
		s.then("progress")
	}
	s.trial()
}

func (s *survivalMaker) then(verb string, args ...any) { s.add(s.span, verb, args...) }

// found starts the hosts in any order.
func (s *survivalMaker) found() {
	apart := []time.Duration{10 * time.Millisecond, 1500 * time.Millisecond}[s.pick(75, 25)]
	for _, i := range s.Perm(s.p.Nodes) {
		s.then("start", i+1)
		s.span += s.between(0, apart)
	}
	s.then("assemble")
}

// events returns the kinds of events that this plan may contain. Leaving most kinds out makes the
// remaining kinds more frequent, so that their combinations are reached (Groce et al., Swarm
// Testing, ISSTA 2012).
func (s *survivalMaker) events() []func() {
	events := []func(){s.down, s.down, s.up, s.reboot, s.outage}
	for _, kind := range [][]func(){
		{s.spoil, s.spoil, s.spoil, func() { s.then("mend") }},
		{s.loseNetwork, func() { s.then("lossy", s.who(), 10+s.IntN(40)) }, s.impair},
		{s.isolate, s.isolate, func() { s.then("heal") }},
		{s.takeover, s.takeover},
		{func() { s.then("stall", s.roughly(2*time.Second, 14*time.Second)) }},
		{s.join, func() { s.then("leave", s.who()) }, s.expel},
	} {
		if s.chance(35) {
			events = append(events, kind...)
		}
	}
	return events
}

// pause lets a random time pass: about one network delay, less than a lease, or more than a lease,
// PersistWait or longOutage. It usually adds a probe of every host afterwards.
func (s *survivalMaker) pause(probe string) {
	from := []time.Duration{0, 0, 2 * time.Second, shortPersistWait, longOutage}
	spread := []time.Duration{20 * time.Millisecond, 2 * time.Second, 2 * time.Second, 3 * time.Second, 3 * time.Second}
	i := s.pick(32, 32, 26, 9, 1)
	s.span += from[i] + s.between(0, spread[i])
	if s.chance(70) {
		s.then("probe", probe)
		s.span += s.between(0, 60*time.Millisecond)
	}
}

// index returns a number that selects a host modulo the number of candidates. 420 is divisible by 1
// to 7, so the choice is uniform.
func (s *survivalMaker) index() int { return s.IntN(420) }

func (s *survivalMaker) who() any {
	if s.chance(40) {
		return "primary"
	}
	return s.index()
}

func (s *survivalMaker) how() string { return s.oneOf("stop", "exit", "crash") }

func (s *survivalMaker) down()    { s.then("down", s.who(), s.how()) }
func (s *survivalMaker) isolate() { s.then("isolate", s.who()) }
func (s *survivalMaker) spoil() {
	s.then("spoil", s.who(), s.oneOf(fullDisk, hangingDisk, failingDisk))
}

func (s *survivalMaker) up() {
	disk := "own"
	if len(s.swaps) > 0 && s.chance(40) {
		s.Shuffle(len(s.swaps), func(i, j int) { s.swaps[i], s.swaps[j] = s.swaps[j], s.swaps[i] })
		disk, s.swaps = s.swaps[0], s.swaps[1:]
	}
	s.then("up", s.index(), disk, s.address())
}

func (s *survivalMaker) address() string {
	if s.moves && s.chance(65) {
		return "new"
	}
	return "same"
}

func (s *survivalMaker) reboot() {
	s.down()
	s.pause("write")
	s.up()
}

// outage ends all hosts, at once or in turn, and starts some of them in any order.
func (s *survivalMaker) outage() {
	how, inTurn := s.how(), s.chance(40)
	for inTurn {
		s.down()
		s.pause("write")
		inTurn = s.chance(35)
	}
	s.then("down", "all", how)
	probe := "write"
	if s.readOnly {
		probe = "read"
	}
	for range max(s.p.Nodes-s.IntN(2), s.p.Nodes/2+1) {
		s.up()
		if s.chance(50) {
			s.pause(probe)
		}
	}
	if s.chance(50) {
		s.then("progress")
	}
}

// loseNetwork imitates a network card that first loses packets and then fails completely.
func (s *survivalMaker) loseNetwork() {
	s.then("lossy", s.who(), 20+s.IntN(40))
	for range 2 + s.IntN(4) {
		s.then("probe", "write")
		s.span += s.between(time.Second, 2*time.Second)
	}
	s.then("isolate", "lossy")
}

// impair gives one host bad links of any kind.
func (s *survivalMaker) impair() {
	who, lasts := s.oneOf("primary", fmt.Sprint(s.who())), s.roughly(4*time.Second, 20*time.Second)
	switch s.pick(40, 25, 30, 5) {
	case 0:
		s.then("impair", who, "lossy", s.ways(), 5+s.IntN(80), lasts)
	case 1:
		s.then("impair", who, "slow", s.ways(), s.roughly(20*time.Millisecond, 2500*time.Millisecond), lasts)
	case 2:
		s.then("impair", who, "flapping", s.ways(), s.roughly(100*time.Millisecond, 6*time.Second), lasts)
	default:
		s.then("impair", who, "blocked", s.ways(), 0, lasts)
	}
}

func (s *survivalMaker) join() {
	if s.joins > 0 {
		s.joins--
		s.then("join")
	}
}

func (s *survivalMaker) expel() {
	if s.chance(50) {
		s.down()
		s.pause("write")
	}
	s.then("expel", s.index())
}

func (s *survivalMaker) takeover() {
	after := []time.Duration{2 * time.Second, shortPersistWait, longOutage}[s.pick(50, 35, 15)] + s.roughly(0, 2*time.Second)
	s.then("takeover", s.index(), s.oneOf("partition", "partition", "crash", "reboot"), after, s.oneOf("read", "write", "write"))
}

func (s *survivalMaker) trial() {
	// Restart some hosts first, because a degraded cluster claims to survive little.
	if s.chance(40) {
		for range 1 + s.IntN(2) {
			s.up()
		}
		s.pause("write")
	}
	if s.p.Set.Witness && s.chance(15) {
		s.then("spoil", "witness", s.oneOf(hangingDisk, failingDisk))
	}
	switch s.pick(50, 15, 35) {
	case 0:
		s.then("lose", s.who(), s.oneOf("exit", "crash", "crash"))
	case 1:
		s.then("split", s.who(), []time.Duration{4 * time.Second, longOutage + 3*time.Second}[s.pick(60, 40)])
	default:
		apart := []time.Duration{0, time.Second, shortPersistWait + 3*time.Second}[s.pick(40, 30, 30)]
		s.then("restart", s.how(), apart, s.address())
	}
}
