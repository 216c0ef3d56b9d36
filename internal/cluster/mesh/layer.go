// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"encoding/json"
	"slices"

	"lateral/internal/base/coherence"
)

// A Layer is the protocol of the ordered regions, as far as that needs more than frames and link events. No method but
// BeforeRead waits for anything but locks.
type Layer interface {
	// Hello returns its part of a hello, and CheckHello may refuse that of a peer; see Link.LayerHello.
	Hello() json.RawMessage
	// A peer that is too old keeps its link, but takes no part in ordered regions.
	CheckHello(json.RawMessage) (tooOld bool, err error)
	// AppendFrames appends what a link's write loop sends before the next changes. Outbox.Flush calls it too, but
	// never at the same time.
	AppendFrames(l *Link, buf []byte) []byte
	// BeforeRead is called by a link's read loop when it has handled all whole frames that it has read. more says that
	// another has begun. The layer may work for any length of time, provided that it calls resume soon, in a new
	// goroutine, and then reports relieved. That goroutine is the read loop from then on.
	BeforeRead(l *Link, more bool, resume func()) (relieved bool)
	// Reconciled says whether the ordered regions are loaded. It is called under the supervisor's lock after each of
	// its reviews.
	Reconciled(loaded bool)
}

// SetLayer is called before Run.
func (m *Mesh) SetLayer(layer Layer) {
	m.layer, m.dialer.redialFast, m.supervisor.layer = layer, isLayer(layer), layer
}

// Reconcile has the supervisor decide again whether regions may answer clients.
func (s *Supervisor) Reconcile() { s.wake() }

// LayerHello returns what the peer's Layer has sent, or nil if it has none.
func (l *Link) LayerHello() json.RawMessage { return l.peerHello.Layer }

// noLayer is that of an endpoint without ordered regions.
type noLayer struct{}

func (noLayer) Hello() json.RawMessage                   { return nil }
func (noLayer) CheckHello(json.RawMessage) (bool, error) { return false, nil }
func (noLayer) AppendFrames(_ *Link, buf []byte) []byte  { return buf }
func (noLayer) BeforeRead(*Link, bool, func()) bool      { return false }
func (noLayer) Reconciled(bool)                          {}

func isLayer(l Layer) bool { return l != noLayer{} }

func isOrderedRegion(r Region) bool { return r != nil && r.Mode() == coherence.Ordered }

// OrderedRegions returns the names of those that have been created.
func (s *Supervisor) OrderedRegions() []string {
	if names := s.orderedNames.Load(); names != nil {
		return *names
	}
	return nil
}

// IsOrdered reports whether a region is among them.
func (s *Supervisor) IsOrdered(region string) bool {
	return slices.Contains(s.OrderedRegions(), region)
}

// reconcileOrdered reports whether the ordered regions have been loaded. One that is created later does not count, as
// commands wait for its load. It is called with supervisor.mu.
func (s *Supervisor) reconcileOrdered() (isLoaded bool) {
	names := s.OrderedRegions()
	loading := func(name string) bool { return s.loadOf(name).stage != loaded }
	s.databasesLoaded = s.databasesLoaded || (len(names) > 0 && !slices.ContainsFunc(names, loading))
	return s.databasesLoaded
}
