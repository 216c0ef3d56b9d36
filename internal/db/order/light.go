// SPDX-License-Identifier: Apache-2.0

package order

import (
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/db/order/partial"
	"lateral/internal/db/order/view"
)

// light is the part of a member that keeps only the keys which its clients read. It takes no part in the rules. It adopts
// the views of a primary, relays its clients' commands there, and holds what that grants it (package partial).
type light struct {
	*core
	roster *roster
	views  *views
	reads  *reads

	holder    *partial.Holder // nil unless this host is light
	session   Link            // nil without one
	epoch     view.EpochID    // of that session
	renewedAt time.Time
	changes   atomic.Uint64 // see PrimaryChanges

	announced atomic.Bool // see HearsChanges

	local, relayed atomic.Uint64 // reads
}

// A Grant is the right of a light host to answer reads of one key.
type Grant = partial.Grant

// IsLight reports whether this member keeps only the keys that its clients read.
func (c *core) IsLight() bool { return c.host.Light != nil }

// review takes the place of the rules.
func (l *light) review(then *callbacks) {
	now := l.views.now()
	l.chooseView()
	l.roster.choosePrimary()
	serves := l.roster.mayRelay()
	l.reads.renew(view.Output{}, serves)

	var link Link
	if serves && !l.views.stopping {
		link = l.roster.primary.link
	}
	announced := link != nil && l.roster.primary.state.Announces
	was := l.announced.Swap(announced)
	switch {
	case link == nil:
		l.endSession()
	case link != l.session || l.epoch != l.View().Epoch() || announced != was:
		l.endSession()
		l.session, l.epoch, l.renewedAt = link, l.View().Epoch(), time.Now()
		l.holder.Begin(now, partialLink{link}.Send)
	case time.Since(l.renewedAt) >= l.config.Silence/beatsPerSilence || !l.holder.Leased(now):
		l.renewedAt = time.Now()
		l.holder.Renew(now)
	}
	then.add(l.holder.Tidy)
}

func (l *light) endSession() {
	if l.session != nil {
		l.holder.End()
		l.session = nil
		l.changes.Add(1)
	}
}

// chooseView follows the branch of the present view. It changes to another branch only if the own has no primary.
func (l *light) chooseView() {
	for _, m := range l.roster.members {
		if next := m.received.View; m.link != nil && !m.state.Light && next != nil && l.View() != nil && l.View().Precedes(next) {
			l.adopt(next)
		}
	}
	l.roster.choosePrimary()
	if l.roster.primaryActs() {
		return
	}
	other := l.roster.find(func(m *member) bool {
		theirs := m.received.View
		acts := m.link != nil && m.state.Acting && theirs.Epoch().Process == m.process && theirs.Epoch().First == m.state.Claim
		return acts && (l.View() == nil || !theirs.Precedes(l.View()))
	})
	if other != nil {
		l.adopt(other.received.View)
	}
}

func (l *light) adopt(next *view.View) {
	was := l.View()
	if was == nil {
		l.config.ViewsBegin()
	}
	l.view.Store(next)
	l.views.logView(was, next)
	for _, m := range l.roster.members {
		l.passRole(m)
	}
}

// receive leaves the message to a callback, since storing a key may wait for the collector.
func (l *light) receive(from *member, message string, then *callbacks) {
	link := from.link
	if link != l.session {
		return
	}
	then.add(func() {
		now, _ := l.views.clock.read()
		if err := l.holder.Receive(now, message); err != nil {
			link.Abandon(err)
		}
	})
}

// PrimaryChanges returns a number that grows when a light host loses its primary, or the link with that.
func (l *light) PrimaryChanges() uint64 { return l.changes.Load() }

// Track has a light host call changed for each key that changes from now on, for as long as it runs.
func (l *light) Track(changed partial.Changed) {
	now, _ := l.views.clock.read()
	l.holder.Track(now, changed)
}

// HearsChanges reports whether this host is light, and Track tells it of every change. A primary of 173fc03f tells none.
func (l *light) HearsChanges() bool { return l.announced.Load() }

// FindGrant returns that of a key on a light host, or nil. A read of this host's memory counts if Granted holds afterwards.
func (l *light) FindGrant(region, key string) *Grant { return l.holder.Find(region, key) }

// Granted reports whether all keys have been held since FindGrant, and so are as the cluster has them now.
func (l *light) Granted(grants []*Grant) bool {
	now, step := l.views.clock.read()
	clock := l.config.Now().UnixMilli()
	for _, g := range grants {
		allowed := l.holder.Allows(g, now+max(step, 0), clock)
		if !allowed {
			return false
		}
	}
	return true
}

// Surrender precedes a write of a key by a client of a light host.
func (l *light) Surrender(region, key string) { l.holder.Surrender(region, key) }

// Losing precedes the loss of a key from the memory of a light host. It may run under the lock of a shard.
func (l *light) Losing(region, key string) { l.holder.Release(region, key) }

// CountRead counts a read of a light host's client.
func (l *light) CountRead(local bool) {
	if local {
		l.local.Add(1)
	} else {
		l.relayed.Add(1)
	}
}

// lightStatus returns nil unless this host is light.
func (l *light) lightStatus() *cache.LightStatus {
	if !l.IsLight() {
		return nil
	}
	now, _ := l.views.clock.read()
	return &cache.LightStatus{Leased: l.holder.Leased(now), Keys: l.holder.Len(), LocalReads: l.local.Load(), RelayedReads: l.relayed.Load()}
}

// A partialLink carries the messages of package partial.
type partialLink struct{ link Link }

func (p partialLink) Idle() bool { return p.link.Idle() }

func (p partialLink) Send(message []byte) {
	p.link.Send(append(append(make([]byte, 0, 1+len(message)), partialMessage), message...), false)
}
