// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"lateral/internal/storage/vfs"
	"lateral/internal/testutil/memfs"
)

// hardware holds the simulated disks and other state that survives a process restart.
type hardware struct {
	disks      [9]*memfs.Disk // indexed like world.procs; nil disables persistence
	diskTime   time.Duration  // the longest that a write takes
	slowDisks  [9]time.Duration
	fuses      [9]int // per process: syncs and renames left until it crashes; 0 means never
	places     [9]string
	recordsIDs bool
	lastIDs    [9]uint64
	corrupted  [9]bool
	salvaging  bool              // a damaged log is being replayed, so applied entries may be uncommitted
	chain      map[uint64]uint64 // execution time of each applied batch, by batch number
}

const diskDir = "/state/X"

func (w *world) withDisks() *world {
	for slot := range w.procs {
		w.disks[slot], w.places[slot] = memfs.New(), fmt.Sprint("place ", slot)
	}
	w.diskTime, w.recordsIDs, w.chain = 2*time.Millisecond, true, map[uint64]uint64{}
	return w
}

// A job is a disk operation that has been queued but not started.
type job struct {
	work func(context.Context) func()
}

// equip gives a new process the disk and the recorded Raft id of the previous process on the same
// simulated host.
func (w *world) equip(p *process) {
	slot := p.slot
	if w.recordsIDs {
		p.Ended, p.Enter = w.lastIDs[slot], func(id uint64) { w.lastIDs[slot] = id }
	}
	if w.disks[slot] == nil {
		return
	}
	p.Disk = &Disk{FS: fusedFS{w.disks[slot].Mount(), w, slot}, Dir: diskDir, Places: func() []string { return []string{w.places[slot]} }}
	p.wakeAfter = func(d time.Duration) { w.on(p, d, func() {}) }
	p.offload = func(work func(context.Context) func()) {
		j := &job{work}
		p.jobs = append(p.jobs, j)
		w.after(w.slowDisks[slot]+w.upTo(w.diskTime), func() {
			if w.procs[slot] == p {
				p.jobs = slices.DeleteFunc(p.jobs, func(o *job) bool { return o == j })
				w.on(p, w.upTo(200*time.Microsecond), work(context.Background()))
			}
		})
	}
	w.salvaging = w.corrupted[slot]
	must(p.open())
	if p.store.damage != "" && !w.corrupted[slot] {
		w.fault("slot %d finds damage after a mere crash: %s", slot, p.store.damage)
	}
	w.salvaging, w.corrupted[slot] = false, p.store.damage != ""
}

// kill crashes w.procs[slot], possibly in the middle of its pending disk writes.
func (w *world) kill(slot int) {
	p := w.procs[slot]
	w.procs[slot] = nil
	if p == nil || p.store == nil {
		return
	}
	for _, j := range p.jobs {
		w.fuses[slot] = 1 + w.rand.IntN(1+w.rand.IntN(6))
		if w.rand.IntN(4) > 0 {
			j.work(context.Background())
		}
	}
	w.fuses[slot] = 0
	w.disks[slot].Kill()
}

func (w *world) powerFail(slot int) {
	w.kill(slot)
	if w.disks[slot] != nil {
		w.disks[slot].PowerFail(w.rand)
	}
}

func (w *world) repairDisks() {
	for _, disk := range w.disks[:len(w.procs)] {
		disk.SetCapacity(0)
	}
}

// stopAll shuts down the given processes cleanly, starting one shutdown every gap, and waits until
// they have exited.
func (w *world) stopAll(slots []int, gap time.Duration) {
	running := func() bool {
		for _, p := range w.procs {
			if p != nil && p.left() {
				p.closeStore()
				w.kill(p.slot)
			}
		}
		return slices.ContainsFunc(slots, func(slot int) bool { return w.procs[slot] != nil })
	}
	for _, slot := range slots {
		if p := w.procs[slot]; p != nil {
			p.leave()
		}
		w.until(gap, func() bool { return !running() })
	}
	w.until(maxWait, func() bool { return !running() })
}

// corrupt changes a byte near the start of the first file on w.disks[slot] whose name ends in
// suffix.
func (w *world) corrupt(slot int, suffix string) {
	for _, path := range slices.Sorted(maps.Keys(w.disks[slot].Files())) {
		if strings.HasSuffix(path, suffix) {
			w.disks[slot].Corrupt(path, w.rand.Int64N(80))
			w.corrupted[slot] = true
			return
		}
	}
}

// allReplicasVote reports whether all processes serve in one Raft group that has enough voters, all
// of them running.
func (w *world) allReplicasVote() bool {
	l := w.leader()
	if l == nil || slices.Contains(w.procs, nil) || !w.allServe() {
		return false
	}
	voters := 0
	for _, p := range w.procs {
		if !p.admitted || p.group != l.group {
			return false
		}
		voters += int(bit(l.votes(p.id)))
	}
	return voters == len(l.conf.GetVoters()) && voters >= min(len(w.procs), minVoters)
}

// checkChain records a test failure if a different batch was already applied under the same
// sequence number, which means that a committed batch was lost.
func (w *world) checkChain(m *machine) {
	if w.chain == nil {
		return
	}
	if at, ok := w.chain[m.batches]; ok && at != m.at {
		w.fault("two batches are applied as number %d", m.batches)
	}
	w.chain[m.batches] = m.at
}

// A fusedFS simulates a crash just before a chosen sync or rename. The countdown is in
// hardware.fuses.
type fusedFS struct {
	vfs.FS
	w    *world
	slot int
}

type fusedFile struct {
	vfs.File
	fs fusedFS
}

func (f fusedFS) burn() {
	fuse := &f.w.fuses[f.slot]
	if *fuse == 1 {
		f.w.disks[f.slot].Kill()
	}
	*fuse = max(*fuse-1, 0)
}

func (f fusedFS) OpenFile(path string, flag int) (vfs.File, error) {
	file, err := f.FS.OpenFile(path, flag)
	return fusedFile{file, f}, err
}

func (f fusedFS) Rename(from, to string) error {
	f.burn()
	return f.FS.Rename(from, to)
}

func (f fusedFS) SyncDir(dir string) error {
	f.burn()
	return f.FS.SyncDir(dir)
}

func (f fusedFile) Sync() error {
	f.fs.burn()
	return f.File.Sync()
}
