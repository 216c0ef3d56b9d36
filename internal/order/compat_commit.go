// SPDX-License-Identifier: Apache-2.0

package order

import (
	"math"
	"slices"
	"time"

	"lateral/internal/invariant"
)

// Beside c582e3b a write is committed by the acknowledgements of the mesh.

// Progress says how far this member and a peer have read each other's logs.
type Progress struct {
	Received uint64 // the last change of its log that has arrived or was skipped
	Intact   uint64 // the same, but not beyond a gap that no comparison has repaired yet
	Gaps     uint64 // how often changes were skipped
	Kept     uint64 // the first change that Relay can send

	Awaited bool   // it may answer reads, so writes wait for it
	Acked   uint64 // the last change of this member's log up to which it has all
}

// Advanced is called when the Progress of a peer may have changed.
func (o *Order) Advanced() {
	if o.HasViews() {
		return
	}
	var then callbacks
	defer then.run()
	o.mu.Lock()
	defer o.mu.Unlock()
	o.advanceLocked(&then)
	o.deliverAnswered(&then)
	if !o.vacant.IsZero() && o.hasClaimant() {
		o.wake()
	}
}

// KeepNothing is the result of Stable when no member has a use for what another has received.
const KeepNothing = math.MaxUint64

// Stable returns up to which change all members that answer reads have this member's log. They keep
// the later ones, to relay them to each other should this member be lost.
func (o *Order) Stable() uint64 { return o.stable.Load() }

func (o *Order) advanceCompat(then *callbacks) {
	if o.state.Claim == 0 && len(o.commits) == 0 && o.stable.Load() == KeepNothing {
		return
	}
	q := o.compatQuorum()
	if q.members < 2 || (o.state.Claim == 0 && q.least >= o.state.Wrote) {
		o.stable.Store(KeepNothing)
	} else {
		o.stable.Store(q.least)
	}
	o.commits = slices.DeleteFunc(o.commits, func(c commit) bool {
		var err error
		if c.term.doubted() {
			err = errDeposed
		} else if c.position > q.without(c.origin) {
			return false
		}
		if invariant.Enabled && err == nil {
			o.checkCommitted(&c)
		}
		done := c.done
		then.add(func() { done(err) })
		return true
	})
}

// reviewCommits reports the members for which the oldest commit waits.
func (o *Order) reviewCommits(now time.Time, then *callbacks) {
	if len(o.commits) == 0 || o.HasViews() {
		return
	}
	oldest := o.commits[0]
	var late []Peer
	for _, m := range o.members {
		progress := m.peer.Progress()
		if m.link != nil && progress.Awaited && progress.Acked < oldest.position {
			late = append(late, m.peer)
		}
	}
	then.add(func() { o.config.Overdue(oldest.position, now.Sub(oldest.since), late) })
}

func (o *Order) compatQuorum() quorum {
	q := quorum{least: math.MaxUint64, second: math.MaxUint64}
	for _, m := range o.members {
		if m.gone {
			continue
		}
		progress := m.peer.Progress()
		if invariant.Enabled {
			m.counted = progress
		}
		if progress.Awaited {
			q.add(m, progress.Acked)
		}
	}
	return q
}

// maySend reports whether a call may go to another member now. The answer to a barrier says that this
// member has the marks of all earlier primaries.
func (o *Order) maySend(c *Call) bool {
	if o.HasViews() {
		return true
	}
	if c.service == barrier {
		return o.state.Consents == o.primary.state.Claim && o.hasEarlierLogs() && !o.lacksChanges()
	}
	return !c.here
}

// awaitsLog reports whether the mark of an orphan may be on its way, by a new link with its former primary.
func (c *Call) awaitsLog() bool {
	return c.to.link != nil && !c.to.state.InView && c.to.peer.Progress().Received < c.to.state.Wrote
}
