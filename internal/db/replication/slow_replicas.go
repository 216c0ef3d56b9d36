// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"slices"
	"time"

	"lateral/internal/base/cache"
)

// Every write waits for the slowest in-sync replica. So the primary drops a slow replica from the
// in-sync list, provided that a fast replica remains for failover. The slow host keeps following
// the log, which shows when it has recovered, and relays its clients' commands.

// MaxLastReplicaDelay is the default for SetLastReplicaDelay. With this value, the last replica is
// dropped only if it exceeds the timeout for a single write (Lead.maxDelay).
const MaxLastReplicaDelay = time.Second

// SetLastReplicaDelay sets the average delay above which a slow replica is dropped even if no other
// replica could take over from the primary.
func (l *Lead) SetLastReplicaDelay(d time.Duration) { l.core.update(func() { l.lastCopyDelay = d }) }

// prefersSpeed reports whether the operator has chosen fast writes over a second copy of them.
func (l *Lead) prefersSpeed() bool {
	return l.lastCopyDelay < MaxLastReplicaDelay && l.core.MinReplicas() == 0
}

// pace combines the delay that a member reports for itself with the time that this primary's writes
// have waited for it. The waiting time also reveals a disk or a link that is slow without failing.
func (m *member) pace() pace {
	return pace{slow: m.state.Slow || m.waits.slow, delay: max(m.stall, m.waits.delay)}
}

// idleSampleGap is the shortest time between two samples of a replica that has nothing to acknowledge.
const idleSampleGap = paceWindow / 10

// noteWait records how long a replica took for a timed acknowledgement. A replica that is merely
// catching up is not measured. While this host is slow itself, a wait counts as zero, because the
// replica may not be at fault.
func (l *Lead) noteWait(f *replicaState, now time.Time, waited time.Duration) {
	if f.member == nil {
		return
	}
	// A reconcile pass that finds nothing unacknowledged yields a wait of zero. Limit the rate of such
	// samples, or frequent passes would hide the waits of a slow replica in the average.
	if waited == 0 {
		if now.Sub(f.idleSampledAt) < idleSampleGap {
			return
		}
		f.idleSampledAt = now
	}
	if l.stalls.own.delay > slowDelay {
		waited = 0
	}
	waits := &f.member.waits
	// Keep measuring a dropped replica until its count of slow periods is back at zero. Otherwise
	// the old count would be held against it when it returns.
	if f.awaited() || waits.slow || waits.strikes > 0 {
		waits.add(now, max(waited, 0))
	}
}

// reconcilePaces decides which replicas are dropped for being slow.
func (l *Lead) reconcilePaces() {
	substitutes := l.substitutes()
	mayBeAlone := l.prefersSpeed() && !l.core.state.Slow
	for _, f := range l.replicas {
		m := f.member
		if m == nil {
			continue
		}
		was, own := m.isLeftOut(), m.pace()
		outpaced := slices.ContainsFunc(substitutes, func(s *member) bool { return s.outpaces(m) })
		staysOut := m.outpaced && !m.keepsUpWith(substitutes)
		m.outpaced = own.slow && len(substitutes) > 0 && (staysOut || outpaced)
		m.tooSlow = own.slow && mayBeAlone && (m.tooSlow || own.delay > l.lastCopyDelay)
		if m.isLeftOut() && !was {
			l.core.config.Logger.Warn("a host is slow, and writes continue without it", "host", m.received.Name, "delay", own.delay.Round(time.Millisecond))
		}
	}
}

// outpaces reports whether m is clearly faster than the other member. Unless the other member
// reports itself as slow, m must have been measured first: a replica that has just joined may have
// an equally slow disk or network, which only its first writes reveal.
func (m *member) outpaces(other *member) bool {
	return (m.waits.isMeasured() || other.state.Slow) && m.pace().outpaces(other.pace())
}

// keepsUpWith reports whether a replica that counts as slow is nearly as fast as the given
// replicas, as when all disks are equally slow. Such a replica may return, because it would
// otherwise stay excluded forever. The factor used here is below paceFactor, so that it is not
// dropped again right away.
func (m *member) keepsUpWith(others []*member) bool {
	own := m.pace().delay
	faster := func(other *member) bool { return own > paceFactor/2*other.pace().delay }
	return !m.state.Slow && own > slowDelay && !slices.ContainsFunc(others, faster)
}

func (m *member) isLeftOut() bool { return m.outpaced || m.tooSlow }

func (f *replicaState) isLeftOut() bool { return f.member != nil && f.member.isLeftOut() }

// substitutes returns the in-sync replicas that are not slow. It returns nil unless they are enough
// to do without the slow ones: one of them must have a vote, so that it can take over, and they
// must satisfy min-replicas-to-write.
func (l *Lead) substitutes() (prompt []*member) {
	v, votes := l.core.View(), false
	for process, f := range l.replicas {
		m := f.member
		if m != nil && v.IsInSync(process) && m.isStayingHost() && !f.late && !m.pace().slow {
			prompt = append(prompt, m)
			votes = votes || v.Host(m.received.ID).Votes
		}
	}
	if !votes || len(prompt) < l.core.MinReplicas() {
		return nil
	}
	return prompt
}

// leftOut returns the processes that this primary excludes for being slow.
func (r *MemberList) leftOut() (list []cache.NodeID) {
	for _, m := range r.members {
		if m.link != nil && m.isLeftOut() {
			list = append(list, m.process)
		}
	}
	slices.Sort(list)
	return list
}

// forgetPaces drops the measurements that this host has made as the primary.
func (r *MemberList) forgetPaces() {
	for _, m := range r.members {
		m.waits, m.outpaced, m.tooSlow = paceGauge{}, false, false
	}
}

// isSlow reports whether a process reports itself as slow, or the primary excludes it for being
// slow.
func (r *MemberList) isSlow(process cache.NodeID) bool {
	if r.primary != nil && slices.Contains(r.primary.leavesOut, process) {
		return true
	}
	if process == r.core.config.Node {
		return r.core.state.Slow
	}
	m := r.linkedProcess(process)
	return m != nil && (m.state.Slow || m.isLeftOut())
}
