// SPDX-License-Identifier: Apache-2.0

package engine

import (
	"cmp"
	"context"
	"errors"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/fields"
	"lateral/internal/base/sleep"
	"lateral/internal/cluster/converge"
	"lateral/internal/cluster/mesh"
	"lateral/internal/cluster/mesh/survey"
	"lateral/internal/regions/cached"
	"lateral/internal/regions/fetch"
	"lateral/internal/regions/lease"
	"lateral/internal/regions/merge"
	"lateral/internal/regions/repair"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// A Replica is a region as the mesh, Java nodes and remote tiers see it. They apply their changes to
// this node's memory directly, without waiting for the region to be loaded.
//
// Java nodes and remote tiers never see a database. The mesh changes one only during a change of modes;
// see loan.go.
type Replica struct {
	*Region

	// OnOutdatedFiles implements SetFilesAside. It is set if the region persists.
	OnOutdatedFiles func(end time.Time)
	Loan            Loan
}

// The mesh's protocols look for these methods with type assertions, and silently skip a region that
// lacks one. This declaration turns a missing method into a compile error.
var _ interface {
	mesh.SessionRegion
	mesh.Lender
	repair.PersistentRegion
	survey.KeyInspector
	lease.Holder
	lease.Elector
	fetch.Toucher
	fetch.Common
	fetch.UseMerger
	Forgot() uint64
	Unseen() uint64
	Covering(key, tags string, s cache.Stamp) []cache.Element
} = (*Replica)(nil)

// merging returns the cache region that merges versions. For a database, it begins or extends a loan.
func (r *Replica) merging() *cached.Region {
	if r.Cache != nil {
		return r.Cache
	}
	return r.Loan.borrower(r.Local)
}

// Layer returns the region's merge layer, or nil. It does not begin a loan, so it suits the methods that
// are called for every region.
func (r *Replica) Layer() *merge.Layer {
	if c := cmp.Or(r.Cache, r.Loan.current.Load()); c != nil {
		return c.Region.Merge()
	}
	return nil
}

// Apply runs a command against this node's memory.
func (r *Replica) Apply(now int64, c cache.Command) (cache.Reply, error) {
	if r.Replicator != nil {
		r.Replicator.NoteOwnValue()
	}
	return r.merging().Region.ApplyOwned(now, &c)
}

// ApplyForJava runs a command of a Java node. Its queries cover memory and disk, as in JCS (localGet,
// and getMatching and getKeySet of LateralTCPListener).
func (r *Replica) ApplyForJava(now int64, c cache.Command) (cache.Reply, error) {
	return r.applyToCache(now, &c)
}

// Get answers a get from a Lateral or Java peer.
func (r *Replica) Get(now int64, key string) (cache.Element, bool) {
	return r.merging().GetForPeer(now, key)
}

// SessionAcks implements mesh.SessionRegion.
func (r *Replica) SessionAcks() cache.Acks {
	if r.Cache == nil || (!r.Cache.Session && !r.Cache.AwaitsInvalidations) {
		return cache.NoAcks
	}
	return r.Cache.Acks
}

// AckTimeout implements mesh.SessionRegion.
func (r *Replica) AckTimeout() time.Duration { return r.Settings.AckTimeout }

// CanLend implements mesh.Lender. With a backing tier, memory has only some of the keys, and so it has on a light host.
// A witness has none.
func (r *Replica) CanLend() bool {
	return r.Local.Backing() == nil && !r.Local.IsLight() && !r.Local.Net.Config.Witness
}

// Digest implements mesh.Region.
func (r *Replica) Digest() *converge.Digest {
	if !r.Mode().Replicated() {
		return nil
	}
	c := r.merging()
	c.Region.Merge().EnsureDigest()
	return c.Digest
}

// Empty implements mesh.Region.
func (r *Replica) Empty() bool {
	if r.Cache != nil {
		return r.Cache.Digest.Root().IsZero()
	}
	return r.Size() == 0 && len(r.Layer().Ranges()) == 0
}

// Gap implements mesh.Region. A database receives its removals through the primary's log.
func (r *Replica) Gap() int {
	if r.Cache == nil {
		return 0
	}
	return r.Cache.Gap()
}

// Known returns diagnostic information about a key on this node.
func (r *Replica) Known(now int64, key string) cache.Known {
	if r.Cache != nil || r.Local.OtherMode.Load() != nil {
		return r.merging().Known(now, key)
	}
	k := cache.Known{State: cache.KnownAbsent, Mode: r.Mode().String(), Stable: r.Local.Stable(), Clock: now, Room: !r.Keys.Table.WouldEvict(0)}
	switch rec, found := r.Keys.Table.Lookup(key); {
	case !found:
	case rec.Shared != r.Keys.Shared:
		k.Hidden = rec.Stamp
	default:
		store.Describe(&k, now, &rec.Element)
	}
	return k
}

var _ survey.TransactionalRegion = (*Replica)(nil)

var errTransactionRuns = errors.New("a script or transaction is still changing keys")

// KnownCommitted implements survey.TransactionalRegion. It polls instead of taking the command lock,
// which an endless script never releases.
func (r *Replica) KnownCommitted(ctx context.Context, now func() time.Time, key string) (cache.Known, error) {
	if r.Local == nil { // the transactions of a cache region buffer their writes
		return r.Known(now().UnixMilli(), key), nil
	}
	for {
		mark := r.Local.Tx.Mark()
		known := r.Known(now().UnixMilli(), key)
		if !r.Local.Tx.Touched(mark, key) {
			return known, nil
		}
		if sleep.For(ctx, time.Millisecond); ctx.Err() != nil {
			return cache.Known{}, errTransactionRuns
		}
	}
}

// Hold and Release implement lease.Holder, for strict regions.

func (r *Replica) Hold(now int64, key string) {
	if r.Cache != nil {
		r.Cache.Region.Hold(now, key)
	}
}

func (r *Replica) Release(now int64, key string) {
	if r.Cache != nil {
		r.Cache.Region.Release(now, key)
	}
}

// Touched implements fetch.Toucher.
func (r *Replica) Touched(now int64, key string, at int64) bool {
	if r.Cache != nil {
		return r.Cache.Region.Touched(now, key, at)
	}
	return r.Local.DB.Touched(now, key, at)
}

// AddOrdered adds the writes of the replication log to the given version vector, and reports
// whether this host has all of those writes.
func (r *Replica) AddOrdered(coverage *converge.Coverage) (whole bool) {
	return r.Replicator != nil && r.Replicator.HasView() && r.Local.Set.Coverage.AddTo(coverage)
}

// Lookup returns the stored element of a key, in any state.
func (r *Replica) Lookup(key string) (e cache.Element, shared bool) {
	return r.merging().Region.Lookup(key)
}

func (r *Replica) Size() int                      { return r.Keys.Table.Size() }
func (r *Replica) Expire(now int64, key string)   { r.Keys.Table.Expire(now, key) }
func (r *Replica) Vote(b lease.Ballot) lease.Vote { return r.merging().Vote(b) }
func (r *Replica) Unvote(b lease.Ballot)          { r.merging().Unvote(b) }
func (r *Replica) MergeUse(now int64, key string, frequency uint8) {
	r.Keys.Table.MergeUse(now, key, frequency)
}

// These methods implement repair.PersistentRegion.

func (r *Replica) CanFullSync() bool           { return r.Persists() && len(r.Gate.Endpoints) == 1 }
func (r *Replica) SetFilesAside(end time.Time) { r.OnOutdatedFiles(end) }
func (r *Replica) CompactFiles()               { r.Files.Compact() }

func (r *Replica) Deny(now int64, e *cache.Element, had func(cache.Stamp) bool, known int64) (denial cache.Change, denied bool) {
	return r.merging().Region.Deny(now, e, had, known)
}

func (r *Replica) DropChanges(gone func(cache.Stamp) bool) int {
	return r.merging().Region.DropChanges(gone)
}

func (r *Replica) Evicted() uint64 {
	if r.Cache == nil {
		return max(r.Local.DB.EvictedAlone(), r.Layer().Evicted())
	}
	return r.Layer().Evicted()
}

// These methods give the mesh access to the region's merge layer, which resolves conflicts between
// replicas.

func (r *Replica) Each(yield func(cache.Element) bool) { r.merging().Region.Merge().Each(yield) }

func (r *Replica) Shared(key string) (cache.Element, bool) {
	return r.merging().Region.Merge().Shared(key)
}

func (r *Replica) Common(now int64, key string) (cache.Element, bool) {
	return r.merging().Region.Merge().Common(now, key)
}

func (r *Replica) Covering(key, tags string, s cache.Stamp) []cache.Element {
	return r.Layer().Covering(key, tags, s)
}

func (r *Replica) Unseen() uint64 { return r.Layer().Unseen() }

func (r *Replica) Forgot() uint64 {
	if !r.Mode().Replicated() {
		return 0
	}
	return max(r.Layer().Forgot(), r.Keys.Table.Forgot().Load())
}

// Linking must be called before a new link is used; see cached.Region.Linking. Once its host has a view,
// only the primary's log may drop the keys of a database.
func (r *Replica) Linking(f mesh.Forgotten, meeting mesh.LinkHistory) {
	if r.Cache != nil {
		r.Cache.Linking(f, meeting)
	} else if !r.Replicator.HasView() {
		r.Keys.Table.Forgot().Raise(f.Removed)
	}
}

// TakeAfter removes and returns the elements whose stamps are later than cutoff, for Restamp.
func (r *Replica) TakeAfter(cutoff uint64) []cache.Element {
	return r.merging().Region.TakeAfter(cutoff)
}

// Restamp stores elements again that were taken out of the region because their stamps were in the
// future. Each element gets the next stamp after *at, and *at is advanced to the last stamp used.
func (r *Replica) Restamp(els []cache.Element, now int64, at *cache.Stamp) {
	if r.Mode().Invalidated() {
		// an invalidated region only caches, so the application can load the values again
		return
	}
	for _, e := range els {
		at.Time++
		// Hash fields, collection members and attributes carry their own stamps, which must be
		// replaced too.
		if e.Value.Form == cache.FormHash {
			if h, err := fields.Decode(e.Value.Bytes, e.Stamp); err == nil {
				h.Renew()
				e.Value = h.Value()
			}
		}
		if c, ok := e.Value.Held.(*collection.Collection); ok {
			e.Value = c.Copy().Commit(collection.Empty(c.Kind()), *at, 0).Collect().Value()
		}
		if e.Attr != nil && (e.Attr.LifeFrom != 0 || !e.Attr.Written.IsZero()) {
			a := *e.Attr
			a.LifeFrom, a.Written = 0, cache.Stamp{}
			e.Attr = &a
		}
		r.Apply(now, cache.Command{Op: cache.Merge, Origin: cache.FromDisk, Key: e.Key, Value: e.Value, Attr: e.Attr, Stamp: *at, Accessed: min(e.Accessed, now), State: e.State})
	}
	if len(els) > 0 && r.Persists() {
		r.Files.Compact() // the log files contain range tombstones with future stamps
	}
	if len(els) > 0 {
		r.merging().WipeDisks() // the disk tiers would keep the future stamps
	}
}
