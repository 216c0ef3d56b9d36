// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"slices"
	"time"

	"lateral/cache"
)

// Every write waits for the slowest current copy. So the primary leaves a slow copy out while a prompt one can take over
// in its place. The slow host still follows the log, which shows when it has recovered, and relays its clients' commands.

// MaxLastCopyDelay is the default of SetLastCopyDelay, which leaves only the bound for a single write (lead.maxDelay).
const MaxLastCopyDelay = time.Second

// SetLastCopyDelay sets the average delay above which a slow copy is left out although no other could take over.
func (l *Lead) SetLastCopyDelay(d time.Duration) { l.core.update(func() { l.lastCopyDelay = d }) }

// prefersSpeed reports whether the operator has chosen fast writes over a second copy of them.
func (l *Lead) prefersSpeed() bool {
	return l.lastCopyDelay < MaxLastCopyDelay && l.core.MinReplicas() == 0
}

// pace joins what a member says about itself, and how long this primary's writes have waited for it. The latter
// also covers a disk or a link that is only slow.
func (m *member) pace() pace {
	return pace{slow: m.state.Slow || m.waits.slow, delay: max(m.stall, m.waits.delay)}
}

// noteWait takes a sample of how long a follower has held the log up. Catching up is no sign of slowness, and
// neither is a wait while this host is slow itself.
func (l *Lead) noteWait(f *replicaState, now time.Time, waited time.Duration) {
	if f.member == nil {
		return
	}
	if l.stalls.own.delay > slowDelay {
		waited = 0
	}
	waits := &f.member.waits
	if f.awaited() || waits.slow || waits.strikes > 0 { // strikes that stood still would count again at its return
		waits.add(now, max(waited, 0))
	}
}

// reconcilePaces decides which followers are left out for being slow.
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
			l.core.config.Logger.Warn("a host is slow, and writes go on without it", "host", m.received.Name, "delay", own.delay.Round(time.Millisecond))
		}
	}
}

// outpaces is that of the paces. A copy that has just joined may have as slow a disk or network, which its first writes show.
func (m *member) outpaces(other *member) bool {
	return (m.waits.isMeasured() || other.state.Slow) && m.pace().outpaces(other.pace())
}

// keepsUpWith reports whether a copy is slow only by delays that the others nearly have too, as on equally slow disks.
// It would never count as prompt there. The factor is below paceFactor, so that it is not left out again at once.
func (m *member) keepsUpWith(others []*member) bool {
	own := m.pace().delay
	faster := func(other *member) bool { return own > paceFactor/2*other.pace().delay }
	return !m.state.Slow && own > slowDelay && !slices.ContainsFunc(others, faster)
}

func (m *member) isLeftOut() bool { return m.outpaced || m.tooSlow }

func (f *replicaState) isLeftOut() bool { return f.member != nil && f.member.isLeftOut() }

// substitutes returns the current copies that are not slow. It returns none unless these suffice: one must
// have a vote, so that it can take over, and they must be as many as a write needs.
func (l *Lead) substitutes() (prompt []*member) {
	v, votes := l.core.View(), false
	for process, f := range l.replicas {
		m := f.member
		if m != nil && v.IsCurrent(process) && m.isStayingHost() && !f.late && !m.pace().slow {
			prompt = append(prompt, m)
			votes = votes || v.Host(m.received.ID).Votes
		}
	}
	if !votes || len(prompt) < l.core.MinReplicas() {
		return nil
	}
	return prompt
}

// leftOut returns the processes that this primary leaves out for being slow.
func (r *MemberList) leftOut() (list []cache.NodeID) {
	for _, m := range r.members {
		if m.link != nil && m.isLeftOut() {
			list = append(list, m.process)
		}
	}
	slices.Sort(list)
	return list
}

// forgetPaces drops what this member has concluded as the primary.
func (r *MemberList) forgetPaces() {
	for _, m := range r.members {
		m.waits, m.outpaced, m.tooSlow = paceGauge{}, false, false
	}
}

// isSlow reports whether a process says that it is slow, or the primary leaves it out for that.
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
