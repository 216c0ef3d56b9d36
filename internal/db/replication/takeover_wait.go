// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"time"

	"lateral/internal/db/replication/view"
)

// This file decides how long a host of a two-host cluster waits before it takes over, and reports
// that wait. Where values differ, the longest applies: a wait that is too long only prolongs an
// outage, while a wait that is too short can cause a split brain.

// SetClusterTakeoverAfter applies the cluster's setting takeover-after. d is 0 if the cluster has no
// such setting, and negative for never. It must be called after Replicator.Open.
func (v *Views) SetClusterTakeoverAfter(d time.Duration) {
	v.core.update(func() {
		v.clusterTakeoverAfter = d
		if v.machine != nil {
			v.machine.SetTakeoverAfter(v.ownTakeoverAfter())
		}
	})
}

// ownTakeoverAfter returns this host's view.Config.TakeoverAfter. The cluster's setting replaces the
// default, but not a longer value that the operator has given this host.
func (v *Views) ownTakeoverAfter() time.Duration {
	bounded := func(d time.Duration) time.Duration {
		if d < 0 {
			return view.Never
		}
		return min(max(d, 2*v.core.config.Silence, v.clusterDownAfter), view.Never)
	}
	own := bounded(v.core.host.TakeoverAfter)
	switch {
	case v.arbiterStore != nil:
		return view.Never
	case v.clusterTakeoverAfter == 0:
		return own
	case v.core.host.HasOwnTakeoverAfter:
		return max(own, bounded(v.clusterTakeoverAfter))
	}
	return bounded(v.clusterTakeoverAfter)
}

// takeoverOutlook returns how long the replica of a two-host cluster waits for a silent primary, or
// 0 if no host takes over automatically. here reports whether this host will take over if the other
// host stays silent. There must be a view.
func (v *Views) takeoverOutlook() (wait time.Duration, here bool) {
	v.core.mu.Lock()
	defer v.core.mu.Unlock()
	inForce := v.core.View()
	wait = inForce.TakeoverWait(0)
	mayTakeOver := func(who view.Identity) bool {
		h := inForce.Host(who.ID)
		return h.ID != 0 && !h.Witness && (h.Votes || !h.Ephemeral) && who.Process != inForce.Epoch().Process
	}
	include := func(who view.Identity, longerWait time.Duration) {
		if mayTakeOver(who) {
			wait = max(wait, inForce.TakeoverWait(longerWait))
		}
	}
	for _, m := range v.memberList.members {
		if m.link != nil || inForce.Host(m.received.ID).Process == m.received.Process {
			include(m.received.Identity, m.received.LongerWait)
		}
	}
	if v.core.runsRules() {
		include(v.identity(v.core.self), v.machine.LongerWait())
		here = v.machine.WillTakeOver()
		// A disconnected replica keeps its old wait, even if the setting has been raised since.
		for _, h := range inForce.Hosts {
			if mayTakeOver(h.Identity) {
				wait = min(wait, v.machine.ReportedWait(h.Process))
			}
		}
	}
	if !inForce.IsPair() || wait >= view.Never {
		return 0, false
	}
	return wait, here
}
