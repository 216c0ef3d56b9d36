// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"time"

	"lateral/internal/db/replication/arbiter"
)

// This file generates plans for two permanent hosts with an arbiter, which are hosts 1 and 2. A plan
// has one or two rounds, and the cluster recovers between them.

const arbiterFlavour = "arbiter"

// firstArbiterSeed is where the seeds of flavour arbiter begin. All smaller seeds belong to the other flavours.
const firstArbiterSeed = 1e18

// claimTime is roughly how long after a fault the hosts claim the token.
const claimTime = 2 * time.Second

func (p *Plan) hasArbiter() bool { return p.Flavour == arbiterFlavour }

func (p *Plan) isEphemeral(host int) bool { return p.Set.Ephemeral && host == p.fullHosts() }

// seedFor maps a search's seed into the range that generates the given flavour. The arbiter's flavour has its own
// range, which begins at firstArbiterSeed. For any other flavour, the seed is unchanged.
func seedFor(flavour string, seed uint64) uint64 {
	if flavour == arbiterFlavour {
		return firstArbiterSeed + seed%firstArbiterSeed
	}
	return seed
}

func (m *maker) arbiterCluster() {
	// Most plans use the cheaper cluster of flavour ordered.
	s := m.defaultSettings()
	s.Sweeps, s.Compares = false, false
	switch m.pick(82, 7, 7, 4) {
	case 0:
		sync := s.Sync
		s = DefaultSettings()
		s.Regions, s.LinkTimeout, s.Member, s.Log, s.Sync = []string{"OrdA", "OrdB"}, 5*time.Second, 3*time.Minute, 4096, sync
	case 1:
		s.Lights, s.Bound = 1, []int{3, 1000}[m.IntN(2)]
	case 2:
		s.Ephemeral = true
	}
	s.Slowness = []int{1, 4}[m.pick(10, 90)]
	if s.Ephemeral {
		m.startHosts(s, 0, 0, 1)
	} else {
		m.startHosts(s, 1)
	}

	rounds := []func(){m.decision, m.cleanDecision, m.lateLoser, m.mixedTroubles, m.restartsWithoutSQL, m.arbiterOff, m.badDisk, m.clonedSQL}
	for i := range 1 + m.pick(85, 15) {
		if i > 0 || m.chance(90) {
			m.await()
		}
		rounds[m.pick(30, 20, 10, 20, 6, 7, 5, 2)]()
	}
	if m.chance(8) && !s.Ephemeral {
		m.finale()
	}
}

// decision adds a fault that needs the arbiter, and mostly faults of the SQL server around the claims.
func (m *maker) decision() {
	lasts := m.longEnough()
	if m.chance(30) { // the hosts reconnect during the decision
		lasts = m.roughly(9*claimTime/10, 5*claimTime/4)
	}
	if m.chance(20) {
		m.sqlTrouble(m.span, lasts)
		m.span += m.between(0, arbiter.CheckInterval)
	}
	at := m.span
	m.separate(lasts)
	for range m.pick(20, 45, 25, 10) {
		m.sqlTrouble(at+m.between(claimTime/2, 3*claimTime/2), lasts)
	}
	if m.chance(45) {
		m.span += m.between(0, min(lasts, 2*claimTime))
		m.anyTrouble()
	}
}

// separate adds a fault in which the two hosts lose contact.
func (m *maker) separate(lasts time.Duration) {
	switch m.pick(40, 20, 20, 20) {
	case 0:
		m.add(m.span, "cut", m.role(), m.extent(), m.ways(), m.cutKind(), lasts)
	case 1:
		m.add(m.span, "cut", m.role(), "world", m.ways(), m.oneOf("drop", "reject"), lasts)
	case 2:
		m.add(m.span, "end", m.role(), "silence", lasts)
	default:
		m.standStill(m.role(), lasts)
	}
}

// cleanDecision adds one fault that needs the arbiter while the SQL server is healthy, so that a host
// has to serve in time. The server may have had faults earlier.
func (m *maker) cleanDecision() {
	if m.chance(30) {
		for range 1 + m.IntN(2) {
			m.sqlTrouble(m.span+m.between(0, claimTime), 3*claimTime)
		}
		m.await()
		m.add(m.span, "sql-heals")
		m.span += sqlRecovery
	}
	m.span += m.between(0, claimTime/4)
	m.separate(m.longEnough())
}

// longEnough returns a duration that outlasts the wait for a decision, and sometimes longOutage.
func (m *maker) longEnough() time.Duration {
	if m.chance(10) {
		return m.roughly(longOutage+5*time.Second, 2*longOutage)
	}
	return m.roughly(pauseForSilence+usualWrite, 5*time.Second)
}

// lateLoser partitions the hosts, and keeps one host from the SQL server until the server has lost
// the other host's claim.
func (m *maker) lateLoser() {
	away := m.roughly(5*claimTime/4, 7*claimTime/4)
	m.add(m.span, "sql", m.role(), m.oneOf(sqlDown, sqlDown, sqlHanging, sqlLate), away)
	m.add(m.span, "cut", m.role(), "all", m.ways(), m.oneOf("drop", "reject"), m.longEnough())
	m.sqlLoss(m.span + away - m.between(0, claimTime/8))
}

func (m *maker) anyTrouble() (lasts time.Duration) {
	switch {
	case m.p.Set.Lights > 0 && m.chance(30):
		return m.lightTrouble()
	case m.chance(35):
		return m.cutTrouble()
	}
	return m.hostTrouble()
}

// mixedTroubles adds short faults of all kinds, which may overlap.
func (m *maker) mixedTroubles() {
	for left := m.pick(35, 45, 20); left >= 0; left-- {
		at := m.span
		lasts := m.anyTrouble()
		if m.chance(40) {
			m.sqlTrouble(at+m.between(0, claimTime), lasts+claimTime)
		}
		if left > 0 {
			m.advance(lasts)
		}
	}
}

// sqlTrouble adds a fault of the SQL server, or of one host's path to it.
func (m *maker) sqlTrouble(at, most time.Duration) {
	who, lasts := m.oneOf("all", "primary", "follower"), m.roughly(claimTime/4, min(most, 6*time.Second)+claimTime)
	switch m.pick(65, 8, 27) {
	case 0:
		m.add(at, "sql", who, m.oneOf(sqlDown, sqlHanging, sqlSlow, sqlReadOnly, sqlDoubtful, sqlDoubtful, sqlLate, sqlLate, sqlPooler, sqlStale), lasts)
	case 1:
		m.add(at, "sql", m.role(), sqlCopy, lasts)
	default:
		m.sqlLoss(at)
	}
}

func (m *maker) sqlLoss(at time.Duration) {
	m.add(at, "sql-loses", m.oneOf("drop", "restore", "restore", "failover", "failover"), m.pick(10, 35, 30, 15, 5, 5))
}

// restartsWithoutSQL restarts the hosts one after the other during an outage of the SQL server.
func (m *maker) restartsWithoutSQL() {
	m.await()
	m.add(m.span, "sql", "all", m.oneOf(sqlDown, sqlHanging, sqlReadOnly), "0s")
	m.span += m.between(0, arbiter.CheckInterval+time.Second)
	for range 2 {
		m.add(m.span, "end", m.role(), m.oneOf("stop", "stop", "exit"), m.roughly(0, time.Second))
		m.await()
	}
	m.add(m.span, "sql-heals")
}

// arbiterOff turns the setting off and on again. The hosts then take over by timeout, so only a
// short fault overlaps.
func (m *maker) arbiterOff() {
	m.await()
	apart, lasts := m.roughly(0, []time.Duration{20 * time.Millisecond, time.Second}[m.IntN(2)]), m.roughly(0, 2*time.Second)
	m.add(m.span, "sql-off", m.role(), apart, lasts)
	if m.chance(85) {
		m.span += []time.Duration{0, apart, apart + lasts, 2*apart + lasts}[m.IntN(4)] + m.between(0, 50*time.Millisecond)
		m.anyTrouble()
	}
}

// badDisk separates the hosts while the disk of one host fails. No process terminates, because the
// only copy of a write could then be lost.
func (m *maker) badDisk() {
	m.await()
	lasts := m.roughly(claimTime, 4*time.Second)
	m.add(m.span, "disk-fails", m.role(), m.oneOf(fullDisk, "slow", failingDisk), lasts)
	m.span += m.between(0, lasts/2)
	m.add(m.span, "cut", m.role(), m.oneOf("all", "world"), m.ways(), "drop", m.roughly(claimTime, 4*time.Second))
}

// clonedSQL gives one host a clone of the SQL server. The hosts are separated only after both have
// checked the row twice, because until then the clone is a restore that cannot be detected.
func (m *maker) clonedSQL() {
	m.await()
	m.add(m.span, "sql-heals")
	m.add(m.span, "sql", m.role(), sqlClone, "0s")
	m.span += 2*arbiter.CheckInterval + time.Second
	m.separate(m.roughly(claimTime, 2*claimTime))
	m.await()
	m.add(m.span, "sql-heals")
}
