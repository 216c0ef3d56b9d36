// SPDX-License-Identifier: Apache-2.0

package cached

import (
	"context"
	"math"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/base/coherence"
	"lateral/internal/cluster/nodeenv"
	"lateral/internal/regions/region"
	"lateral/internal/storage/disk"
	"lateral/internal/storage/snapshots"
)

// A Disk is a disk tier of one region.
type Disk struct {
	*disk.Disk
	name               string
	c                  *ccf.Disk
	swap               bool // DiskUsagePattern=SWAP: memory is written to the disk at shutdown
	restored, unproven atomic.Uint64
	// restoredRun describes the earlier process that wrote the restored data. It is nil if nothing
	// was restored, or the data has been dropped.
	restoredRun atomic.Pointer[disk.PreviousRun]

	repopulating atomic.Bool
	// repopulatedResets and repopulatedLosses are the disk's counts of restarts and lost values
	// when the last successful Region.RepopulateDisks started.
	repopulatedResets, repopulatedLosses atomic.Uint64
}

// OpenDisk opens a disk tier for a region that is being created.
func (m *Region) OpenDisk(a *ccf.Auxiliary, s *region.Settings, mode coherence.Mode, swap bool) *Disk {
	n, c := m.Process, a.Disk
	return &Disk{name: a.Name, c: c, swap: swap,
		Disk: disk.Open(disk.Config{Dir: filepath.Join(c.Path, nodeenv.FileName(n.Service), nodeenv.FileName(s.Name)), Region: s.Name,
			Trust: trustLevel(c, mode), ByStamp: mode.Replicated(), Retention: s.TierRetention(),
			MaxElements: c.MaxElements, MaxBytes: c.MaxBytes, MaxQueued: c.MaxPurgatorySize,
			CompactAtRemovals: c.OptimizeAtRemoveCount, CompactOnClose: c.OptimizeOnShutdown, Clear: c.ClearDiskOnStartup,
			Now: n.Wall, Log: n.Log.With("auxiliary", a.Name)})}
}

// trustLevel returns the condition under which the data on a disk may be used after a restart.
func trustLevel(c *ccf.Disk, mode coherence.Mode) disk.Trust {
	switch {
	case mode.Invalidated() || c.Restore == "NEVER":
		return disk.TrustNone
	case mode == coherence.Local || c.Restore == "ALWAYS":
		return disk.TrustAll
	}
	return disk.TrustAlone
}

// Restore loads the newest elements from each disk into memory, through the normal merge path, and
// starts the disk writers. It is called before the region is registered with the node.
func (m *Region) Restore() error {
	links := m.Process.Linkings.Load()
	newest := m.Region.Settings().MaxObjects
	if m.FromFiles {
		newest = 0 // Memory is restored from the state directory instead.
	}
	for _, d := range m.Disks {
		life := d.Restore(newest, func(e cache.Element) {
			_, err := m.Owner.Apply(m.Process.Now(), cache.Command{Op: cache.Merge, Origin: cache.FromDisk, Key: e.Key, Value: e.Value, Attr: e.Attr,
				Stamp: e.Stamp, Accessed: e.Accessed, State: e.State})
			if err == nil {
				d.restored.Add(1)
			}
		})
		// Advance the clock past everything on disk, including elements that were not loaded.
		m.Process.Clock.Observe(m.Process.Now(), cache.Stamp{Time: life.Latest})
		m.Region.Merge().Forget(life.Forgot)
		if life.Latest != 0 {
			d.restoredRun.Store(&life)
		}
		if m.Digest != nil && d.c.Restore != "ALWAYS" && (m.hasPeers() || m.Process.Linkings.Load() != links) {
			// A peer is already linked, and has not reported which tombstones it has purged for
			// this region, so assume the worst.
			m.dropRestoredIfStale(d, math.MaxUint64>>1)
		}
		if !m.Process.Disks.Run(func() { d.Run(m.Process.Disks.Life) }) {
			d.Close()
			return cache.ErrClosed
		}
	}
	m.UpdateDisksAlone()
	return nil
}

// UpdateDisksAlone records on each disk whether this node has any peers. After a restart, that
// decides whether the disk's data can be trusted.
func (m *Region) UpdateDisksAlone() {
	if len(m.Disks) == 0 {
		return
	}
	before := m.Process.Linkings.Load()
	alone := !m.hasPeers()
	for _, d := range m.Disks {
		d.SetAlone(alone)
		// If a link came up meanwhile, Linking has called SetAlone(false), and the call above may
		// have overwritten that.
		if alone && m.Process.Linkings.Load() != before {
			d.SetAlone(false)
		}
	}
}

// hasPeers reports whether another node may hold the region.
func (m *Region) hasPeers() bool {
	return slices.ContainsFunc(m.Endpoints, (*Peers).hasPeers)
}

// hasPeers reports whether the endpoint has a mesh or Java peer. A mesh peer also counts if it was
// lost recently without a clean shutdown.
func (e *Peers) hasPeers() bool {
	if !e.Net.Mesh.MemberList().AllPeersLeft() {
		return true
	}
	if e.Java == nil {
		return false
	}
	links, _ := e.Java.Links.Status()
	return len(links) > 0
}

// dropRestoredIfStale wipes a disk, and drops the elements restored from it, if a peer has purged
// tombstones for removals that may have happened while this node was down. forgot is the stamp time
// of the newest purged tombstone.
func (m *Region) dropRestoredIfStale(d *Disk, forgot uint64) {
	life := d.restoredRun.Load()
	if life == nil || forgot == 0 || forgot+cache.StampAt(nodeenv.MaxClockDifference.Milliseconds(), 0).Time <= life.Until {
		return
	}
	d.restoredRun.Store(nil)
	d.unproven.Add(1)
	d.Wipe()
	if m.FromFiles { // Nothing was loaded from this disk into memory.
		return
	}
	for _, e := range m.Endpoints {
		e.Repairer.WithdrawCoverage(m.Region.Name())
	}
	m.Process.Log.Warn("elements restored from disk dropped: they may have been removed while this node was down",
		"region", m.Region.Name(), "auxiliary", d.name, "dropped", m.Region.DropOlder(max(life.Until, life.Latest)))
}

// wipeDisksIfStale wipes the disks if this node may have missed writes that a peer no longer has in
// memory (see merge.Layer.Unseen). The disks could otherwise serve the values that those writes
// replaced. Memory is left alone, because a sync repairs it.
func (m *Region) wipeDisksIfStale(unseen uint64) {
	if len(m.Disks) == 0 || !m.Region.MarkDisksStaleIfMissed(unseen) {
		return
	}
	for _, d := range m.Disks {
		d.Wipe()
		m.Process.Log.Warn("disk cache cleared: it may be older than changes missed while offline",
			"region", m.Region.Name(), "auxiliary", d.name)
	}
}

// WipeDisks empties the disks of a replicated region. The elements in memory stay valid, and are
// written to disk when they are evicted or the node shuts down.
func (m *Region) WipeDisks() {
	if len(m.Disks) == 0 || !m.Region.Mode().Replicated() {
		return
	}
	m.Region.NoteWipedDisks()
	for _, d := range m.Disks {
		d.Wipe()
	}
}

// closeTime is how long the disks have to close their files, after the time for spooling.
const closeTime = 15 * time.Second

// FlushAndCloseDisks writes the regions' memory to their disks at shutdown, and closes the disks. A writer
// can hang in a system call that cannot be interrupted, so disks that exceed their time limit are
// abandoned.
func FlushAndCloseDisks(n *nodeenv.Process, regions []*Region) {
	var disks []*Disk
	var limit time.Duration
	for _, m := range regions {
		for _, d := range m.Disks {
			disks = append(disks, d)
			limit = max(limit, d.c.ShutdownSpoolTimeLimit)
		}
	}
	closed := make(chan struct{})
	go func() {
		defer close(closed)
		spoolAll(regions)
		n.Disks.End()
	}()
	select {
	case <-closed:
		return
	case <-time.After(limit + closeTime):
	}
	// The time limit has passed, so stop waiting for the writers.
	n.Disks.Stop()
	var all sync.WaitGroup
	for _, d := range disks {
		all.Go(d.Abandon)
	}
	all.Wait()
}

// spoolAll writes memory to every disk whose data may be used after a restart, in parallel.
func spoolAll(regions []*Region) {
	var all sync.WaitGroup
	for _, m := range regions {
		for _, d := range m.Disks {
			if trustLevel(d.c, m.Region.Mode()) != disk.TrustNone {
				all.Go(func() { m.spool(d) })
			}
		}
	}
	all.Wait()
}

// WatchDisks lets each disk check its writer's progress. It must be called once a second.
func (m *Region) WatchDisks() {
	for _, d := range m.Disks {
		d.Tick(time.Second)
	}
}

// StalledDisk describes a disk whose writer is making no progress, or returns "" if there is none.
func (m *Region) StalledDisk() string {
	for _, d := range m.Disks {
		if why := d.Stalled(); why != "" {
			return "disk " + d.name + ": " + why
		}
	}
	return ""
}

// spool writes memory to a disk at shutdown, for at most ShutdownSpoolTimeLimit. It sets m.Kept if
// the next start will find all of memory on the disk.
func (m *Region) spool(d *Disk) {
	ctx, cancel := context.WithTimeout(m.Process.Disks.Life, max(d.c.ShutdownSpoolTimeLimit, time.Millisecond))
	defer cancel()
	d.Repair(ctx)
	before, all := d.Status(), false
	// A disk that receives every put is already complete, unless it has lost data or sessions must
	// be saved.
	if d.swap || m.Region.DisksMayBeIncomplete() || m.Leftover.Load() || d.mayLackElements() {
		if d.Flush(ctx) == nil {
			handed, ok := m.copyMemoryToDisks(ctx, d, d.PrepareFinalFlush(), disk.FinalFlushBytes)
			all = ok && handed == m.Region.Status().Elements
		}
	}
	err := d.Flush(ctx)
	if err != nil {
		m.Process.Log.Warn("not everything that was in memory is on disk", "region", m.Region.Name(), "auxiliary", d.name, "error", err)
	}
	alone := !m.hasPeers()
	d.SetAlone(alone)
	if st := d.Status(); all && err == nil && st.Lost == before.Lost && st.Evicted == before.Evicted && (alone || d.c.Restore == "ALWAYS") {
		m.Kept.Store(true)
	}
}

// copyMemoryToDisks queues all elements in memory for the region's disks. So that the queue does
// not overflow, it flushes d whenever maxElements or maxBytes is reached. It returns the number of
// elements queued; ok is false if a flush failed.
func (m *Region) copyMemoryToDisks(ctx context.Context, d *Disk, maxElements int, maxBytes int64) (handed int, ok bool) {
	n, size := 0, int64(0)
	ok = true
	handed = m.Region.SpoolAll(func(weight int) bool {
		n++
		if n > maxElements || size+int64(weight) > maxBytes {
			n, size = 1, 0
			ok = d.Flush(ctx) == nil
		}
		size += int64(weight)
		return ok
	})
	return handed, ok
}

// mayLackElements reports whether a disk that receives every put may still lack elements, because
// it has restarted empty or has lost values since the last RepopulateDisks.
func (d *Disk) mayLackElements() bool {
	times, lost := d.RestartsAndLosses()
	return times != d.repopulatedResets.Load() || lost != d.repopulatedLosses.Load()
}

// RepopulateDisks starts copying memory to each disk that has restarted empty while the node was
// running, unless the disk uses the SWAP pattern. It does nothing if the region has cleared its
// disks (DisksMayBeIncomplete), because memory may then be outdated too. Those disks are written at
// shutdown.
func (m *Region) RepopulateDisks() {
	for _, d := range m.Disks {
		times, lost := d.RestartsAndLosses()
		if d.swap || times == d.repopulatedResets.Load() || m.Region.DisksMayBeIncomplete() || !d.repopulating.CompareAndSwap(false, true) {
			continue
		}
		if !m.Process.Disks.Run(func() {
			defer d.repopulating.Store(false)
			if _, ok := m.copyMemoryToDisks(m.Process.Life, d, max(d.c.MaxPurgatorySize/4, 1), disk.FinalFlushBytes/4); ok && d.Flush(m.Process.Life) == nil {
				d.repopulatedResets.Store(times)
				d.repopulatedLosses.Store(lost)
			}
		}) {
			d.repopulating.Store(false)
		}
	}
}

func (m *Region) DiskStatus() (out []cache.DiskStatus) {
	for _, d := range m.Disks {
		st := d.Status()
		st.Name, st.Restored = d.name, d.restored.Load()
		st.Unproven += d.unproven.Load()
		out = append(out, st)
	}
	return out
}

// SnapshotDisks returns a snapshot of each disk. It implements snapshots.Memory.Disks.
func (m *Region) SnapshotDisks() (all []snapshots.Disk) {
	for _, d := range m.Disks {
		all = append(all, d.Snapshot())
	}
	return all
}
