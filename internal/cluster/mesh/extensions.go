// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"sync/atomic"

	"lateral/cache"
	"lateral/internal/storage/collection"
)

// Commands create no extensions (package collection) while Outdated names a peer. One that joins later is
// sent collections without them. Its digest then differs from the others', so each round of syncs sends those keys.

// extensionVersion is the first version that can hold extensions.
const extensionVersion = 8

// outdatedLinks lets Outdated return at once in a mesh of current nodes.
type outdatedLinks struct {
	begun atomic.Uint64 // counts the links with peers before extensionVersion
	gone  atomic.Uint64 // the value of begun at which none of these peers was a member
}

// Outdated names a peer that receives changes and cannot hold extensions, or returns "". It includes those
// that lost their link without a goodbye and may still be running.
func (m *Mesh) Outdated() string {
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

// outdated returns the name of the peer if Outdated is to consider it.
func (p *Member) outdated() (name string, linked bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.left || !p.lastHello.Receive || p.lastHello.Version >= extensionVersion {
		return "", false
	}
	return p.lastHello.Host + "/" + p.lastHello.Service, p.active != nil
}

// withholdExtensions takes them out of an encoded value.
func (l *Link) withholdExtensions(v *cache.Value) {
	if v.Form != cache.FormCollection || !collection.HasExtensions(v.Bytes) {
		return
	}
	basic, err := collection.WithoutExtensions(v.Bytes)
	if err != nil {
		return // the peer refuses it, too
	}
	v.Bytes = basic
	l.warnWithheld()
}

// warnWithheld logs once for each link.
func (l *Link) warnWithheld() {
	first := l.withheld.CompareAndSwap(false, true)
	if first {
		l.m.c.Logger.Warn("a peer runs an earlier release, and is not sent hash fields with a TTL or consumer groups; upgrade it",
			"peer", l.Name(), "protocol", l.peerHello.Version)
	}
}

// HidesFromGet reports whether a get of the peer is answered as a miss. In a region that is not replicated
// it would keep what is left of a value as if that were all.
func (l *Link) HidesFromGet(r Region, v *cache.Value) bool {
	return l.withholds(r) || (l.peerHello.Version < extensionVersion && !r.Mode().Replicated() && isExtended(v))
}

func isExtended(v *cache.Value) bool {
	c, ok := v.Held.(*collection.Collection)
	return ok && c.Extended()
}
