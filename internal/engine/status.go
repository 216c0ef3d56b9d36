// SPDX-License-Identifier: Apache-2.0

package engine

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/converge"
	"lateral/internal/db/backing"
	"lateral/internal/regions/cached"
	"lateral/internal/storage/snapshots"
	"lateral/internal/storage/store"
)

// This file reports on a region to operators, to package history and to backups.

// Status returns the region's part of the node's status, except for the sync statistics and the
// readiness.
func (r *Region) Status() cache.RegionStatus {
	st := r.Counters()
	if (r.Keys.Table.Refuses() && !r.Local.IsLight()) || r.Local.IsTierFull() {
		st.Full = "it has reached its own maxmemory, and nothing can be evicted"
		if r.Exact {
			st.Full = r.whyExactFull()
		}
	}
	if r.Cache == nil {
		return st
	}
	if r.Cache.Outage != nil {
		st.StaleMost, st.StaleNow = r.Cache.Stale()
	}
	if r.Cache.Strict != nil {
		st.Lease = r.Cache.Strict.Left()
	}
	return st
}

// Counters returns the cheap part of Status, omitting what must be computed from all links.
func (r *Region) Counters() cache.RegionStatus {
	if r.Cache == nil {
		return r.databaseCounters()
	}
	st := r.Cache.Region.Status()
	st.Disks = r.Cache.DiskStatus()
	for _, t := range r.Cache.Tiers {
		st.Remotes = append(st.Remotes, t.Status())
	}
	if len(st.Collisions) > 0 {
		st.ModeAt = r.Cache.ModeAt()
	}
	if r.Cache.Outage != nil {
		st.Stats.Bypassed = r.Cache.Outage.Bypassed.Load()
	}
	if r.Cache.Strict != nil {
		st.Strict, st.Stats.Unleased = true, r.Cache.Strict.Unleased.Load()
	}
	return st
}

func (r *Region) databaseCounters() cache.RegionStatus {
	c := r.Settings
	st := r.Keys.Table.Status(r.Name(), store.PolicyName(c.Policy, r.Replicator != nil, c.MaxObjects, c.MaxBytes))
	st.Mode, st.Stats = r.WrittenMode().String(), r.Local.DB.Stats()
	for _, e := range r.Gate.Endpoints {
		st.Auxiliaries = append(st.Auxiliaries, e.Net.Name)
	}
	if b := r.Local.Backed.Load(); b != nil {
		tier := b.Status()
		tier.Name, tier.Stage = b.Name, string(b.Stage)
		st.Auxiliaries, st.Remotes = append(st.Auxiliaries, b.Name), []cache.RemoteStatus{tier}
	}
	return st
}

// DescribeReplica fills in the replica's digest, and whether the replica is known to be incomplete.
func (r *Region) DescribeReplica(st *cache.RegionStatus) {
	if r.Mode().Replicated() {
		st.Digest = r.summary().String()
	}
	for _, e := range r.Gate.Endpoints {
		st.Incomplete = cmp.Or(st.Incomplete, e.Repairer.Incomplete(r.Name()))
	}
}

// Checksum returns the first 64 bits of a hash of the region's contents, or "" if the region is not
// replicated.
func (r *Region) Checksum() string {
	if !r.Mode().Replicated() {
		return ""
	}
	return strconv.FormatUint(r.summary()[0], 36)
}

// summary returns a hash that is equal on replicas with equal contents. Normally this is the root
// of the region's digest. A database has a digest only during a change of
// modes, and otherwise uses a fingerprint of its table.
func (r *Region) summary() converge.Sum {
	if r.Replicator == nil || r.Local.OtherMode.Load() != nil {
		return r.Replica.Digest().Root()
	}
	return converge.Sum{r.Keys.Table.Fingerprint()}
}

// Gone returns how many values have expired and how many have been evicted since startup.
func (r *Region) Gone() (expired, evicted uint64) { return r.Keys.Table.Watchers().Gone() }

// SampleReads starts sampling the keys that are read; see store.Sampler.Start.
func (r *Region) SampleReads() (stop func() (keys []string, weight int)) {
	return r.Keys.Table.Sampler().Start()
}

// SampleWrites starts sampling the keys that are written; see store.Sampler.Start.
func (r *Region) SampleWrites() (stop func() (keys []string, weight int)) {
	return r.Keys.Table.WriteSampler().Start()
}

// Explain fills in what this node, its tiers and every connected peer know about a key.
func (r *Region) Explain(ctx context.Context, key string, out *cache.Explanation) error {
	out.Mode = r.Mode().String()
	var queryable []cached.QueryableTier
	var onDisks []string
	if r.Cache != nil {
		queryable, onDisks = r.Cache.QueryableTiers(), r.Cache.DiskReasons(key)
	} else if b := r.Local.Backed.Load(); b != nil {
		queryable = []cached.QueryableTier{{Name: b.Name, Servers: b.Status().Servers, Read: b.Look}}
	}
	tiers := cached.LookTiers(ctx, r.Process.Now(), key, queryable)
	for _, e := range r.Gate.Endpoints {
		held := e.Inspector.Explain(ctx, r.Name(), key)
		if len(out.Held) > 0 {
			held = held[1:] // the first is this node, which is listed already
		}
		out.Held = append(out.Held, held...)
	}
	if len(out.Held) == 0 {
		out.Held = []cache.Holding{{Member: r.Process.Host + "/" + r.Process.Service, Own: true, Known: r.Replica.Known(r.Process.Now(), key)}}
	}
	out.Remote = <-tiers
	out.Why = slices.Concat(cached.Reasons(out), cached.CapacityReasons(new(r.Counters()), &out.Held[0].Known), onDisks, cached.TierReasons(out.Remote))
	return nil
}

// NewSnapshot waits until the region is loaded, and prepares a snapshot of its keys. caveat
// describes which keys the snapshot may be missing. It may also leave out the keys that do not
// start with prefix.
func (r *Region) NewSnapshot(ctx context.Context, prefix string) (_ snapshots.Snapshot, caveat string, err error) {
	if err := r.AwaitLoaded(ctx); err != nil {
		return nil, "", err
	}
	status := r.Status()
	if status.Incomplete != "" {
		caveat = "may lack keys: " + status.Incomplete
	}
	if r.Cache == nil {
		snapshot, err := r.databaseSnapshot(ctx, prefix)
		return snapshot, caveat, err
	}
	switch {
	case caveat != "":
	case len(r.Cache.Tiers) > 0:
		caveat = "has a remote tier; keys that are only there are left out"
	case r.Mode().Invalidated():
		caveat = "is invalidated; keys that only other nodes hold are left out"
	}
	snapshot := snapshots.OfTable(r.Keys.Table, r.newSpool(), prefix, r.HasTiers())
	snapshot.Disks = r.Cache.SnapshotDisks
	return snapshot, caveat, nil
}

func (r *Region) databaseSnapshot(ctx context.Context, prefix string) (snapshots.Snapshot, error) {
	b := r.Local.Backed.Load()
	if b == nil || b.Stage == backing.Copying {
		snapshot := r.Local.MemorySnapshot(prefix)
		snapshot.Check = r.Local.CheckAllKeysInMemory
		return snapshot, nil
	}
	// Once the keys have been copied to a backing tier, memory is only a cache, so the snapshot is read
	// from the tier. Write even the largest values to the spool file. Each value read from the tier is a
	// new copy, rather than a reference into the cache, and they would not all fit in memory.
	spool := r.newSpool()
	spool.Longest = 2 * cache.MaxValue
	snapshot, err := b.NewSnapshot(ctx, spool, prefix)
	if err != nil {
		return nil, err
	}
	return snapshot, nil
}

func (r *Region) newSpool() *snapshots.Spool {
	return snapshots.NewSpool(r.Process.StateDir, r.Process.Limiter.Limit.Load(), r.Process.Limiter.Budget)
}

// MeanTTL estimates the mean remaining TTL of the elements that have one, from a sample of keys. It
// returns 0 if no sampled key has a TTL.
func (r *Region) MeanTTL() time.Duration {
	const sample = 200
	now := r.Process.Now()
	keys, _ := r.Scan(now, 0, sample) // keys are in hash order, so the first ones are a fair sample
	var millis, expiring int64
	for _, key := range keys {
		e, found := r.Peek(now, key)
		if at, expires := e.Ends(); found && expires {
			millis += max(at-1-now, 0) // Ends returns the first ms in which the element is expired
			expiring++
		}
	}
	return time.Duration(millis/max(expiring, 1)) * time.Millisecond
}
