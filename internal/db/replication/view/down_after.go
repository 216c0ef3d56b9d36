// SPDX-License-Identifier: Apache-2.0

package view

import (
	"cmp"
	"time"
)

// A host suspects a peer that has been silent for Config.DownAfter, and leases are normally just as long. Hosts may
// disagree about that time, for example while the setting changes. So no host relies on
// another host's setting:
//
//   - A voter states the length of its promise in each heartbeat, and the primary states the length of each lease.
//   - No lease is longer than Config.Lease. A host that cannot know what it has promised, as after a restart, waits for
//     that long. A longer DownAfter delays a suspicion, but does not lengthen a lease.

// SetDownAfter changes Config.DownAfter. Leases and promises that are already running keep their length.
func (m *Machine) SetDownAfter(d time.Duration) { m.config.DownAfter = d }

// reconcileDownAfter computes the DownAfter that this host uses and announces. The primary adopts the longest time
// among its peers, because it can grant a long lease only if the voters give it long promises.
func (m *Machine) reconcileDownAfter() {
	m.downAfter = cmp.Or(m.config.DownAfter, m.config.Lease)
	for i := range m.peers {
		if p := &m.peers[i]; m.leads() && m.isResponsive(p) && p.View.Epoch() == m.View.Epoch() {
			m.downAfter = m.downAfterOf(p)
		}
	}
}

// downAfterOf returns how long a peer may be silent: the longer of its DownAfter and this host's.
func (m *Machine) downAfterOf(p *peer) time.Duration {
	return max(m.downAfter, cmp.Or(p.DownAfter, m.config.Lease))
}

// leaseLength returns the length of new leases and promises between this host and a peer.
func (m *Machine) leaseLength(p *peer) time.Duration { return min(m.downAfterOf(p), m.config.Lease) }

// promiseTo returns Heartbeat.Promise for a peer. The length is derived from the promise that this host has recorded,
// so a heartbeat cannot announce more than the host will keep.
func (m *Machine) promiseTo(p *peer) time.Duration {
	if !m.supportsPrimary() || p.Process != m.View.Epoch().Process {
		return 0
	}
	length := max(m.promisedUntil-p.heardAt, 0)
	return min(length-length/64, m.config.Lease).Truncate(time.Millisecond)
}

// promisedBy returns the time until which the primary may rely on the promise in a voter's last heartbeat.
func (m *Machine) promisedBy(p *peer) Time {
	if m.isSuperseded(p) {
		return 0
	}
	return p.Echo + min(p.Promise, m.config.Lease)
}

// isSuperseded reports whether the view lists a later process for a peer's host. That process does not know what the
// peer has promised.
func (m *Machine) isSuperseded(p *peer) bool {
	listed := m.peer(m.View.Host(p.ID).Process)
	return listed != nil && listed.firstSeenAt > p.firstSeenAt
}

// outstandingLeases returns Heartbeat.Outstanding.
func (m *Machine) outstandingLeases() time.Duration {
	remaining := max(m.grantedUntil(), m.lightLeasesEnd, m.inheritedLeasesEnd) - m.now
	return max(remaining+time.Millisecond-1, 0).Truncate(time.Millisecond)
}

// shortenHoldOff ends the hold-off of a new view as soon as the primary's heartbeat allows. Once the primary has that
// view, its further leases rest on the promises of the view's voters. Only the leases that it has already granted
// still have to expire.
//
// After a restart of this host, the view must also list this process. Until then, the primary may keep relying on a
// promise of the previous process.
func (m *Machine) shortenHoldOff(primary *peer) {
	if m.View.Host(m.Host).Process != m.self.Process {
		return
	}
	if primary.View.ID() == m.View.ID() && !primary.Over && !m.epochEnded {
		m.holdOffUntil = min(m.holdOffUntil, m.now+withClockMargin(primary.Outstanding))
	}
}

// supportEnd returns the time until which this host supports the current primary, unless it hears from the primary
// again. That is at least as long as this host has promised.
func (m *Machine) supportEnd() Time {
	end := max(m.promisedUntil, m.holdOffUntil)
	if p := m.peer(m.View.Epoch().Process); p != nil && p.View.Epoch() == m.View.Epoch() && m.supportsPrimary() {
		end = max(end, p.downAt)
	}
	return end
}

// Heard records that a process last sent data of any kind at the given time. A host whose heartbeats wait behind other
// work is busy, but not dead.
func (m *Machine) Heard(process Process, at Time) {
	// Before its first heartbeat, the peer's DownAfter is not known.
	if p := m.peer(process); p != nil && p.heardAt != 0 {
		m.postponeSuspicion(p, at+m.downAfterOf(p))
	}
}

// postponeSuspicion keeps a peer responsive until the given time. Without a heartbeat that shows the link working in
// both directions, the peer is still suspected after Config.Lease.
func (m *Machine) postponeSuspicion(p *peer, until Time) {
	p.downAt = max(p.downAt, min(until, p.heardAt+max(m.downAfterOf(p), m.config.Lease)))
}

// excusePause is called when this process has not run since m.now. What its peers have sent meanwhile has not been read
// yet, so they get a moment to be heard.
func (m *Machine) excusePause(now Time) {
	for i := range m.peers {
		if p := &m.peers[i]; m.isResponsive(p) {
			m.postponeSuspicion(p, now+m.leaseLength(p)/4)
		}
	}
}

// Suspects reports whether this host considers a listed process failed only because it is silent.
func (m *Machine) Suspects(process Process) bool {
	p := m.peer(process)
	if p == nil || p.heardAt == 0 {
		return false
	}
	h := m.View.Host(p.ID)
	return h.Process == process && m.hasFailed(h) && !m.hasEnded(h)
}

// Responds reports whether a process is running, and has been heard from within DownAfter.
func (m *Machine) Responds(process Process) bool { return m.isResponsive(m.peer(process)) }

// Silence returns the time since the last heartbeat that showed the link to a process working in both directions.
func (m *Machine) Silence(process Process) time.Duration {
	if p := m.peer(process); p != nil {
		return m.now - p.heardAt
	}
	return Never
}
