// SPDX-License-Identifier: Apache-2.0

package node

import (
	"fmt"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/coherence"
	"lateral/internal/converge"
	"lateral/internal/mesh"
	"lateral/internal/region"
)

// A Region is a region of the node with its endpoints, disks and remote tiers, and
// with the rules for when its memory may be looked at.
type Region struct {
	*region.Region
	n         *Node
	endpoints []*endpoint      // that it is bound to
	digest    *converge.Digest // nil unless values are replicated
	attr      *cache.Attributes
	disks     []*regionDisk
	tiers     []*regionTier
	useRemote bool   // puts may go to the remote tiers
	observed  string // the endpoint with ListenOnly whose cluster writes here, "" if none
	session   bool   // replicated, with Acks

	acks       cache.Acks // NoAcks, AllAcks or a number
	ackTimeout time.Duration

	exact   *exactRegion // nil in other modes
	strict  *strict      // nil without Strict
	outage  *outage      // nil where a link that is down makes no difference
	flights flights
	votes   votes
	absence atomic.Pointer[absence] // the last, if it may matter still

	gates    []*mesh.Gate // one for each endpoint, if values are replicated
	starting atomic.Bool  // see whyStarting

	shrink   time.Duration // between two passes of the shrinker
	next     atomic.Int64  // ms, of the next pass
	leftover atomic.Bool   // sessions that no peer took, see Node.drain
	kept     atomic.Bool   // all of memory is on disk, for the next start
	fronted  atomic.Bool   // a listener serves it, and logs evictions by itself

	// Of the housekeeper alone:
	warned   bool      // watchers know that memory is bypassed, see warn
	full     bool      // that it evicts has been logged
	compared time.Time // see compare
	again    bool      // likewise
}

// Mode returns how the region is kept coherent: local, invalidate, replicate.
func (b *Region) Mode() coherence.Mode {
	if b.exact != nil {
		return coherence.Exact
	}
	return b.Region.Mode()
}

// writes reports whether an operation changes a region.
func writes(op cache.Op) bool {
	return op != cache.Get && op != cache.Touch && op != cache.Keys && op != cache.GetMatching
}

// removes reports whether an operation of the application promises that what
// was there is served no more.
func removes(op cache.Op) bool {
	return op == cache.Remove || op == cache.RemoveAll || op == cache.RemoveGroup || op == cache.RemoveTag || op == cache.Update
}

// refuses returns the error of a write to a region that is only observed, and of one
// that comes while the sessions are handed over: another node is to take it.
func (b *Region) refuses(c *cache.Command) error {
	switch {
	case !writes(c.Op):
		return nil
	case b.observed != "":
		return fmt.Errorf("%w: %s in region %s: endpoint %s listens to its cluster (ListenOnly) and must not change it; write on one of that cluster's own nodes",
			cache.ErrObserved, c.Op, b.Name(), b.observed)
	case b.session && c.Origin == cache.Application && b.n.stopping.Load():
		return fmt.Errorf("%w: %s in region %s", cache.ErrStopping, c.Op, b.Name())
	}
	return nil
}

// SessionAcks is that of mesh.SessionRegion.
func (b *Region) SessionAcks() cache.Acks {
	if !b.session {
		return cache.NoAcks
	}
	return b.acks
}

// AckTimeout is that of mesh.SessionRegion.
func (b *Region) AckTimeout() time.Duration { return b.ackTimeout }

// Digest returns that of all elements, nil unless values are replicated.
func (b *Region) Digest() *converge.Digest { return b.digest }

// Attributes returns those of elements that are put without their own.
func (b *Region) Attributes() *cache.Attributes { return b.attr }

// Gap drops everything, because removals may have been missed.
func (b *Region) Gap() int { return b.DropAll(b.n.now()) }

// Strict reports whether memory is served under leases only.
func (b *Region) Strict() bool { return b.strict != nil }

// Fronted notes that a listener serves the region, which logs evictions by itself.
func (b *Region) Fronted() { b.fronted.Store(true) }

// Direct reports whether callers may use the region's memory without this type's checks, apart
// from Writable.
func (b *Region) Direct() bool { return b.strict == nil && b.outage == nil && b.exact == nil }

// Writable reports whether Do would accept a write of the application.
func (b *Region) Writable() bool {
	return !b.n.closed.Load() && b.observed == "" && !(b.session && b.n.stopping.Load())
}

// A Handle, embedded in lateral.Store, gives this module access to the region without adding to
// the public API.
type Handle struct{ b *Region }

func (h Handle) region() *Region { return h.b }

// Handle returns the region's handle.
func (b *Region) Handle() Handle { return Handle{b} }

// OfStore returns the region of a lateral.Store.
func OfStore(s interface{ region() *Region }) *Region { return s.region() }
