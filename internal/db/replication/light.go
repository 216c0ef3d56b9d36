// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/db/replication/partial"
	"lateral/internal/db/replication/view"
)

// Light is the replication logic of a light host, which caches only the keys that its clients read.
// A light host does not vote or run the view state machine. It adopts the views of other hosts,
// relays its clients' commands to the primary, and caches the keys that the primary grants it
// (package partial).
type Light struct {
	core       *core
	memberList *MemberList
	session    *lightSession
	reads      *Reads
	views      *Views
	calls      *Calls

	epoch     view.EpochID // the epoch of the current session
	renewedAt time.Time

	announced atomic.Bool // the primary notifies this host of every changed key

	local, relayed atomic.Uint64 // how many reads were answered locally, and how many were relayed
}

// A Grant is the right of a light host to answer reads of one key.
type Grant = partial.Grant

// IsLight reports whether this is a light host, which caches only the keys that its clients read.
func (c *core) IsLight() bool { return c.host.Light != nil }

// reconcile replaces the step of the view state machine on a light host. It finds the primary, and
// begins, renews or ends the session with it.
func (l *Light) reconcile(then *callbacks) {
	now := l.views.now()
	l.chooseView()
	l.calls.choosePrimary()
	serves := l.memberList.mayRelay()
	l.reads.renew(view.Output{}, serves)

	var link Link
	if serves && !l.views.stopping {
		link = l.memberList.primary.link
	}
	announced := link != nil && l.memberList.primary.state.Announces
	was := l.announced.Swap(announced)
	switch {
	case link == nil:
		l.session.end()
	case link != l.session.link || l.epoch != l.core.View().Epoch() || announced != was:
		// Grants are valid only for one primary and one link, so start over with an empty cache.
		l.session.end()
		l.session.link, l.epoch, l.renewedAt = link, l.core.View().Epoch(), time.Now()
		l.session.holder.Begin(now, partialLink{link}.Send)
	case time.Since(l.renewedAt) >= l.views.renewalInterval(l.memberList.primary)*3/4 || !l.session.holder.Leased(now):
		l.renewedAt = time.Now()
		l.session.holder.Renew(now)
	}
	then.add(l.session.holder.Tidy)
}

// A lightSession is the period in which a light host caches keys from one primary, over one link.
type lightSession struct {
	holder  *partial.Holder // nil unless this host is light
	link    Link            // nil between two sessions
	changes atomic.Uint64   // the number of sessions that have ended; see Light.PrimaryChanges
}

func (s *lightSession) end() {
	if s.link != nil {
		s.holder.End()
		s.link = nil
		s.changes.Add(1)
	}
}

// chooseView adopts the latest view that succeeds the current one. It switches to the view of another
// branch only if its own branch has no active primary, and has removed no host of that branch.
func (l *Light) chooseView() {
	for _, m := range l.memberList.members {
		if next := m.received.View; m.link != nil && !m.state.Light && next != nil && l.core.View() != nil && l.core.View().Precedes(next) {
			l.adopt(next)
		}
	}
	l.calls.choosePrimary()
	if l.memberList.primaryActs() {
		return
	}
	other := l.memberList.find(func(m *member) bool {
		theirs := m.received.View
		acts := m.link != nil && m.state.Acting && theirs.Epoch().Process == m.process && theirs.Epoch().First == m.state.EpochNumber
		return acts && !theirs.Precedes(l.core.View()) && !l.core.View().Excludes(theirs)
	})
	if other != nil {
		l.adopt(other.received.View)
	}
}

func (l *Light) adopt(next *view.View) {
	was := l.core.View()
	if was == nil {
		l.core.config.ViewsBegin()
	}
	l.core.view.Store(next)
	l.views.logView(was, next)
	for _, m := range l.memberList.members {
		l.core.passRole(m)
	}
}

// receive handles a message of package partial from the primary. The work is done in a callback
// outside core.mu, because storing a key may wait for the garbage collector.
func (l *Light) receive(from *member, message string, then *callbacks) {
	link := from.link
	if link != l.session.link {
		return
	}
	then.add(func() {
		now, _ := l.core.clock.read()
		if err := l.session.holder.Receive(now, message); err != nil {
			link.Abandon(err)
		}
	})
}

// PrimaryChanges returns a counter that increases whenever a light host loses its primary or its
// link to the primary.
func (l *Light) PrimaryChanges() uint64 { return l.session.changes.Load() }

// Track makes a light host call changed for every key that changes from now on. Tracking cannot be
// turned off.
func (l *Light) Track(changed partial.Changed) {
	now, _ := l.core.clock.read()
	l.session.holder.Track(now, changed)
}

// TracksChanges reports whether this is a light host whose Track callback is told of every change.
func (l *Light) TracksChanges() bool { return l.announced.Load() }

// FindGrant returns a light host's permission to answer reads of a key, or nil. A subsequent read
// of the key from local memory is valid only if Granted returns true after the read.
func (l *Light) FindGrant(region, key string) *Grant { return l.session.holder.Find(region, key) }

// Granted reports whether all the grants have stayed valid since FindGrant returned them. If so,
// the local values of their keys are up to date.
func (l *Light) Granted(grants []*Grant) bool {
	now, step := l.core.clock.read()
	clock := l.core.config.Now().UnixMilli()
	for _, g := range grants {
		allowed := l.session.holder.Allows(g, now+max(step, 0), clock)
		if !allowed {
			return false
		}
	}
	return true
}

// Surrender drops a key from a light host's cache before one of its clients writes the key. That
// saves the primary an invalidation.
func (l *Light) Surrender(region, key string) { l.session.holder.Surrender(region, key) }

// ReleaseGrant must be called before a light host drops a key from memory. It releases the key's grant,
// and may be called under the lock of a shard.
func (l *Light) ReleaseGrant(region, key string) { l.session.holder.Release(region, key) }

// CountRead counts a read of a light host's client.
func (l *Light) CountRead(local bool) {
	if local {
		l.local.Add(1)
	} else {
		l.relayed.Add(1)
	}
}

// lightStatus returns nil unless this host is light.
func (l *Light) lightStatus() *cache.LightStatus {
	if !l.core.IsLight() {
		return nil
	}
	now, _ := l.core.clock.read()
	return &cache.LightStatus{Leased: l.session.holder.Leased(now), Keys: l.session.holder.Len(), LocalReads: l.local.Load(), RelayedReads: l.relayed.Load()}
}

// A partialLink carries the messages of package partial.
type partialLink struct{ link Link }

func (p partialLink) Idle() bool { return p.link.Idle() }

func (p partialLink) Send(message []byte) {
	p.link.Send(append(append(make([]byte, 0, 1+len(message)), partialMessage), message...), false)
}
