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

const (
	password = "open-sesame"
	// smallMemory is the limit of the hosts whose memory is full.
	smallMemory = 1 << 20
	// fillerSize is the size of the values that fill the memory. They have a TTL, which makes them
	// evictable.
	fillerSize = 24 << 10
)

// A prober is the client of one node. On request it appends an entry to the list "log", and reads
// that list.
type prober struct {
	application
	requests chan bool // each value requests a probe, true with a write; capacity 1
	changes  chan bool // requests for the client of startChanger; nil if there is none
	// served is the start time of the last probe that both wrote and read. survivalRun.state guards
	// it.
	served time.Duration
}

// startProber starts the client of a node. It returns nil for a witness.
func (s *survivalRun) startProber(l *incarnation) *prober {
	if s.p.isWitness(l.host) {
		return nil
	}
	p := &prober{application: application{c: s.cluster, life: l, name: l.String()}, requests: make(chan bool, 1)}
	if s.p.Set.Changes {
		p.changes = s.startChanger(l)
	}
	s.acting.Go(func() {
		for {
			select {
			case writes := <-p.requests:
				s.probeOnce(p, writes)
			case <-l.gone:
				return
			}
		}
	})
	return p
}

// probe asks each host's client for a probe, without waiting. A client that is still busy runs the
// probe afterwards.
func (s *survivalRun) probe(hosts []*survivalHost, writes bool) {
	for _, h := range hosts {
		if h.client != nil && len(h.client.requests) == 0 {
			h.client.requests <- writes
		}
		if h.client != nil && h.client.changes != nil && len(h.client.changes) == 0 {
			h.client.changes <- writes
		}
	}
}

func (s *survivalRun) probeOnce(p *prober, writes bool) {
	defer p.hangUp()
	began, known := s.now(), p.life.replicator().View()
	s.logIn(&p.application)
	written := writes && s.write(p)
	o := p.send(&call{object: "log", kind: read}, "LRANGE log 0 -1")
	if !o.answered() {
		return
	}
	s.observe()
	s.change(func() {
		if s.isGivenUp(p.viewOfCall(known)) {
			return
		}
		s.checkLog(o)
		if written {
			p.served = began
		}
	})
}

// logIn authenticates if a password is set. It first checks that the host refuses a command without
// the password.
func (s *survivalRun) logIn(a *application) {
	var locked bool
	s.change(func() { locked = s.locked })
	if !locked {
		return
	}
	o := a.send(&call{kind: read}, "LLEN log")
	if o.answered() {
		s.reportViolation("password: a client without it is served: %s", o)
	}
	a.send(&call{kind: read}, "AUTH "+password)
}

func (s *survivalRun) write(p *prober) (answered bool) {
	id, known := p.unique(), p.life.replicator().View()
	o := p.send(&call{object: "log", kind: push, arg: id}, "RPUSH log "+id)
	s.observe()
	s.change(func() {
		if s.isGivenUp(p.viewOfCall(known)) {
			s.takeover.writes = append(s.takeover.writes, o)
		} else {
			s.writes = append(s.writes, o)
		}
	})
	if s.p.Set.FullMemory && o.answered() {
		p.send(&call{kind: update}, filler(id))
	}
	return o.answered()
}

// viewOfCall returns the view in which a call ran, given the host's view when the call was sent. A light host
// that has just started has no view then, and the call waits until it has one.
func (p *prober) viewOfCall(known *view.View) *view.View {
	return cmp.Or(known, p.life.replicator().View())
}

func filler(key string) string {
	return fmt.Sprint("SET ", key, " ", strings.Repeat("x", fillerSize), " EX 86400")
}

// assemble waits for the new cluster, gives it its password and its first data, and makes a backup of each disk.
func (s *survivalRun) assemble() {
	why := s.await(progressTime, s.degraded)
	if why != "" {
		s.reportViolation("founding: at %v %s", s.now(), why)
		return
	}
	a := &application{c: s.cluster, life: s.at(1)}
	defer a.hangUp()
	if s.p.Set.FullMemory {
		s.fillMemory(a)
	}
	if s.p.Set.Password {
		a.require("CONFIG SET requirepass " + password)
		s.change(func() { s.locked = true })
	}
	s.demandService("founding", s.running(), recovered)
	written := s.now()
	time.Sleep(persist.MaxBehind + time.Millisecond)
	if !slices.ContainsFunc(s.p.Steps, func(step Step) bool { return slices.Contains(step.Args, "old") }) {
		return
	}
	for _, h := range s.running() {
		s.change(func() {
			h.backup, h.backedUp = s.power.disks[h.number].Clone(), copyState{holds: written, old: true}
		})
	}
}

func (s *survivalRun) fillMemory(a *application) {
	const count = smallMemory * 2 / 3 / fillerSize
	var requests []string
	for i := range count {
		requests = append(requests, filler(fmt.Sprint("filler", i)))
	}
	for batch := range slices.Chunk(requests, 2) { // a longer pipeline would exceed the memory for clients
		a.require(batch...)
	}
	o := a.send(&call{kind: read}, "DBSIZE")
	if countOf(o.reply) >= count {
		s.reportViolation("the memory is not full: %s", o)
	}
}

// demandService checks that each of the hosts acknowledges a new write and answers a read within
// limit. check labels the violation.
func (s *survivalRun) demandService(check string, hosts []*survivalHost, limit time.Duration) {
	if failure := s.awaitService(hosts, limit); failure != "" {
		s.reportViolation("%s: %s", check, failure)
	}
}

// awaitService waits until each of the hosts has acknowledged a new write and answered a read. It
// describes the failure if that takes longer than limit, and otherwise returns "".
func (s *survivalRun) awaitService(hosts []*survivalHost, limit time.Duration) string {
	began := s.now()
	why := s.await(limit, func() string {
		waiting := s.where(func(h *survivalHost) bool {
			return slices.Contains(hosts, h) && h.client != nil && h.client.served < began && !s.isRemoved(h)
		})
		if len(waiting) == 0 {
			return ""
		}
		s.probe(waiting, true)
		return fmt.Sprint(waiting)
	})
	if why == "" {
		return ""
	}
	return fmt.Sprintf("from %v to %v %s did not serve\n%s", began, s.now(), why, s.describe())
}

// describe says what each running host knows.
func (s *survivalRun) describe() string {
	var lines []string
	for _, h := range s.running() {
		line := fmt.Sprintf("\t%s: %q;", h.life, h.life.replicator().Unready())
		if v := h.life.replicator().View(); v != nil {
			line += fmt.Sprintf(" view %d of %s:", v.Number, v.Host(v.Primary).Name)
			for _, listed := range v.Hosts {
				line += fmt.Sprintf(" %s (current %t, votes %t)", listed.Name, listed.Current, listed.Votes)
			}
		}
		lines = append(lines, line)
	}
	return strings.Join(lines, "\n")
}
