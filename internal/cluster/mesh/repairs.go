// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"time"

	"lateral/cache"
)

// Repairs is what the mesh depends on of package repair.
type Repairs interface {
	// Lacks returns what a region that is not filled is waiting for. After "" it is filled, until
	// RestartLoads. Both are called under the supervisor's lock. since is when the region began to load.
	Lacks(region string, since, now time.Time) string
	RestartLoads(now time.Time)
	// NoteDonor is given a member with a full copy of a region, and reports whether that is still needed.
	NoteDonor(region string, p *Member) (needed bool)
	// Follow is called before what has been applied of a member's log stops being contiguous.
	Follow(p *Member)
	// ExpectOldData is called when a member lapses, and StartOver when one is back after that.
	ExpectOldData()
	StartOver(p *Member)
	// ExpectsFiles reports whether tombstones are kept for a member that may come back with its files.
	ExpectsFiles() bool
	// Transferred counts the bytes of the elements that have arrived, and of all that syncs have sent.
	Transferred() (in, out uint64)
}

// SetRepairs is called before Run.
func (m *Mesh) SetRepairs(r Repairs) { m.repairs, m.supervisor.repairs = r, r }

// With noRepairs a region is filled from its start, and no gap is ever made up for.
type noRepairs struct{}

func (noRepairs) Lacks(string, time.Time, time.Time) string { return "" }
func (noRepairs) RestartLoads(time.Time)                    {}
func (noRepairs) NoteDonor(string, *Member) bool            { return false }
func (noRepairs) Follow(*Member)                            {}
func (noRepairs) ExpectOldData()                            {}
func (noRepairs) StartOver(*Member)                         {}
func (noRepairs) ExpectsFiles() bool                        { return false }
func (noRepairs) Transferred() (in, out uint64)             { return 0, 0 }

// A Process is what a hello says about its sender.
type Process struct {
	Node              cache.NodeID
	Host, Service     string
	Version           int
	Receive, Persists bool
	Began             int64 // ms by its own clock
}

func (h *hello) process() Process {
	return Process{Node: cache.NodeID(h.Node), Host: h.Host, Service: h.Service, Version: h.Version,
		Receive: h.Receive, Persists: h.Persists, Began: h.Now - h.Age}
}

// Process describes the peer.
func (l *Link) Process() Process { return l.peerHello.process() }

// PeerIsOlder compares the ages in the two hellos. It is true at one end of the link at least.
func (l *Link) PeerIsOlder() bool { return l.peerHello.Age >= l.ownHello.Age }

// Forgot returns what the peer had purged when the link came up, by region.
func (l *Link) Forgot() map[string]Forgotten { return l.peerHello.forgot() }

// A MemberState is the record of a member at one moment.
type MemberState struct {
	Process           // as of its last link
	Left    bool      // its last link ended with a goodbye
	LostAt  time.Time // when its last link ended
	Paused  bool      // it reports that it has stood still lately

	// Of its log:
	Written  uint64 // the time of the newest change that was applied in its place
	Replayed uint64 // up to where it was replayed for removals only
	Gaps     uint64 // how often changes were skipped
	Intact   bool   // rounds have made up for all of these

	// Of this node's log:
	Lost   uint64 // the first change after the last gap; 0 without one
	Healed bool   // rounds have made up for all gaps

	Begun, Done uint64            // the last round started here, and the last complete one
	Compared    map[string]uint64 // the regions of that one, with its number; never changed, and nil before
	Through     uint64            // the position in its log that its own last complete round covers; 0 before
}

// State returns the present one.
func (p *Member) State() MemberState {
	p.mu.Lock()
	defer p.mu.Unlock()
	return MemberState{Process: p.lastHello.process(), Left: p.left, LostAt: p.lostAt, Paused: p.health.in.Paused,
		Written: p.written.Load(), Replayed: p.replayed.Load(), Gaps: p.gap.count, Intact: p.isIntactLocked(),
		Lost: p.lost.to, Healed: p.healed >= p.lost.to,
		Begun: p.rounds.begun, Done: p.rounds.done, Compared: p.rounds.regions, Through: p.rounds.through}
}
