// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/ccf"
	"lateral/internal/mesh"
	"lateral/internal/mutant"
)

// A region is changed to or from Mode=exact host by host. Meanwhile only the nodes with the old
// mode serve it, so that there is one set of contents and no lock is granted in both modes.
//
// To exact: a node whose group is not in force yet, and that meets peers with another mode, keeps a
// carrier. That is an ordinary replica, so the mesh fills it, counts it for Acks and hands it over
// at a stop. When the last such peer has left, the leader imports its carrier into the group.
//
// From exact: a node with another mode refuses its clients while a peer's group is in force. The
// last member with a copy writes it to a carrier when it stops, and hands that over.
//
// The same rules make a single node with a wrong mode refuse its own clients, and no others.
type modeChange struct {
	inForce atomic.Bool // the group's contents are the region's; it never becomes false again
	carrier atomic.Pointer[Region]
	failure atomic.Pointer[string] // why the last import failed
	leaving atomic.Bool            // the contents were exported

	mu sync.Mutex // held to create or drop the carrier
}

const (
	// changePoll is how often a group that is not in force is checked.
	changePoll = 50 * time.Millisecond
	// importQuiet is how long a carrier must be unchanged before its import. After a crash of the
	// last node with the old mode, the carriers still exchange its last writes.
	importQuiet = 500 * time.Millisecond
	// importRetry is the pause after a failed import.
	importRetry = 5 * time.Second
)

// modeRefusal says why the region must not answer clients because of the modes that members have
// for it, or returns "".
func (b *Region) modeRefusal() string {
	if mutant.Off(mutant.OneModeIsServed) {
		return ""
	}
	if b.exact != nil {
		return b.exact.modeRefusal()
	}
	for _, e := range b.endpoints {
		if names := e.mesh.Holders(b.Name()).InForce; len(names) > 0 {
			return fmt.Sprintf("it has Mode=%s here, but is served with Mode=exact by %s; give all nodes the same mode", b.Mode(), strings.Join(names, ", "))
		}
	}
	return ""
}

func (x *exactRegion) modeRefusal() string {
	c := &x.change
	if c.leaving.Load() {
		return "its contents are being handed over to nodes with Mode=replicate"
	}
	if c.inForce.Load() || x.InUse() {
		return ""
	}
	h, failure := x.e.mesh.Holders(x.name), c.failure.Load()
	switch {
	case len(h.InForce) > 0:
		return ""
	case len(h.Inexact) > 0:
		return "it has Mode=exact here, but is still served with another mode by " + strings.Join(h.Inexact, ", ") + "; give all nodes the same mode"
	case failure != nil:
		return "its contents cannot be moved into the exact region: " + *failure
	case h.Carrying || c.carrier.Load() != nil || x.Importing():
		return "its contents are being moved into the exact region"
	}
	return ""
}

// checkMode closes a region that is open to clients if it must not answer them any more.
func (b *Region) checkMode() {
	if b.modeRefusal() != "" {
		b.starting.Store(true)
	}
}

// tidyCarrier does for the carrier of a region, if it has one, what housekeeping does for others.
func (b *Region) tidyCarrier() {
	if b.exact == nil {
		return
	}
	carrier, now := b.exact.change.carrier.Load(), b.n.now()
	if carrier == nil {
		return
	}
	carrier.Settle()
	if carrier.next.Load() <= now {
		carrier.Shrink(now)
		carrier.next.Store(now + carrier.shrink.Milliseconds())
	}
}

// inForce names the exact regions of the endpoint whose groups are in force.
func (e *endpoint) inForce() (names []string) {
	for _, b := range e.n.regions.all() {
		if b.exact != nil && b.exact.e == e && b.exact.change.inForce.Load() {
			names = append(names, b.Name())
		}
	}
	return names
}

// carriers returns the carriers of the endpoint's exact regions.
func (e *endpoint) carriers(regions []*Region) (list []*Region) {
	for _, b := range regions {
		if b.exact == nil || b.exact.e != e {
			continue
		}
		if carrier := b.exact.change.carrier.Load(); carrier != nil {
			list = append(list, carrier)
		}
	}
	return list
}

// carrierOf returns the carrier of an exact region that a peer has named as one of its replicated
// or invalidated regions. It is nil if the peer's contents do not count.
func (e *endpoint) carrierOf(name string) *Region {
	b := (*e.n.regions.byName.Load())[name]
	if b == nil || b.exact == nil || b.exact.e != e {
		return nil
	}
	return b.exact.carry()
}

// carry returns the carrier, which it creates unless the group is in force.
func (x *exactRegion) carry() *Region {
	c := &x.change
	if carrier := c.carrier.Load(); carrier != nil || c.inForce.Load() {
		return carrier
	}
	settings, _ := x.e.n.ccf.Region(x.name)
	if settings.Witness || x.InUse() || len(x.e.mesh.Holders(x.name).InForce) > 0 || mutant.Off(mutant.ModeChangeCarriesContents) {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.carrier.Load() == nil && !c.inForce.Load() {
		c.carrier.Store(x.newCarrier())
		x.e.mesh.RegionsChanged()
	}
	return c.carrier.Load()
}

// newCarrier has no limits: it must not evict what a node with a larger limit serves. If the
// contents do not fit the exact region, the import says so.
func (x *exactRegion) newCarrier() *Region {
	c, _ := x.e.n.ccf.Region(x.name)
	c.Mode, c.MaxObjects, c.MaxBytes, c.Acks, c.UseShrinker = ccf.ModeReplicate, -1, 0, int(cache.LinkedAcks), false
	carrier, err := x.e.n.makeRegion(c)
	if err != nil { // the name is checked, and there is no disk or server
		x.e.n.log.Error("the contents of a region cannot be kept while its mode is changed", "region", x.name, "error", err)
		return nil
	}
	return carrier
}

// changeModes brings the node's exact regions into force.
func (n *Node) changeModes(ctx context.Context) {
	var all sync.WaitGroup
	for _, b := range n.regions.all() {
		settings, _ := n.ccf.Region(b.Name())
		if b.exact != nil && !settings.Witness {
			all.Go(func() { b.bringIntoForce(ctx) })
		}
	}
	all.Wait()
}

// bringIntoForce returns when the group is in force, which without other modes is when it first
// has a majority, or when ctx ends.
func (b *Region) bringIntoForce(ctx context.Context) {
	x := b.exact
	tick := time.NewTicker(changePoll)
	defer tick.Stop()
	var quiet quietTime
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		h := x.e.mesh.Holders(x.name)
		if len(h.Inexact) > 0 || h.Carrying {
			x.carry()
		}
		b.checkMode()
		st, carrier := x.Group.Status(), x.change.carrier.Load()
		if st.Problem == "" && x.modeRefusal() == "" {
			x.putInForce()
			return
		}
		if carrier == nil {
			continue
		}
		leads := st.Problem == "" && st.Leader == b.n.host+"/"+b.n.service
		if !quiet.over(carrier, leads && x.carriesAll(h, carrier)) {
			continue
		}
		if err := x.importFrom(ctx, carrier); err != nil && ctx.Err() == nil {
			x.change.failure.Store(new(err.Error()))
			b.n.log.Error("the contents of a region cannot be moved into its exact group; they are kept, and clients are refused", "region", x.name, "error", err)
			quiet.since = time.Now().Add(importRetry)
		}
	}
}

// carriesAll reports whether a carrier has the final contents of the other mode.
func (x *exactRegion) carriesAll(h mesh.Holders, carrier *Region) bool {
	return len(h.Inexact) == 0 && x.e.mesh.Unready(carrier) == "" && x.e.mesh.Unlinked(false) == "" && !x.e.n.stopping.Load()
}

// A quietTime measures for how long a carrier has been ready for its import, and unchanged.
type quietTime struct {
	since time.Time
	sum   string
}

func (q *quietTime) over(carrier *Region, ready bool) bool {
	sum := carrier.digest.Root().String()
	if !ready || sum != q.sum {
		q.since, q.sum = time.Now(), sum
	}
	return time.Since(q.since) >= importQuiet
}

// putInForce drops the carrier, and tells the peers.
func (x *exactRegion) putInForce() {
	c := &x.change
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.leaving.Load() {
		return
	}
	c.inForce.Store(true)
	if carrier := c.carrier.Swap(nil); carrier != nil {
		carrier.DropAll(x.e.n.now()) // links keep a pointer to it
		x.e.n.log.Info("region is served with Mode=exact", "region", x.name, "elements", x.Local().Len())
	}
	x.e.mesh.RegionsChanged()
}

// carrierUnready says why a carrier lacks elements. The node must not be ready before it has them,
// or a rolling restart would go on to the next host.
func (x *exactRegion) carrierUnready() string {
	carrier := x.change.carrier.Load()
	if carrier == nil || x.change.leaving.Load() {
		return ""
	}
	return x.e.mesh.Unready(carrier)
}
