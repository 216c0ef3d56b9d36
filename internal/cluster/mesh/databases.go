// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"encoding/json"
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
)

// A Layer gives the replication protocol of databases the hooks that it needs beyond frames and
// link events. Except for BeforeRead, its methods may block only on locks.
type Layer interface {
	// Hello returns the layer's part of this node's hello. Peers read it with Link.LayerHello.
	Hello() json.RawMessage
	// CheckHello validates the layer's part of a peer's hello. An error refuses the link.
	CheckHello(json.RawMessage) error
	// AppendFrames appends the frames to send before the next changes. The link's write loop and
	// Outbox.Flush both call it, but never concurrently.
	AppendFrames(l *Link, buf []byte) []byte
	// BeforeRead is called by a link's read loop after it has handled all complete frames in its
	// buffer. more is true if part of another frame has arrived.
	//
	// The layer may do work on the read loop's goroutine. If that work takes long, the layer must
	// call resume in a new goroutine, which takes over the read loop. BeforeRead must then return
	// true, so that the old goroutine stops reading.
	BeforeRead(l *Link, more bool, resume func()) (relieved bool)
}

// SetLayer installs the layer. It must be called before Run. The layer must keep Mesh.Pauses informed.
func (m *Mesh) SetLayer(layer Layer) {
	m.layer, m.dialer.redialFast = layer, isLayer(layer)
}

// LayerHello returns what the peer's Layer has sent, or nil if it has none.
func (l *Link) LayerHello() json.RawMessage { return l.peerHello.Layer }

// noLayer is the Layer of an endpoint without databases.
type noLayer struct{}

func (noLayer) Hello() json.RawMessage                  { return nil }
func (noLayer) CheckHello(json.RawMessage) error        { return nil }
func (noLayer) AppendFrames(_ *Link, buf []byte) []byte { return buf }
func (noLayer) BeforeRead(*Link, bool, func()) bool     { return false }

func isLayer(l Layer) bool { return l != noLayer{} }

func isOrderedRegion(r Region) bool { return r != nil && r.Mode() == coherence.Ordered }

// Databases are replicated by the log of package replication, and the mesh never carries their writes.
// While a region's mode is being changed host by host, its database refuses commands, and the mesh keeps
// the contents equal to those of the peers that have Mode=replicate.
//
// Until the node has a view, the mesh also looks for such peers before it considers a database
// loaded. Once there is a view, the mesh releases the databases, which from then on serve clients
// without waiting for the mesh.

// ReleaseOrdered permanently releases all present and future databases, so that the mesh no longer
// decides when they serve clients. It takes no lock.
func (m *Mesh) ReleaseOrdered() {
	m.catalog.released.Store(true)
	m.On.Released.emit()
}

// UnorderedRegions returns the regions that some member has in a mode other than ordered, each with the name
// of such a member. A member without a link counts too, because it may still be serving the region.
// Events.SharesChanged fires after the result changes.
func (m *Mesh) UnorderedRegions() map[string]string {
	members := map[string]string{}
	for _, p := range m.memberList.All() {
		name := p.Name()
		p.mu.Lock()
		for region, mode := range p.shares {
			if mode != coherence.Ordered && p.mayChangeModeLocked() && !p.left {
				members[region] = max(members[region], name)
			}
		}
		p.mu.Unlock()
	}
	return members
}

// IsOrderedElsewhere reports whether some member has a region as a database.
func (m *Mesh) IsOrderedElsewhere(region string) bool {
	return slices.ContainsFunc(m.memberList.All(), func(p *Member) bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.shares[region] == coherence.Ordered && p.mayChangeModeLocked()
	})
}

// mayChangeModeLocked reports whether the member can take over the contents of a database.
func (p *Member) mayChangeModeLocked() bool { return p.lastHello.Receive && p.Role() >= cache.FullPeer }

// A Lender is a database that may be unable to pass its contents to the nodes that have another mode.
type Lender interface{ CanLend() bool }

// Merges reports whether this node applies the member's changes and elements to region r. For a database
// that requires a change of modes, during which the database does not serve.
func (p *Member) Merges(r Region) bool {
	if !isOrderedRegion(r) {
		return true
	}
	if lender, ok := r.(Lender); ok && !lender.CanLend() {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mayChangeModeLocked() && p.shares[r.Name()] == coherence.Replicate
}

// Replicates reports whether the member has a replica of the region that the mesh, rather than the
// replicator, keeps in sync with this node.
func (p *Member) Replicates(region string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.replicatesLocked(region)
}

func (p *Member) replicatesLocked(region string) bool {
	mode := p.shares[region]
	if mode == coherence.Ordered || p.Role() < cache.FullPeer {
		return mode.Replicated() && !p.m.catalog.IsOrdered(region)
	}
	return mode.Replicated()
}
