// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"encoding/json"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/coherence"
)

// A Layer is the protocol of the ordered regions. Beyond frames and link events, it decides when the
// changes of peers are applied, and may hold clients back. No method waits for anything but locks.
type Layer interface {
	// Hello returns its part of a hello, and CheckHello may refuse that of a peer; see Link.LayerHello.
	Hello() json.RawMessage
	CheckHello(json.RawMessage) error
	// NewStream is called under Roster.mu for each new Member.
	NewStream(*Member) Stream
	// AppendFrames appends what a link's write loop sends before the next changes.
	AppendFrames(l *Link, buf []byte) []byte
	// Defer reports whether it keeps an element of a sync, for Link.ApplySynced. It is called for
	// ordered regions that may answer clients.
	Defer(l *Link, r Region, c cache.Change) bool

	// Advanced is called when the Progress of a member may have changed.
	Advanced()
	// Lacking says why this node has to hold its clients back, or returns "". Supervisor.Review follows a change.
	Lacking() string
	// Reviewed is called under the supervisor's lock after each of its reviews.
	Reviewed(Readiness)
}

// Readiness says whether the ordered regions of this node answer clients.
type Readiness struct {
	Loaded   bool // a region that is created later does not count, as commands wait for its load
	Holding  bool // clients are held back
	Stopping bool
}

// SetLayer is called before Run. confirmTime is how long Progress.Awaited lasts for a member that
// does not confirm its exclusion.
func (m *Mesh) SetLayer(layer Layer, confirmTime time.Duration) {
	m.layer, m.dialer.prompt = layer, isLayer(layer)
	m.supervisor.layer, m.supervisor.confirmTime = layer, confirmTime
}

// Review has the supervisor decide again whether regions may answer clients.
func (s *Supervisor) Review() { s.wake() }

// LayerHello returns what the peer's Layer has sent, or nil if it has none.
func (l *Link) LayerHello() json.RawMessage { return l.peerHello.Layer }

// noLayer is that of an endpoint without ordered regions.
type noLayer struct{}

func (noLayer) Hello() json.RawMessage                  { return nil }
func (noLayer) CheckHello(json.RawMessage) error        { return nil }
func (noLayer) NewStream(*Member) Stream                { return new(directStream) }
func (noLayer) AppendFrames(_ *Link, buf []byte) []byte { return buf }
func (noLayer) Defer(*Link, Region, cache.Change) bool  { return false }
func (noLayer) Advanced()                               {}
func (noLayer) Lacking() string                         { return "" }
func (noLayer) Reviewed(Readiness)                      {}

func isLayer(l Layer) bool { return l != noLayer{} }

func isOrderedRegion(r Region) bool { return r != nil && r.Mode() == coherence.Ordered }

// OrderedRegions returns the names of those that have been created.
func (s *Supervisor) OrderedRegions() []string {
	if names := s.orderedNames.Load(); names != nil {
		return *names
	}
	return nil
}

// readiness is called with supervisor.mu.
func (s *Supervisor) readiness() Readiness {
	names := s.OrderedRegions()
	loading := func(name string) bool { return s.loadOf(name).stage != loaded }
	s.orderLoaded = s.orderLoaded || (len(names) > 0 && !slices.ContainsFunc(names, loading))
	return Readiness{Loaded: s.orderLoaded, Holding: s.holding != "", Stopping: !s.stopping.IsZero()}
}

// Layer returns that of SetLayer, or one that does nothing.
func (m *Mesh) Layer() Layer { return m.layer }
