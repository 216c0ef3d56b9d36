// SPDX-License-Identifier: Apache-2.0

package order

import (
	"time"

	"lateral/internal/db/order/view"
)

// A member without a view neither reads nor writes. It takes the view of a peer, or founds the first (view/found.go).

// SetLoaded says whether the mesh has looked for other members, and has loaded the regions from those that have
// them in another mode.
func (o *Order) SetLoaded(loaded bool) {
	was := o.loaded.Swap(loaded)
	if was != loaded {
		o.wake()
	}
}

// describeFounder completes the input of a member without a view.
func (o *Order) describeFounder(in *view.Input) {
	in.Position = view.Position{Writes: uint64(o.host.Copy.Keys()), Time: o.host.Newest}
	in.Unshared = o.restored
	in.Loaded = o.loaded.Load() && o.awaited() == "" && o.find(o.mayBringView) == nil
	// While the mode is changed host by host, the view of a peer has what this member wrote in the other mode.
	joins := o.host.Merged && o.find(func(m *member) bool { return m.received.View != nil }) != nil
	in.Founder = !o.host.Witness && o.host.MayFound() && !joins
}

// awaited says why a member without a view may not found one yet, or returns "".
func (o *Order) awaited() string {
	if o.host.Awaits == nil || o.HasViews() {
		return ""
	}
	return o.host.Awaits()
}

// mayBringView reports whether a member's first heartbeat is still due. If its hello has named a view, that also holds
// between two links: when both hosts dial at once, the first link ends before the second begins.
func (o *Order) mayBringView(m *member) bool {
	if m.link != nil {
		return (m.ordered && m.received.Sent == 0) || m.electsWithoutView()
	}
	return m.state.InView && time.Since(m.lostAt) < max(o.host.Patience, o.config.LinkTimeout)
}
