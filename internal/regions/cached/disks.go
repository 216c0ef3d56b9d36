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

	"lateral/cache"
	"lateral/ccf"
	"lateral/internal/base/coherence"
	"lateral/internal/cluster/clock"
	"lateral/internal/cluster/local"
	"lateral/internal/regions/region"
	"lateral/internal/storage/disk"
)

// A Disk is one auxiliary of one region.
type Disk struct {
	*disk.Disk
	name               string
	c                  *ccf.Disk
	swap               bool // DiskUsagePattern=SWAP: at the end it is given what memory holds
	restored, unproven atomic.Uint64
	restoredRun        atomic.Pointer[disk.PreviousRun] // of what was restored; nil: nothing was, or it was dropped

	repopulating                         atomic.Bool
	repopulatedResets, repopulatedLosses atomic.Uint64 // what Anew said before all of memory was noted last
}

// OpenDisk opens a disk of a region that is about to be made.
func (m *Region) OpenDisk(a *ccf.Auxiliary, s *region.Settings, mode coherence.Mode, swap bool, protection func() disk.Protection, lost func()) *Disk {
	n, c := m.Process, a.Disk
	return &Disk{name: a.Name, c: c, swap: swap,
		Disk: disk.Open(disk.Config{Dir: filepath.Join(c.Path, local.FileName(n.Service), local.FileName(s.Name)), Region: s.Name,
			Trust: trustLevel(c, mode), ByStamp: mode.Replicated(), Retention: s.TierRetention(),
			MaxElements: c.MaxElements, MaxBytes: c.MaxBytes, MaxQueued: c.MaxPurgatorySize,
			CompactAtRemovals: c.OptimizeAtRemoveCount, CompactOnClose: c.OptimizeOnShutdown, Clear: c.ClearDiskOnStartup,
			Protection: protection, Lost: lost, Now: n.Wall, Log: n.Log.With("auxiliary", a.Name)})}
}

// trustLevel says when a region's disk is believed at the start (disk.Trust).
func trustLevel(c *ccf.Disk, mode coherence.Mode) disk.Trust {
	switch {
	case mode.Invalidated() || c.Restore == "NEVER":
		return disk.TrustNone
	case mode == coherence.Local || c.Restore == "ALWAYS":
		return disk.TrustAll
	}
	return disk.TrustAlone
}

// Restore loads the newest of what an earlier life left on disk into memory, by the merge that
// every element goes through, and starts the disks. The region is not in the table yet.
func (m *Region) Restore() error {
	links := m.Process.Linkings.Load()
	newest := m.Region.Settings().MaxObjects
	if m.FromFiles {
		newest = 0 // the state directory has what memory held
	}
	for _, d := range m.Disks {
		life := d.Restore(newest, func(e cache.Element) {
			_, err := m.Owner.Apply(m.Process.Now(), cache.Command{Op: cache.Merge, Origin: cache.FromDisk, Key: e.Key, Value: e.Value, Attr: e.Attr,
				Stamp: e.Stamp, Accessed: e.Accessed, State: e.State})
			if err == nil {
				d.restored.Add(1)
			}
		})
		m.Process.Clock.Observe(m.Process.Now(), cache.Stamp{Time: life.Latest}) // not all of it may be in memory
		m.Region.Merge().Forget(life.Forgot)
		if life.Latest != 0 {
			d.restoredRun.Store(&life)
		}
		if m.Digest != nil && d.c.Restore != "ALWAYS" && (m.hasPeers() || m.Process.Linkings.Load() != links) {
			m.dropRestoredIfStale(d, math.MaxUint64>>1) // no peer has reported what it has forgotten of this region
		}
		if !m.Process.Disks.Run(func() { d.Run(m.Process.Disks.Life) }) {
			d.Close()
			return cache.ErrClosed
		}
	}
	m.TellAlone()
	return nil
}

// TellAlone has the disks know whether any peer is linked.
func (m *Region) TellAlone() {
	if len(m.Disks) == 0 {
		return
	}
	before := m.Process.Linkings.Load()
	alone := !m.hasPeers()
	for _, d := range m.Disks {
		d.SetAlone(alone)
		if alone && m.Process.Linkings.Load() != before { // a link is coming up: linking may have said so before
			d.SetAlone(false)
		}
	}
}

// hasPeers reports whether another node may hold the region.
func (m *Region) hasPeers() bool {
	return slices.ContainsFunc(m.Endpoints, (*Peers).hasPeers)
}

// hasPeers reports whether there is another node, in either protocol: linked, or lost not
// long ago without an orderly shutdown.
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

// dropRestoredIfStale drops what was restored from a disk if a peer has forgotten removals
// that are newer.
func (m *Region) dropRestoredIfStale(d *Disk, forgot uint64) {
	life := d.restoredRun.Load()
	if life == nil || forgot == 0 || forgot+cache.StampAt(clock.MaxDifference.Milliseconds(), 0).Time <= life.Until {
		return
	}
	d.restoredRun.Store(nil)
	d.unproven.Add(1)
	d.Wipe()
	if m.FromFiles { // memory has nothing of that disk
		return
	}
	for _, e := range m.Endpoints {
		e.Repairer.WithdrawCoverage(m.Region.Name())
	}
	m.Process.Log.Warn("elements restored from disk dropped: they may have been removed while this node was down",
		"region", m.Region.Name(), "auxiliary", d.name, "dropped", m.Region.DropOlder(max(life.Until, life.Latest)))
}

// wipeDisksIfStale drops what disks have beyond memory if a peer had versions, which are not in its
// memory any more, that this node has not had. What is in memory a sync compares.
func (m *Region) wipeDisksIfStale(unseen uint64) {
	if len(m.Disks) == 0 || !m.Region.Doubts(unseen) {
		return
	}
	for _, d := range m.Disks {
		d.Wipe()
		m.Process.Log.Warn("disk cache cleared: it may be older than changes missed while offline",
			"region", m.Region.Name(), "auxiliary", d.name)
	}
}

// WipeDisks empties the disks of a replicated region. What memory holds stays valid, and reaches
// them when it is evicted or the node ends.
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

// KeepOnDisk is the end of the disks. A writer can hang in a system call, which nothing interrupts,
// so the node ends without it when its time is over.
func KeepOnDisk(n *local.Process, regions []*Region) {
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
	n.Disks.Stop()
	var all sync.WaitGroup
	for _, d := range disks {
		all.Go(d.Abandon)
	}
	all.Wait()
}

// spoolAll gives the disks what is in memory, where that is to be found there again.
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

// WatchDisks is called once a second.
func (m *Region) WatchDisks() {
	for _, d := range m.Disks {
		d.Tick(time.Second)
	}
}

// StalledDisk says which disk's writer makes no progress, or returns "".
func (m *Region) StalledDisk() string {
	for _, d := range m.Disks {
		if why := d.Stalled(); why != "" {
			return "disk " + d.name + ": " + why
		}
	}
	return ""
}

// spool writes one disk for the last time, for as long as ShutdownSpoolTimeLimit
// says, and notes whether the next start finds all of memory there.
func (m *Region) spool(d *Disk) {
	ctx, cancel := context.WithTimeout(m.Process.Disks.Life, max(d.c.ShutdownSpoolTimeLimit, time.Millisecond))
	defer cancel()
	d.Repair(ctx)
	before, all := d.Status(), false
	if d.swap || m.Region.Doubted() || m.Leftover.Load() || d.mayLackElements() {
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

// copyMemoryToDisks notes all that memory holds on the region's disks, and waits for one of them after
// so many elements or bytes. It returns how many elements it noted, and whether it came to the end.
func (m *Region) copyMemoryToDisks(ctx context.Context, d *Disk, room int, bytes int64) (handed int, ok bool) {
	n, size := 0, int64(0)
	ok = true
	handed = m.Region.Keep(func(weight int) bool {
		n++
		if n > room || size+int64(weight) > bytes {
			n, size = 1, 0
			ok = d.Flush(ctx) == nil
		}
		size += int64(weight)
		return ok
	})
	return handed, ok
}

// mayLackElements reports whether the disk may lack what memory holds although it is told of every put: it
// began anew, or had no room for values that were to wait.
func (d *Disk) mayLackElements() bool {
	times, lost := d.RestartsAndLosses()
	return times != d.repopulatedResets.Load() || lost != d.repopulatedLosses.Load()
}

// Refill gives disks that began anew while the node runs what memory holds, if they are to have
// it at any time. Where peers may know better it is compared first, until the node ends.
func (m *Region) Refill() {
	for _, d := range m.Disks {
		times, lost := d.RestartsAndLosses()
		if d.swap || times == d.repopulatedResets.Load() || m.Region.Doubted() || !d.repopulating.CompareAndSwap(false, true) {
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

// AwaitDisks paces a writer, since the queue of a disk is bounded.
func (m *Region) AwaitDisks(maxWait time.Duration) {
	for _, d := range m.Disks {
		if d.Crowded() {
			ctx, cancel := context.WithTimeout(m.Process.Life, maxWait)
			d.Flush(ctx) // a disk that fails counts its losses
			cancel()
		}
	}
}
