// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"sync/atomic"

	"lateral/cache"
	"lateral/internal/storage/collection"
)

// Extensions are hash field TTLs and consumer groups (package collection). Commands create no
// extensions while Outdated reports a peer that cannot store them. If such a peer joins later, it
// is sent collections with the extensions removed. Its digest then differs from the other members'
// digests, so every sync round sends those keys again.

// extensionVersion is the first version that can hold extensions.
const extensionVersion = 8

// outdatedLinks lets Outdated return immediately when no peer runs an old release.
type outdatedLinks struct {
	begun atomic.Uint64 // number of links ever adopted with peers older than extensionVersion
	gone  atomic.Uint64 // the value of begun when Outdated last found no such peer
}

// OutdatedPeer returns the name of a peer that receives changes but cannot store extensions, or "" if
// there is none. It also considers peers that lost their link without a goodbye and may still be
// running.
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

// withholdExtensions removes the extensions from an encoded collection value.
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

// warnWithheld logs, once per link, that extensions are being withheld from the peer.
func (l *Link) warnWithheld() {
	first := l.withheld.CompareAndSwap(false, true)
	if first {
		l.m.c.Logger.Warn("a peer runs an earlier release, and is not sent hash fields with a TTL or consumer groups; upgrade it",
			"peer", l.Name(), "protocol", l.peerHello.Version)
	}
}

// HidesFromGet reports whether the peer's get of value v must be answered as a miss. This is the
// case for a database that is withheld from the peer. It is also the case for a value with
// extensions in a non-replicated region, where an old peer would cache the stripped value as if it
// were complete.
func (l *Link) HidesFromGet(r Region, v *cache.Value) bool {
	return l.withholds(r) || (l.peerHello.Version < extensionVersion && !r.Mode().Replicated() && isExtended(v))
}

func isExtended(v *cache.Value) bool {
	c, ok := v.Held.(*collection.Collection)
	return ok && c.Extended()
}
