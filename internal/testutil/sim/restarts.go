// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"lateral/internal/app/node"
)

// This file generates plans in which clients keep sending while hosts restart or have faults.
// Sessions and a counter are in region Ses, mostly with Acks=linked. Writes to region Rep wait for
// no peer.

const mbit = 1_000_000 / 8

// busy adds the hosts, the data and the clients. largest limits the size of values, in bytes.
func (m *maker) busy(largest int) {
	s := &m.p.Set
	s.Regions, s.Acks, s.OneSeed, s.Floating = []string{"Rep", "Ses"}, "linked", false, false
	s.Log = []int{64, 4096}[m.pick(25, 75)]
	m.p.Nodes = 2 + m.pick(40, 50, 10)
	m.p.Steps, m.warm = nil, loadTime
	for a := 1; a <= m.p.Nodes; a++ {
		m.add(m.between(0, setupTime), "start", a)
	}
	m.eachWay(func(a, b int) { m.add(0, "delay", a, b, m.between(0, 10*time.Millisecond).Round(10*time.Microsecond)) })
	for i := range 4 + m.IntN(8) {
		at := m.between(2*setupTime, 300*time.Millisecond)
		if m.chance(40) {
			at = m.time()
		}
		region, key := s.Regions[m.IntN(2)], fmt.Sprint("k", i)
		m.next++
		m.add(at, "put", m.node(), region, key, fmt.Sprintf("v%d*%d", m.next, m.IntN([]int{10_000, largest}[m.pick(70, 30)])))
		for range 3 {
			m.add(m.between(at, m.span), "get", m.node(), region, key)
		}
	}
	m.add(2*setupTime, "client", "Ses", "n", m.between(100*time.Millisecond, 500*time.Millisecond).Round(time.Millisecond))
	if m.chance(40) {
		m.add(2*setupTime, "client", "Rep", "n", m.between(200*time.Millisecond, 700*time.Millisecond).Round(time.Millisecond))
	}
	for range 5 + m.IntN(10) { // log-ins and log-outs
		m.write(m.time(), m.node(), "Ses", fewKeys[m.IntN(2)])
	}
}

func (m *maker) eachWay(do func(from, to int)) {
	for a := 1; a <= m.p.Nodes; a++ {
		for b := 1; b <= m.p.Nodes; b++ {
			if a != b {
				do(a, b)
			}
		}
	}
}

// restarts generates a plan with an operator's rolling restarts, on a network that works but may
// have little bandwidth.
func (m *maker) restarts() {
	m.span = m.between(2*time.Second, 4*time.Second)
	m.busy(400_000)
	m.p.Fresh = true
	how := []string{"stop", "exit", "crash"}[m.pick(80, 10, 10)]
	narrow := how == "stop" && m.chance(60)
	if narrow {
		rate := []int{2 * mbit, 10 * mbit, 100 * mbit}[m.IntN(3)]
		m.eachWay(func(a, b int) { m.add(0, "rate", a, b, rate) })
	}
	args := []any{how, m.between(0, 500*time.Millisecond).Round(time.Millisecond), "ready"}
	m.p.Available = how != "stop" || m.chance(60)
	if !m.p.Available { // the next host stops while the previous host is still loading
		args[2] = m.between(0, 400*time.Millisecond).Round(time.Millisecond)
	}
	if how == "stop" && !narrow && m.p.Nodes > 2 && m.chance(40) {
		m.p.Set.Acks = "1" // not on slow links, where such writes would time out
	}
	for range 2 + m.IntN(5) {
		args = append(args, m.node())
	}
	m.add(m.between(400*time.Millisecond, m.span/2), "roll", args...)
}

// sick generates a plan with one faulty host, or one pair of hosts that cannot reach each other.
func (m *maker) sick() {
	m.span = m.between(4*time.Second, 8*time.Second) + 2*m.p.Set.LinkTimeout
	m.busy(300_000)
	m.p.Fresh, m.p.Available = true, true
	n := m.node()
	m.p.Sick = []int{n}
	m.logOut([]int{n, m.other(n)}[m.IntN(2)])
	if m.p.Nodes > 2 && m.chance(20) {
		o := m.other(n)
		m.p.Sick = append(m.p.Sick, o)
		m.add(m.between(400*time.Millisecond, m.span/4), []string{"part", "block"}[m.pick(70, 30)], n, o)
		return
	}
	for range 1 + m.pick(70, 30) {
		m.sicken(n)
	}
	if m.chance(20) {
		m.add(m.between(400*time.Millisecond, m.span), "roll", []string{"stop", "crash"}[m.IntN(2)], "100ms", "0s", n)
	}
}

// logOut creates a session on host n and later removes it. No other step writes the key, and random
// hosts keep reading it afterwards.
func (m *maker) logOut(n int) {
	m.next++
	m.add(2*setupTime, "put", n, "Ses", "user", fmt.Sprint("v", m.next))
	at := m.between(m.span/4, m.span/3)
	m.add(at, "remove", n, "Ses", "user")
	for ; at < m.span; at += m.between(0, time.Second) {
		m.add(at, "get", m.node(), "Ses", "user")
	}
}

// turmoil generates a plan that combines restarts, faulty hosts and arbitrary other faults.
func (m *maker) turmoil() {
	m.busy(300_000)
	for range 1 + m.IntN(2) {
		m.sicken(m.node())
	}
	m.faults(m.IntN(4), true)
	at := m.time()
	for range m.IntN(4) {
		m.dies(at, "stop")
		at += m.between(0, 1500*time.Millisecond)
	}
}

// sicken gives host n one fault, for a while or until the end of the plan.
func (m *maker) sicken(n int) {
	from := m.between(400*time.Millisecond, m.span/2)
	to := m.between(from, m.span*3/2)
	in, out := true, true
	if m.chance(50) {
		in = m.chance(50)
		out = !in
	}
	ways := func(at time.Duration, verb string, args ...any) {
		m.eachWay(func(a, b int) {
			if at < m.span && (out && a == n || in && b == n) {
				m.add(at, verb, append([]any{a, b}, args...)...)
			}
		})
	}
	switch m.pick(20, 20, 20, 20, 10, 10) {
	case 0:
		ways(from, "delay", m.between(100*time.Millisecond, m.p.Set.LinkTimeout/2).Round(time.Millisecond))
		ways(to, "delay", time.Millisecond)
	case 1:
		ways(from, "rate", mbit/4+m.IntN(2*mbit))
		ways(to, "rate", 0)
	case 2:
		m.add(from, "slow", n, m.between(50*time.Millisecond, m.p.Set.LinkTimeout/3).Round(time.Millisecond))
		m.add(min(to, m.span), "slow", n, "0s")
	case 3:
		ways(from, "hole", []int{1400, 4000}[m.IntN(2)])
		ways(to, "hole", 0)
	case 4:
		ways(from, "block")
		ways(to, "heal")
	default:
		for at := from; at < to; at += m.between(200*time.Millisecond, 2*time.Second) {
			ways(at, "reset")
		}
	}
}

// client repeatedly increments a counter on a random host, whether or not that host is ready, and
// then reads the counter on a random host. It runs until the plan and its rolling restarts have
// finished.
func (c *cluster) client(s Step) {
	draw := rand.New(rand.NewPCG(c.p.Seed, uint64(s.At)))
	host := func() string { return strconv.Itoa(1 + draw.IntN(c.p.Nodes)) }
	step := func(verb, host string, more ...string) Step {
		return Step{At: c.now(), Verb: verb, Args: append([]string{host, s.Args[0], s.Args[1]}, more...)}
	}
	for ; c.now() < c.p.End || c.rolling.Load() > 0; time.Sleep(s.time(2)) {
		at := host()
		read := c.act(step("get", at))
		if read == nil || read.err != nil {
			continue
		}
		c.act(step("put", at, fmt.Sprint(read.version+1)))
		check := step("get", host())
		c.acting.Go(func() { c.act(check) })
	}
}

// readyWithin is how long a rolling restart waits for a host.
const readyWithin = 20 * time.Second

// roll restarts hosts in turn, as the service does under systemd.
func (c *cluster) roll(s Step) {
	defer c.rolling.Add(-1)
	for i := 3; i < len(s.Args); i++ {
		n := s.node(i)
		old := c.at(n)
		if old == nil {
			continue
		}
		if s.Args[0] == "stop" {
			node.OfNode(old.node).AwaitSuccessors(c.ctx())
		}
		c.end(n, s.Args[0])
		<-old.gone
		time.Sleep(s.time(1))
		if err := c.start(n); err != nil {
			c.reportViolation("start %d: %v", n, err)
			return
		}
		if s.Args[2] == "ready" {
			c.awaitReady(c.at(n))
		} else {
			time.Sleep(s.time(2))
		}
	}
}

func (c *cluster) awaitReady(l *incarnation) {
	ctx, cancel := context.WithTimeout(c.ctx(), readyWithin)
	defer cancel()
	if err := l.node.WaitReady(ctx); err != nil {
		c.reportViolation("availability: %s is not ready %v after its start: %v", l, readyWithin, err)
	}
}
