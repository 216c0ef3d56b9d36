// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import "time"

// This file generates plans for the persistent regions Kept (replicated) and KeptOrd (a database)
// on simulated disks. The steps run one after the other (power_hosts.go) while clients write
// (power_clients.go).

const (
	powerFlavour        = "power"
	orderedPowerFlavour = "power-ordered"
)

const (
	// persistWait is the PersistWait of both regions.
	persistWait = 8 * time.Second
	// compactTime is how long it may take until tombstones are purged and an oversized log is
	// replaced by a snapshot.
	compactTime = 12 * time.Second
)

func (p *Plan) persists() bool { return p.has("Kept") || p.has("KeptOrd") }

// A powerMaker generates a plan's steps in chronological order. maker.span is the time of the next
// step.
type powerMaker struct {
	*maker
	victim int // the only host whose disk fails, except in fullDisks
}

func (m *maker) power()        { m.powerPlan("Kept") }
func (m *maker) orderedPower() { m.powerPlan("KeptOrd") }

func (m *maker) powerPlan(region string) {
	s := DefaultSettings()
	s.Regions, s.LinkTimeout, s.Member = []string{region}, 5*time.Second, []time.Duration{10 * time.Second, 3 * time.Minute}[m.IntN(2)]
	s.Log = []int{64, 4096}[m.pick(25, 75)]
	s.Sync = []time.Duration{0, 2 * time.Millisecond, 60 * time.Millisecond}[m.IntN(3)]
	s.Discovered = m.chance(75)
	m.p.Set, m.p.Steps, m.p.Nodes = s, nil, []int{1, 2, 3, 5}[m.pick(10, 40, 40, 10)]
	m.warm, m.span, m.up = 0, 0, make([]bool, m.p.Nodes+1)
	if region == "Kept" && m.p.Nodes > 2 && m.chance(25) {
		m.p.Set.Bystander, m.p.Set.Bound = m.p.Nodes, []int{4, 100_000}[m.IntN(2)]
	}
	m.p.Set.Witness = region == "KeptOrd" && m.p.Nodes == 3 && m.chance(35)
	m.eachWay(func(a, b int) {
		m.add(0, "delay", a, b, m.roughly(100*time.Microsecond, 5*time.Millisecond))
	})
	p := &powerMaker{m, m.node()}
	late := 0
	if m.p.Nodes > 2 && m.chance(25) {
		late = p.victim
	}
	for n := 1; n <= m.p.Nodes; n++ {
		if n != late {
			p.start(n)
		}
	}
	p.pass(4*time.Second, 6*time.Second)
	episodes := []func(){p.outage, p.absence, p.restart, p.strand, p.badDisk, p.amidSnapshot, p.failedSync, p.fullDisks}
	fullDisks := 0
	if region == "KeptOrd" {
		fullDisks = 14
	}
	for range 2 + m.IntN(3) {
		episodes[m.pick(22, 26, 9, 9, 14, 10, 10, fullDisks)]()
	}
	p.startAll()
	p.pass(4*time.Second, 5*time.Second)
	if s := m.p.Set; s.Bystander != 0 {
		p.end(s.Bystander, "stop")
	}
}

func (p *powerMaker) pass(from, to time.Duration) { p.span += p.between(from, to) }

// hosts returns the running hosts, or with up false the stopped hosts, in random order.
func (p *powerMaker) hosts(up bool) (list []int) {
	for _, i := range p.Perm(p.p.Nodes) {
		if p.up[i+1] == up {
			list = append(list, i+1)
		}
	}
	return list
}

func (p *powerMaker) how() string { return []string{"stop", "exit", "crash"}[p.pick(35, 20, 45)] }

func (p *powerMaker) start(n int) {
	p.add(p.span, "start", n)
	p.up[n] = true
}

func (p *powerMaker) end(n int, how string) {
	p.add(p.span, how, n)
	p.up[n] = false
}

// boot starts a host. Its power may fail once more, while it reads its files or merges them.
func (p *powerMaker) boot(n int) {
	switch p.pick(80, 8, 12) {
	case 1:
		p.add(p.span, "misfire", n, p.roughly(0, 3*p.p.Set.Sync))
	case 2:
		p.start(n)
		p.pass(0, []time.Duration{100 * time.Millisecond, time.Second}[p.IntN(2)])
		p.end(n, p.how())
		p.pass(0, time.Second)
	}
	p.start(n)
}

// startAll starts the hosts that are down: almost at once, within PersistWait of each other, or
// further apart.
func (p *powerMaker) startAll() {
	apart := []time.Duration{10 * time.Millisecond, persistWait / 3, 2 * persistWait}[p.pick(35, 35, 30)]
	for _, n := range p.hosts(false) {
		p.boot(n)
		p.pass(0, apart)
	}
	p.pass(2*time.Second, 6*time.Second)
}

// endAll terminates the running hosts, all in the same way or each at random, and leaves them down
// for a while. The Bystander may keep running.
func (p *powerMaker) endAll() {
	how, mixed := p.how(), p.chance(30)
	apart := []time.Duration{0, 300 * time.Millisecond, 4 * time.Second}[p.pick(45, 25, 30)]
	for _, n := range p.hosts(true) {
		if mixed {
			how = p.how()
		}
		if n == p.p.Set.Bystander && p.chance(60) {
			continue
		}
		p.end(n, how)
		p.pass(0, apart)
	}
	if len(p.hosts(true)) > 0 {
		p.pass(0, 10*time.Second)
		return
	}
	p.pass(0, []time.Duration{5 * time.Second, 7 * 24 * time.Hour}[p.pick(70, 30)])
}

func (p *powerMaker) outage() {
	p.endAll()
	p.startAll()
}

// absence takes hosts down one by one, for long enough that the remaining hosts purge the
// tombstones of later removals.
func (p *powerMaker) absence() {
	running := p.hosts(true)
	for _, n := range running[:min(len(running)-1, 1+p.IntN(2))] {
		p.end(n, []string{"stop", "crash"}[p.pick(75, 25)])
		p.pass(2*time.Second, 5*time.Second)
		if off := p.hosts(false); off[0] != n && p.chance(40) { // start a member that the absent host may never have met
			p.start(off[0])
			p.pass(2*time.Second, 4*time.Second)
		}
		p.add(p.span+4*time.Second, "ballast")
		p.span += compactTime
	}
	if p.chance(70) {
		p.endAll()
	}
	p.startAll()
}

func (p *powerMaker) restart() {
	n := p.hosts(true)[0]
	p.end(n, p.how())
	p.pass(0, 3*time.Second)
	p.boot(n)
	p.pass(0, 4*time.Second)
}

// strand partitions a host and then crashes it, so that some changes reach its disk but none of its
// peers.
func (p *powerMaker) strand() {
	n, lasts := p.hosts(true)[0], p.roughly(300*time.Millisecond, 1200*time.Millisecond)
	p.pass(2*time.Second, 3*time.Second)
	p.add(p.span, "strand", n, lasts)
	p.span += lasts
	p.pass(4*time.Second, 8*time.Second)
	p.boot(n)
	p.pass(2*time.Second, 4*time.Second)
}

func (p *powerMaker) amidSnapshot() {
	p.add(p.span, "ballast")
	p.pass(0, 400*time.Millisecond+6*p.p.Set.Sync)
	for _, n := range p.hosts(true) {
		p.end(n, []string{"exit", "crash", "stop"}[p.pick(25, 60, 15)])
	}
	p.pass(0, time.Second)
	p.startAll()
}

func (p *powerMaker) badDisk() {
	switch v := p.victim; p.pick(45, 30, 10, 15) {
	case 0:
		p.add(p.span, "sicken", v, []string{"slow", "full", "failing", "thin"}[p.IntN(4)])
		if p.chance(40) {
			p.add(p.span+time.Millisecond, "ballast")
		}
		p.pass(time.Second, 8*time.Second)
		if p.chance(50) {
			p.endAll()
		}
		p.add(p.span, "cure", v)
		p.pass(0, 10*time.Second)
	case 1:
		p.endVictim()
		p.add(p.span, "damage", v)
	case 2:
		p.endVictim()
		p.add(p.span, "erase", v)
	default:
		p.endVictim()
		p.add(p.span, "clone", p.node(), v)
		p.pass(0, compactTime)
	}
	p.startAll()
}

// fullDisks fills the disks of all hosts, one after the other. The hosts may all end before the disks
// have free space again.
func (p *powerMaker) fullDisks() {
	all := p.hosts(true)
	for _, n := range all {
		p.add(p.span, "sicken", n, []string{"full", "thin"}[p.pick(70, 30)])
		p.pass(0, []time.Duration{10 * time.Millisecond, 2 * time.Second}[p.IntN(2)])
	}
	p.pass(time.Second, 5*time.Second)
	if p.chance(70) {
		p.endAll()
	}
	for _, n := range all {
		p.add(p.span, "cure", n)
		p.pass(0, 2*time.Second)
	}
	p.startAll()
}

// failedSync restarts a process whose syncs have failed, so that the next one finds bytes in the page cache that are not
// on the disk. After more writes all hosts end, and the victim loses its page cache.
func (p *powerMaker) failedSync() {
	v := p.victim
	p.startAll()
	p.add(p.span, "sicken", v, "thin")
	p.pass(time.Second, 4*time.Second)
	how := []string{"stop", "exit"}[p.IntN(2)]
	p.end(v, how)
	p.pass(time.Second, 3*time.Second)
	if how == "stop" && p.chance(40) { // the operator restarts the node before freeing disk space
		p.start(v)
		p.pass(time.Second, 3*time.Second)
		p.end(v, "stop")
		p.pass(time.Second, 3*time.Second)
	}
	p.add(p.span, "cure", v)
	p.start(v)
	p.pass(cureTime+2*time.Second, cureTime+5*time.Second)
	p.endAll()
	if !p.up[v] {
		p.add(p.span, "reboot", v)
	}
	p.startAll()
}

// endVictim terminates the victim before its disk is damaged or replaced. For a database it first
// lets all hosts catch up. Otherwise the victim could be the only in-sync replica, and the outdated
// hosts would wait for an operator.
func (p *powerMaker) endVictim() {
	if p.p.has("KeptOrd") {
		p.startAll()
		p.span += recovered
		p.end(p.victim, p.how())
		p.pass(pauseForExit, 4*time.Second)
	}
	if p.chance(50) {
		p.endAll()
	}
	if p.up[p.victim] {
		p.end(p.victim, p.how())
	}
}
