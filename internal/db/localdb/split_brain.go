// SPDX-License-Identifier: Apache-2.0

package localdb

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/zeebo/xxh3"

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/base/sleep"
	"lateral/internal/base/textfmt"
	"lateral/internal/db/replication"
	"lateral/internal/db/replication/splitbrain"
	"lateral/internal/storage/snapshots"
)

// splitBrains holds this host's state for recovering from a split brain; see package splitbrain.
type splitBrains struct {
	Records    splitbrain.Records
	Incomplete atomic.Bool // the replica lost keys at startup, and has had no full sync since
	// pending describes this host's discarded writes, from SetAside until settleSplitBrain has
	// finished.
	pending atomic.Pointer[discardedHistory]
}

// A discardedHistory describes the writes that this host made during a split brain and that are
// being discarded. If revoke is true, its deletions are repeated in the surviving history.
type discardedHistory struct {
	*splitbrain.Loss
	record splitbrain.Record
	revoke bool
}

// OpenSplitBrains loads the records of earlier split brains from the data directory, if there is
// one.
func (c *Set) OpenSplitBrains(report func(cache.Partition)) {
	path := ""
	if c.Process.DataLock != nil {
		path = filepath.Join(c.Process.DataDir(), "partitions.json")
	}
	if err := c.SplitBrains.Records.Open(c.Process.FS, path, report); err != nil {
		c.Process.Log.Warn("cannot read the record of earlier partitions", "file", path, "error", err)
	}
}

// splitBrainSnapshots takes a snapshot of every database as of now. The caller must call release,
// even after an error.
func (c *Set) splitBrainSnapshots(now int64) (regions []splitbrain.Region, release func(), err error) {
	var snapshots []snapshots.Snapshot
	for _, m := range c.Owner.Databases() {
		snapshot := m.RegionAdapter.OwnSnapshot()
		snapshot.Take()
		snapshots, err = append(snapshots, snapshot), errors.Join(err, snapshot.Detach())
		regions = append(regions, splitbrain.Region{Name: m.Keys.Name, Database: c.DatabaseOf(m.Keys.Name), Partial: m.HasRemotes || m.Backing() != nil,
			Each: func(yield func(*cache.Element) bool) error { return snapshot.Each(now, yield) }})
	}
	return regions, func() {
		for _, snapshot := range snapshots {
			snapshot.Close()
		}
	}, err
}

// DatabaseOf returns the number of the Redis database that is mapped to a region, or
// splitbrain.NoDatabase.
func (c *Set) DatabaseOf(region string) int {
	database := splitbrain.NoDatabase
	number, numbered := strings.CutPrefix(region, ccf.DatabasePrefix)
	if index, err := strconv.ParseUint(number, 10, 16); numbered && err == nil {
		database = int(index)
	}
	for _, d := range c.Process.CCF.Databases {
		if d.Region != region {
			continue
		}
		if index, err := strconv.Atoi(d.Name); err == nil {
			return index
		}
		database = 0 // The region is mapped to a key prefix, which applies in every database.
	}
	return database
}

// SetAside is called on the losing side of a split brain, before the full sync discards its
// history. It saves the keys that this host changed during the split brain to files in the data
// directory, and records the incident.
func (c *Set) SetAside(f replication.SplitBrain) error {
	now := c.Process.Now()
	regions, release, err := c.splitBrainSnapshots(now)
	defer release()
	if err != nil {
		return err
	}
	loss, err := splitbrain.Measure(regions, f.Time, now)
	if err != nil {
		return err
	}
	if loss.Changed == 0 && !f.Revoke {
		return nil
	}
	p := cache.Partition{With: f.With, Loser: c.Process.Host + "/" + c.Process.Service, Ended: time.UnixMilli(now).UTC(), Changed: loss.Changed}
	p.Began = p.Ended
	if f.Time != 0 {
		p.Began = time.UnixMilli(min(cache.Stamp{Time: f.Time}.UnixMilli(), now)).UTC()
	}
	// Derive the ID from the discarded writes, so that it stays the same if a restart interrupts
	// the full sync.
	id := fmt.Sprintf("%016x", xxh3.HashString(fmt.Sprint(p.Loser, loss.Since, loss.Newest)))
	p.Files, err = c.saveLoss(loss, id, regions)
	if err != nil {
		return fmt.Errorf("the writes that this host accepted while partitioned from %s cannot be saved: %w", f.With, err)
	}
	record := splitbrain.Record{ID: id, Partition: p}
	c.SplitBrains.pending.Store(&discardedHistory{loss, record, f.Revoke && !c.SplitBrains.Incomplete.Load()})
	c.recordSplitBrain(record)
	return nil
}

func (c *Set) saveLoss(loss *splitbrain.Loss, id string, regions []splitbrain.Region) (files []string, err error) {
	if c.Process.DataLock == nil { // This host is configured to keep no data on disk.
		return nil, nil
	}
	return loss.Save(c.Process.FS, filepath.Join(c.Process.DataDir(), "partition-"+id), regions, c.Process.Ahead())
}

func (c *Set) recordSplitBrain(r splitbrain.Record) {
	if err := c.SplitBrains.Records.Add(r); err != nil {
		c.Process.Log.Warn("cannot save the record of a partition on disk", "error", err)
	}
}

// settleSplitBrain runs after a full sync. If that sync discarded this host's side of a split
// brain, it compares the old keys with the new ones, and repeats this side's deletions. For
// example, a login session deleted during the split brain must not come back.
func (c *Set) settleSplitBrain(ctx context.Context) {
	c.SplitBrains.Incomplete.Store(false)
	lost := c.SplitBrains.pending.Load()
	if lost == nil {
		return
	}
	const attempts = 5 // Retry, because a request's outcome is unknown if the primary changes.
	err := c.compareSplitBrain(ctx, lost)
	for i := 1; i < attempts && err != nil && ctx.Err() == nil; i++ {
		sleep.For(ctx, time.Second)
		err = c.compareSplitBrain(ctx, lost)
	}
	if ctx.Err() != nil {
		return // Leave the split brain pending for the next full sync.
	}
	if err != nil {
		c.Process.Log.Error("keys that this host deleted during the partition may have reappeared", "error", err)
	}
	c.SplitBrains.pending.CompareAndSwap(lost, nil)
}

// compareSplitBrain compares the discarded keys with the new data once, and repeats the discarded
// deletions if required. It updates the incident's record with the conflicting and the deleted
// keys.
func (c *Set) compareSplitBrain(ctx context.Context, lost *discardedHistory) error {
	regions, release, err := c.splitBrainSnapshots(c.Process.Now())
	defer release()
	if err != nil {
		return err
	}
	record := lost.record
	record.Revision++
	ask := func(request []byte) ([]byte, error) {
		return c.Replicator.Calls.Do(ctx, replication.Revocations, request)
	}
	for _, r := range regions {
		deleted, err := lost.Compare(r, func(key string) { record.AddCollision(r.Name + " " + c.Owner.Redact(key)) })
		revoked := 0
		if err == nil && lost.revoke {
			revoked, err = lost.Revoke(r.Name, deleted, ask)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", textfmt.Region(r.Name), err)
		}
		record.Revoked += revoked
	}
	c.recordSplitBrain(record)
	return nil
}

// ServeRevocation is the replication.Handler that runs, on the primary, the deletions requested by
// settleSplitBrain.
func (c *Set) ServeRevocation(r *replication.Request) {
	r.Answer(splitbrain.Serve(r.Payload, func(cmd cache.Command) (cache.Reply, error) {
		m := c.Owner.Database(cmd.Region)
		if m == nil {
			return cache.Reply{}, nil
		}
		return m.RegionAdapter.Execute(c.Process.Life, cmd, false)
	}))
}
