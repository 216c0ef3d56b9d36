// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"sync/atomic"

	"lateral/internal/base/cache"
	"lateral/internal/storage/collection"
)

// "Extensions" are two features of collections that old releases cannot store: TTLs on hash fields,
// and consumer groups of streams (package collection). Commands create neither while OutdatedPeer
// reports such a peer. If an old peer joins later, it is sent collections with the extensions
// removed. Its digest then differs from the other members' digests, so every sync round sends those
// keys again.

// extensionVersion is the first protocol version that supports hash field TTLs and consumer groups.
const extensionVersion = 8

// outdatedLinks lets OutdatedPeer return without scanning the members while no old peer has linked
// since the last scan.
type outdatedLinks struct {
	begun atomic.Uint64 // number of links ever adopted with peers older than extensionVersion
	gone  atomic.Uint64 // the value of begun when OutdatedPeer last found no old peer
}

// OutdatedPeer returns the name of a peer that receives changes but is too old to store hash field
// TTLs and consumer groups, or "" if there is none. It also considers peers that lost their link
// without a goodbye and may still be running.
func (m *Mesh) OutdatedPeer() string {
	begun := m.outdated.begun.Load()
	if begun == m.outdated.gone.Load() {
		return ""
	}
	peers := m.memberList.All()
	for _, p := range peers {
		name, linked := p.outdated()
		if name != "" && (linked || m.mayRun(p)) {
			return name
		}
	}
	m.outdated.gone.Store(begun)
	return ""
}

// outdated returns the peer's name if it receives changes, has not left, and is older than
// extensionVersion. Otherwise name is "".
func (p *Member) outdated() (name string, linked bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.left || !p.lastHello.Receive || p.lastHello.Version >= extensionVersion {
		return "", false
	}
	return p.lastHello.Host + "/" + p.lastHello.Service, p.active != nil
}

// withholdExtensions removes hash field TTLs and consumer groups from an encoded collection, for a
// peer that is too old to store them.
func (l *Link) withholdExtensions(v *cache.Value) {
	if v.Form != cache.FormCollection || !collection.HasExtensions(v.Bytes) {
		return
	}
	basic, err := collection.WithoutExtensions(v.Bytes)
	if err != nil {
		return // the peer will reject the malformed value too
	}
	v.Bytes = basic
	l.warnWithheld()
}

// warnWithheld logs, once per link, that the peer is too old to be sent hash field TTLs and
// consumer groups.
func (l *Link) warnWithheld() {
	first := l.withheld.CompareAndSwap(false, true)
	if first {
		l.m.c.Logger.Warn("a peer runs an earlier release, and is not sent hash fields with a TTL or consumer groups; upgrade it",
			"peer", l.Name(), "protocol", l.peerHello.Version)
	}
}

// HidesFromGet reports whether the peer's request for value v must be answered as a miss. There are
// two cases:
//
//   - r is a database that the peer may not access.
//   - r is not replicated, and v has hash field TTLs or consumer groups that the peer is too old to
//     store. The peer would cache the value without them as if it were complete.
func (l *Link) HidesFromGet(r Region, v *cache.Value) bool {
	return l.withholds(r) || (l.peerHello.Version < extensionVersion && !r.Mode().Replicated() && isExtended(v))
}

func isExtended(v *cache.Value) bool {
	c, ok := v.Held.(*collection.Collection)
	return ok && c.Extended()
}
