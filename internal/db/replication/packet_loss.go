// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"math"
	"slices"
	"time"

	"lateral/internal/base/cache"
)

// On a busy link, the kernel repairs most lost packets within milliseconds (probes.go), so no heartbeat is late. Yet at
// 12 % loss, writes run at a third of their rate. A link that loses many packets therefore counts like a link with late
// heartbeats, and a host is slow if most of its links are in that state (stalls.go).
//
// Each end of a link sees only the loss of its own packets, as retransmissions, and reports it in its heartbeats.

const (
	// minLossShare is the share of lost packets from which a link counts as lossy. Congestion stays below it.
	minLossShare = 0.04
	// minLostPackets is the number of recent losses below which a link never counts as lossy. A
	// brief outage of an idle link causes a few retransmissions in a row, which must not count.
	minLostPackets = 8
	// A new link is evaluated sooner, because an election may follow within a few round trips.
	// During its first newLinkPackets packets, newLinkLosses losses make it count as lossy. The
	// threshold is not lower because one or two retransmissions are normal while a peer boots.
	newLinkPackets, newLinkLosses = 64, 3
	// lossHalfLife is the age at which a packet has half its weight in the loss rate.
	lossHalfLife = 2 * time.Second
)

// A lossMeter tracks which share of the packets that this host sends on one link is lost.
type lossMeter struct {
	sampledAt            time.Time // zero before the first sample
	totalSent, totalLost uint32    // the counters of the connection at that time; they may wrap around
	established          bool      // the link is no longer new
	sent, lost           float64   // recent packets, weighted by their age
}

// add takes a sample of the connection's counters.
func (m *lossMeter) add(now time.Time, totalSent, totalLost uint32) {
	if !m.sampledAt.IsZero() {
		weight := math.Exp2(-float64(now.Sub(m.sampledAt)) / float64(lossHalfLife))
		m.sent = m.sent*weight + float64(totalSent-m.totalSent)
		// The count of lost packets falls when a retransmission turns out to have been needless.
		m.lost = max(m.lost*weight+float64(int32(totalLost-m.totalLost)), 0)
	}
	m.established = m.established || totalSent >= newLinkPackets
	m.sampledAt, m.totalSent, m.totalLost = now, totalSent, totalLost
}

func (m *lossMeter) isLossy() bool {
	if !m.established {
		return int32(m.totalLost) >= newLinkLosses
	}
	return m.lost >= minLostPackets && m.lost >= minLossShare*m.sent
}

// lossyLinks samples the links to the other voters, and returns the processes whose link is lossy in either direction.
// With two voters it measures nothing, because a single link cannot show which end is at fault.
func (r *MemberList) lossyLinks(now time.Time) (lossy []cache.NodeID) {
	v := r.core.View()
	measures := len(v.Voters()) > 2
	for _, m := range r.members {
		if !measures || !m.participates() || !v.Host(m.received.ID).Votes {
			m.outboundLoss = lossMeter{}
			continue
		}
		if !m.outboundLoss.established || now.Sub(m.outboundLoss.sampledAt) >= r.core.config.Silence/beatsPerSilence {
			sent, lost := m.link.PacketCounts()
			m.outboundLoss.add(now, sent, lost)
		}
		if m.outboundLoss.isLossy() || m.reportsLoss {
			lossy = append(lossy, m.process)
		}
	}
	slices.Sort(lossy)
	return lossy
}
