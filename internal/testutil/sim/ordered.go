// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"time"
)

// This file generates plans for the ordered regions OrdA and OrdB, which are Redis databases 0 and 1.
// A plan cannot know which host will be the primary, so its steps refer to hosts by role.

const (
	orderedFlavour = "ordered"
	cutsFlavour    = "ordered-cuts"
)

// maxDelay is the largest one-way network delay of a healthy link.
const maxDelay = 5 * time.Millisecond

// maxStep is the most that a clock is stepped forward or back.
const maxStep = 2 * time.Hour

func (p *Plan) isOrdered() bool { return p.has("OrdA") || p.isDefault() }

// orderedCluster replaces the generic settings and start steps with those for a database cluster.
func (m *maker) orderedCluster() {
	s := DefaultSettings()
	s.Regions, s.LinkTimeout, s.Member = []string{"OrdA", "OrdB"}, 5*time.Second, 3*time.Minute
	s.Log = []int{64, 4096}[m.pick(25, 75)]
	s.Stateless = m.chance(35)
	m.startHosts(s, 30, 20, 30, 20)
}

// startHosts chooses the cluster's shape and adds its start steps. shares are the weights of two
// hosts, two hosts and a witness, three hosts, and five hosts.
func (m *maker) startHosts(s Settings, shares ...int) {
	shape := m.pick(shares...)
	s.Witness = shape == 1
	m.p.Set, m.p.Steps, m.p.Nodes = s, nil, []int{2, 3, 3, 5}[shape]+s.Lights
	m.warm, m.span = loadTime, m.between(200*time.Millisecond, 1200*time.Millisecond)
	m.eachWay(func(a, b int) {
		m.add(0, "delay", a, b, m.between(100*time.Microsecond, maxDelay).Round(10*time.Microsecond))
	})
	late := m.chance(30)
	for n := 1; n <= m.p.Nodes; n++ {
		at := m.between(0, setupTime)
		if late && n == m.p.Nodes {
			at = m.between(2*setupTime, 2*time.Second)
		}
		m.add(at, "start", n)
	}
}

func (p *Plan) isWitness(host int) bool { return p.Set.Witness && host == p.fullHosts() }

func (m *maker) role() string { return []string{"primary", "follower"}[m.pick(60, 40)] }

func (m *maker) roughly(from, to time.Duration) time.Duration {
	return m.between(from, to).Round(10 * time.Microsecond)
}

// advance moves the time for the next step past a fault of the given duration. Sometimes it
// advances less, so that faults overlap.
func (m *maker) advance(lasts time.Duration) {
	if m.chance(35) {
		m.span += m.between(0, []time.Duration{20 * time.Millisecond, lasts}[m.IntN(2)])
		return
	}
	m.span += lasts + aftermath + m.between(100*time.Millisecond, time.Second)
}

// troubles adds count faults, of which about cuts percent are partitions or pauses. Together they
// are shorter than longOutage.
func (m *maker) troubles(count, cuts int) {
	for i := range count {
		draw := m.hostTrouble
		if m.chance(cuts) {
			draw = m.cutTrouble
		}
		if lasts := draw(); i < count-1 {
			m.advance(lasts)
		}
	}
	m.span += 20 * time.Millisecond
}

// ordered generates a plan with mostly process and disk faults.
func (m *maker) ordered() {
	m.orderedCluster()
	m.troubles(1+m.IntN(4), 10)
	if m.chance(60) {
		m.finale()
	}
}

// orderedCuts generates a plan with mostly network faults, or with one long fault, which a
// cluster of two hosts has to wait out.
func (m *maker) orderedCuts() {
	m.orderedCluster()
	if m.chance(60) {
		m.troubles(1+m.IntN(4), 85)
		return
	}
	lasts := m.roughly(9*time.Second, 14*time.Second)
	m.await()
	switch {
	case m.chance(20):
		m.add(m.span, "end", "primary", "silence", lasts)
	case m.p.Nodes > 2:
		m.add(m.span, "cut", m.role(), m.extent(), m.ways(), m.cutKind(), lasts)
	default:
		m.add(m.span, "cut", m.role(), "all", m.ways(), m.cutKind(), longOutage+lasts)
	}
}

func (m *maker) oneOf(words ...string) string { return words[m.IntN(len(words))] }

func (m *maker) ways() string    { return m.oneOf("in", "out", "both", "both") }
func (m *maker) extent() string  { return m.oneOf("all", "all", "one") }
func (m *maker) cutKind() string { return m.oneOf("drop", "drop", "reject", "flap") }

func (m *maker) hostTrouble() (lasts time.Duration) {
	at, gap := m.span, m.roughly(0, 1500*time.Millisecond)
	kill := m.oneOf("crash", "exit", "exit")
	switch m.pick(18, 22, 15, 8, 15, 14, 14, 12, 8, 8) {
	case 0:
		m.add(at, "end", m.role(), "stop", gap)
	case 1:
		m.add(at, "end", m.role(), kill, gap)
	case 2:
		m.add(at, "end", "primary", []string{kill, "stop"}[m.pick(80, 20)], gap)
		m.add(at+m.between(0, 10*time.Millisecond), "end", m.oneOf("primary", "follower"), kill, gap)
	case 3:
		gap += pauseForSilence
		m.add(at, "end", m.role(), "silence", gap)
	case 4:
		m.add(at, "lag", m.role(), m.ways(), m.roughly(20*time.Millisecond, 700*time.Millisecond), gap)
	case 5:
		m.add(at, "break", m.role())
		return 0
	case 6:
		m.add(at, "failover", m.role())
		return 0
	case 7:
		gap += 4 * time.Second
		m.add(at, "throttle", m.role(), m.roughly(80*time.Millisecond, 400*time.Millisecond), gap)
	case 8: // the primary loses power while a replica restarts, as during an upgrade
		m.add(at, "end", "follower", m.oneOf("stop", "exit"), gap)
		m.add(at+m.between(0, gap), "end", "primary", "crash", m.roughly(0, gap))
		return 2 * gap
	default:
		most := []time.Duration{2 * time.Second, maxStep}[m.IntN(2)]
		m.add(at, "clock", m.role(), m.roughly(-most, most))
		return 0
	}
	return gap
}

func (m *maker) cutTrouble() (lasts time.Duration) {
	lasts = m.roughly(100*time.Millisecond, 5*time.Second)
	switch {
	case m.chance(35):
		m.standStill(m.role(), lasts)
	case m.p.fullHosts() == 5 && m.chance(40):
		m.add(m.span, "cut", m.role(), "most", m.ways(), m.cutKind(), lasts)
	default:
		m.add(m.span, "cut", m.role(), m.extent(), m.ways(), m.cutKind(), lasts)
	}
	return lasts
}

func (m *maker) standStill(role string, lasts time.Duration) {
	if m.chance(20) {
		m.add(m.span, "pause", role, lasts)
	} else {
		m.add(m.span, "freeze", role, m.oneOf("process", "machine"), lasts)
	}
}

// await adds a step that waits for the cluster to recover from all earlier faults.
func (m *maker) await() {
	for _, s := range m.p.Steps {
		m.span = max(m.span, s.At)
	}
	m.add(m.span, "await")
}

// finale adds a last fault, which begins after the cluster has recovered from the earlier faults.
func (m *maker) finale() {
	m.await()
	gap := m.roughly(0, time.Second)
	shares := []int{20, 4, 46, 30}
	if m.p.Set.Stateless {
		shares = shares[:2]
	}
	switch m.pick(shares...) {
	case 0:
		m.add(m.span, "dwindle", m.oneOf("stop", "exit", "silence"))
	case 1:
		m.add(m.span, "cut", m.role(), "all", m.ways(), m.cutKind(), m.roughly(5*time.Second, longOutage-time.Second))
	case 2:
		apart := []time.Duration{0, m.roughly(0, 100*time.Millisecond)}[m.IntN(2)]
		m.add(m.span, "outage", m.oneOf("stop", "exit", "exit", "crash"), apart, gap)
	default:
		m.add(m.span, "swap", m.role(), m.oneOf("stop", "exit"), m.oneOf("old", "empty", "cloned"), gap)
	}
}
