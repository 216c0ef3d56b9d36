// SPDX-License-Identifier: Apache-2.0

package cached

import "lateral/internal/base/cache"

// A missing peer may be removing keys behind a partition, so no value may be kept for longer than
// StaleMax. But the peer may also be dead, so bypassing memory would turn the cache off for good. While
// a peer is missing, the region is therefore emptied whenever its oldest value may have reached that
// age. Unlike a TTL on each value, that also covers disks, loads in progress, watchers, and values that
// are modified in place.

// peerMissing reports whether any of the region's endpoints has a missing peer; see mesh.OutageTracker.
func (o *outage) peerMissing() bool {
	if o == nil {
		return false
	}
	for _, e := range o.endpoints {
		if e.Missing() {
			return true
		}
	}
	return false
}

// expireIfDue empties the region if a peer is missing and the values have reached their lifetime. It
// does so once more when no peer is missing any longer, because the peer's last removals may never
// arrive. It runs before each read.
func (m *Region) expireIfDue(now int64) {
	o := m.Outage
	if !o.isExpiryDue(now) {
		return
	}
	o.expiry.Lock()
	defer o.expiry.Unlock()
	if now = m.Process.Now(); o.isExpiryDue(now) {
		m.expireLocked(now)
	}
}

func (o *outage) isExpiryDue(now int64) bool {
	at := o.expiresAt.Load()
	if !o.peerMissing() {
		return at != 0
	}
	// A deadline that is too far ahead means that the clock was set back.
	return now >= at || at-now > 2*o.lifetime
}

func (m *Region) expireLocked(now int64) {
	o, next := m.Outage, int64(0)
	if o.peerMissing() {
		next = now + o.lifetime
	}
	m.Gap()
	o.emptiedAt = now
	o.expiresAt.Store(next)
}

// ExpireWhilePeerMissing applies the expiry to a region that is not being read. It runs once a second.
//
// It also postpones the deadline of an empty region, so that the next value is kept for nearly its whole
// lifetime. A load in progress may have read its value at any time since the region was last emptied,
// so the deadline is at most the bound on staleness after that time.
func (m *Region) ExpireWhilePeerMissing() {
	o, now := m.Outage, m.Process.Now()
	if o == nil {
		return
	}
	m.expireIfDue(now)
	if o.expiresAt.Load() == 0 || len(m.Disks) > 0 || o.lifetime == o.maxStaleMillis {
		return
	}
	o.expiry.Lock()
	defer o.expiry.Unlock()
	switch {
	case o.expiresAt.Load() == 0 || m.Region.Len() > 0:
	case now+o.lifetime <= o.emptiedAt+o.maxStaleMillis:
		o.expiresAt.Store(now + o.lifetime)
	default:
		m.expireLocked(now)
	}
}

// GetForPeer answers a peer's get. It reports a miss while a peer is missing, because the asking peer
// would keep the value beyond its lifetime here.
func (m *Region) GetForPeer(now int64, key string) (cache.Element, bool) {
	if m.Outage.peerMissing() {
		return cache.Element{}, false
	}
	return m.Get(now, key)
}
