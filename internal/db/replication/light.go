// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/db/replication/partial"
	"lateral/internal/db/replication/view"
)

// Light is the part of a member that keeps only the keys which its clients read. It takes no part in the rules. It adopts
// the views of a primary, relays its clients' commands there, and holds what that grants it (package partial).
type Light struct {
	core       *core
	memberList *MemberList
	session    *lightSession
	reads      *Reads
	views      *Views
	calls      *Calls

	epoch     view.EpochID // of the session
	renewedAt time.Time

	announced atomic.Bool // see HearsChanges

	local, relayed atomic.Uint64 // reads
}

// A Grant is the right of a light host to answer reads of one key.
type Grant = partial.Grant

// IsLight reports whether this member keeps only the keys that its clients read.
func (c *core) IsLight() bool { return c.host.Light != nil }

// reconcile takes the place of the rules.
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
		l.session.end()
		l.session.link, l.epoch, l.renewedAt = link, l.core.View().Epoch(), time.Now()
		l.session.holder.Begin(now, partialLink{link}.Send)
	case time.Since(l.renewedAt) >= l.core.config.Silence/beatsPerSilence || !l.session.holder.Leased(now):
		l.renewedAt = time.Now()
		l.session.holder.Renew(now)
	}
	then.add(l.session.holder.Tidy)
}

// A lightSession is the time in which a light host holds keys from one primary, over one link.
type lightSession struct {
	holder  *partial.Holder // nil unless this host is light
	link    Link            // nil between two sessions
	changes atomic.Uint64   // see PrimaryChanges
}

func (s *lightSession) end() {
	if s.link != nil {
		s.holder.End()
		s.link = nil
		s.changes.Add(1)
	}
}

// chooseView follows the branch of the present view. It changes to another branch only if the own has no primary.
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
		return acts && (l.core.View() == nil || !theirs.Precedes(l.core.View()))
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

// receive leaves the message to a callback, since storing a key may wait for the collector.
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

// PrimaryChanges returns a number that grows when a light host loses its primary, or the link with that.
func (l *Light) PrimaryChanges() uint64 { return l.session.changes.Load() }

// Track has a light host call changed for each key that changes from now on, for as long as it runs.
func (l *Light) Track(changed partial.Changed) {
	now, _ := l.core.clock.read()
	l.session.holder.Track(now, changed)
}

// HearsChanges reports whether this host is light, and Track tells it of every change. A primary of 173fc03f tells none.
func (l *Light) HearsChanges() bool { return l.announced.Load() }

// FindGrant returns that of a key on a light host, or nil. A read of this host's memory counts if Granted holds afterwards.
func (l *Light) FindGrant(region, key string) *Grant { return l.session.holder.Find(region, key) }

// Granted reports whether all keys have been held since FindGrant, and so are as the cluster has them now.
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

// Surrender precedes a write of a key by a client of a light host.
func (l *Light) Surrender(region, key string) { l.session.holder.Surrender(region, key) }

// Losing precedes the loss of a key from the memory of a light host. It may run under the lock of a shard.
func (l *Light) Losing(region, key string) { l.session.holder.Release(region, key) }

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
