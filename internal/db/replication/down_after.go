// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/db/replication/view"
)

// This file decides how long a host may be silent before it is suspected, and records the suspicions that turn out to
// be false. view/down_after.go explains why hosts may safely disagree about that time.

// DefaultDownAfter is the default of the setting down-after.
const DefaultDownAfter = 500 * time.Millisecond

// beatsPerDownAfter is the least number of heartbeats in the time after which a host is suspected.
const beatsPerDownAfter = 5

// SetClusterDownAfter applies the cluster's setting down-after. d is 0 if the cluster has no such setting. It must be
// called after Replicator.Open.
func (v *Views) SetClusterDownAfter(d time.Duration) {
	v.core.update(func() { v.clusterDownAfter = d })
}

// ownDownAfter returns the longer of the cluster's setting and this host's default.
func (v *Views) ownDownAfter() time.Duration {
	own := v.core.config.Silence
	if !v.core.host.HasOwnLinkTimeout {
		own = min(own, DefaultDownAfter)
	}
	return max(own, v.clusterDownAfter)
}

// neededDownAfter returns this host's view.Config.DownAfter. The view state machine does not see light hosts, so the
// primary adds their needs here.
func (v *Views) neededDownAfter() time.Duration {
	needed := v.ownDownAfter()
	for _, m := range v.memberList.members {
		if v.core.leading.Load() && m.link != nil && m.state.Light && m.received.ID != 0 {
			needed = max(needed, v.core.downAfterOf(m))
		}
	}
	return needed
}

// DownAfter returns the time after which this host suspects a silent host. It takes no lock.
func (v *Views) DownAfter() time.Duration { return time.Duration(v.downAfter.Load()) }

// publishDownAfter updates the result of DownAfter. Only a host that runs the view state machine has v.out.
func (v *Views) publishDownAfter() {
	v.downAfter.Store(int64(cmp.Or(v.out.DownAfter, v.ownDownAfter())))
}

// downAfterOf returns the time that a member has announced, or Config.Silence before its first heartbeat.
func (c *core) downAfterOf(m *member) time.Duration {
	return cmp.Or(m.received.DownAfter, c.config.Silence)
}

// renewalInterval returns how often the lease between this host and a member must be renewed.
func (v *Views) renewalInterval(m *member) time.Duration {
	return min(v.core.config.Silence/beatsPerSilence, max(v.DownAfter(), v.core.downAfterOf(m))/beatsPerDownAfter)
}

// expectsLease reports whether this host has a lease, or has lost it only to a silence that is still too short to close
// a link. Load balancers and Sentinel clients are not sent away for such a pause.
func (v *Views) expectsLease() bool {
	until := view.Time(v.reads.lease.Load())
	now, _ := v.core.clock.read()
	return v.reads.HasLease() || (until != 0 && now < until+v.core.config.Silence-v.DownAfter())
}

// LearnsOfChangesSoon reports whether this host has no lease, but has lost it only just now, or keeps up with the log. It
// then still learns of every change after a short delay, so its clients may keep their caches.
func (o *Replicator) LearnsOfChangesSoon() bool {
	now, _ := o.clock.read()
	leasedAt, maxDelay := view.Time(o.Reads.leasedAt.Load()), max(o.config.Silence, o.Views.DownAfter())
	keepsUp := !o.leading.Load() && o.config.Now().UnixMilli()-o.Ticks.reached.Load() < o.config.Silence.Milliseconds()/2
	return !o.Reads.HasLease() && leasedAt != 0 && (now-leasedAt < maxDelay || keepsUp)
}

// reportSignsOfLife tells the view state machine when each link last delivered data. A link whose read loop is busy
// counts as delivering, because the member's heartbeats may be waiting unread.
func (v *Views) reportSignsOfLife(now view.Time) {
	for _, m := range v.memberList.members {
		if m.participates() && !m.state.Light {
			v.machine.Heard(m.process, now-m.link.Silence())
		}
	}
}

// expectsSuspicion reports whether a member that holds up writes has missed heartbeats, so that the next reconcile
// passes should follow each other closely.
func (v *Views) expectsSuspicion() bool {
	return v.memberList.find(func(m *member) bool {
		matters := v.core.View().IsInSync(m.process) || m.state.Light
		return matters && m.link != nil && !m.watched.IsZero() && !v.core.IsLight() && m.link.Silence() > 3*v.renewalInterval(m)
	}) != nil
}

const (
	// maxFalseSilence is the longest silence that counts as a false suspicion. After a longer one, the host or the
	// network really was down.
	maxFalseSilence = 5 * time.Second
	// falseSuspicionMemory is how long a false suspicion is reported.
	falseSuspicionMemory = time.Hour
)

// A falseSuspicion is a silence after which the suspected process was heard from again.
type falseSuspicion struct {
	host    string
	at      time.Time
	silence time.Duration
}

// reconcileSuspicions notes which members are suspected, and records a false suspicion when one of them returns. It must
// be called before a step is applied, because that step may already have dropped the suspected member.
func (v *Views) reconcileSuspicions(now time.Time) {
	v.falseSuspicions = slices.DeleteFunc(v.falseSuspicions, func(s falseSuspicion) bool { return now.Sub(s.at) > falseSuspicionMemory })
	inForce := v.core.View()
	for _, m := range v.memberList.members {
		m.isSilent = !v.machine.Responds(m.process)
		// Only the silence of the primary, or of an in-sync replica towards the primary, changes the view.
		matters := inForce.IsInSync(m.process) && (v.core.leading.Load() || m.process == inForce.Epoch().Process)
		// Both ends of a silent link suspect each other. Only the host that has continued without the other reports it.
		wasDropped := v.core.leading.Load() && !inForce.IsInSync(m.process)
		switch {
		case matters && m.suspect != m.process && v.machine.Suspects(m.process):
			m.suspect, m.suspectSilentSince = m.process, now.Add(-v.machine.Silence(m.process))
		case m.suspect == m.process && v.machine.Responds(m.process):
			m.suspect = 0
			if silence := now.Sub(m.suspectSilentSince); silence <= maxFalseSilence && wasDropped {
				v.falseSuspicions = append(v.falseSuspicions, falseSuspicion{m.received.Name, now, silence})
				v.core.config.Logger.Warn("a host was taken for dead, but had only been silent", "host", m.received.Name, "for", silence.Round(10*time.Millisecond))
			}
		}
	}
}

// suspicionStatus returns the time after which this host suspects another, and the recent false suspicions by host. It
// leaves out those that the present setting would have prevented.
func (v *Views) suspicionStatus() (downAfter time.Duration, list []cache.FalseSuspicions) {
	v.core.mu.Lock()
	defer v.core.mu.Unlock()
	byHost := map[string]cache.FalseSuspicions{}
	for _, s := range v.falseSuspicions {
		if sum := byHost[s.host]; s.silence >= v.DownAfter() {
			byHost[s.host] = cache.FalseSuspicions{Host: s.host, Count: sum.Count + 1, Longest: max(sum.Longest, s.silence)}
		}
	}
	for _, host := range slices.Sorted(maps.Keys(byHost)) {
		list = append(list, byHost[host])
	}
	return v.DownAfter(), list
}
