// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"encoding/json"
	"slices"

	"lateral/internal/base/coherence"
)

// A Layer gives the replication protocol of databases the hooks that it needs beyond frames and
// link events. Except for BeforeRead, its methods may block only on locks.
type Layer interface {
	// Hello returns the layer's part of this node's hello. Peers read it with Link.LayerHello.
	Hello() json.RawMessage
	// CheckHello validates the layer's part of a peer's hello. An error refuses the link. It is
	// ErrTooOld if the peer's release cannot replicate with this one.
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
	// Reconciled tells the layer whether the databases are loaded. It is called under the
	// supervisor's lock in each reconcile pass.
	Reconciled(loaded bool)
}

// SetLayer installs the layer. It must be called before Run.
func (m *Mesh) SetLayer(layer Layer) {
	m.layer, m.dialer.redialFast, m.supervisor.layer = layer, isLayer(layer), layer
}

// Reconcile wakes the supervisor, so that it decides again whether regions may serve clients.
func (s *Supervisor) Reconcile() { s.wake() }

// LayerHello returns what the peer's Layer has sent, or nil if it has none.
func (l *Link) LayerHello() json.RawMessage { return l.peerHello.Layer }

// noLayer is the Layer of an endpoint without databases.
type noLayer struct{}

func (noLayer) Hello() json.RawMessage                  { return nil }
func (noLayer) CheckHello(json.RawMessage) error        { return nil }
func (noLayer) AppendFrames(_ *Link, buf []byte) []byte { return buf }
func (noLayer) BeforeRead(*Link, bool, func()) bool     { return false }
func (noLayer) Reconciled(bool)                         {}

func isLayer(l Layer) bool { return l != noLayer{} }

func isOrderedRegion(r Region) bool { return r != nil && r.Mode() == coherence.Ordered }

// OrderedRegions returns the names of the databases that have been created on this endpoint.
func (s *Supervisor) OrderedRegions() []string {
	if names := s.orderedNames.Load(); names != nil {
		return *names
	}
	return nil
}

// IsOrdered reports whether the named region is a database on this endpoint.
func (s *Supervisor) IsOrdered(region string) bool {
	_, found := s.orderedSet.Load(region)
	return found
}

// reconcileOrdered reports whether the databases have been loaded. A database created later does
// not reset the result, because commands wait for that database's own load. The caller holds
// Supervisor.mu.
func (s *Supervisor) reconcileOrdered() (isLoaded bool) {
	names := s.OrderedRegions()
	loading := func(name string) bool { return s.loadOf(name).stage != loaded }
	s.databasesLoaded = s.databasesLoaded || (len(names) > 0 && !slices.ContainsFunc(names, loading))
	return s.databasesLoaded
}
