// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/storage/persist"
	"lateral/internal/storage/vfs"
	"lateral/internal/transfer/archive/retention"
)

// This file keeps the data that a database held before FLUSHDB or FLUSHALL, so that a flush
// can be undone.
//
// No keys are copied. The snapshot and logs of package persist already contain the data up to the
// flush record. A FlushKeeper creates hard links to these files before the next snapshot replaces them.
// The flush itself only records a note in memory.
//
//	SERVICE.data/flushed/index.json             the flushes, and the files that each needs
//	SERVICE.data/flushed/SALT-00000007.log      a hard link, which several flushes may share
//
// A link is synced before the index refers to it. It is removed after the index stops referring to
// it, or at once if the disk is too full to write the index. If a crash keeps a flush out of the
// index, the flush is still in the log, and is recorded again at the next startup.
//
// The flushes caused by one FLUSHALL form one FlushedState. Its name is derived from the stamp of the
// first flush, so it is the same on all hosts.

// FlushKeeperConfig configures a FlushKeeper.
type FlushKeeperConfig struct {
	FS      vfs.FS
	DataDir string
	Now     func() time.Time
	Log     *slog.Logger

	Setting func() retention.Flushed
	Bytes   func() int64 // size of the node's current data
	// Compact requests a new snapshot to replace the node's current files, which may also contain
	// flushed keys.
	Compact func()
}

// A FlushKeeper keeps the files from before each flush. It implements persist.Keeper, and is safe for
// concurrent use.
//
// A flush passes through three indexes: noted when it happens, collected when the log writer picks
// it up, and stored once its files are linked.
type FlushKeeper struct {
	c FlushKeeperConfig

	mu sync.Mutex // guards this group, and is never held during I/O
	// inProgress counts the flushes between Begin and End.
	inProgress int
	grouping   flushGrouper
	noted      flushIndex
	count      uint64 // number of flushes that End has recorded
	handled    uint64 // number of recorded flushes that have been stored or discarded
	// listed is a copy of stored.States that can be read without waiting for the disk.
	listed  []FlushedState
	lost    FlushedState // the latest flushed data that was discarded before it expired, for Loss
	whyLost string

	// These fields are used only by the goroutine that writes the log.
	collected      flushIndex
	collectedCount uint64
	prunedAt       time.Time

	diskMu  sync.Mutex // guards the directory and the fields below; acquired before mu
	stored  flushIndex
	changed bool // the directory does not match stored
	failing bool
}

// A flushIndex is a list of flushed states with statistics per region. It is the content of
// index.json.
type flushIndex struct {
	States []FlushedState         `json:"states"`
	Last   map[string]cache.Stamp `json:"last"`   // the stamp of each region's latest flush, whether kept or not
	Counts map[string]int         `json:"counts"` // the number of non-empty flushes of each region, whether kept or not
}

func newFlushIndex() flushIndex {
	return flushIndex{Last: map[string]cache.Stamp{}, Counts: map[string]int{}}
}

// absorb appends the flushes of later to x, and empties later.
func (x *flushIndex) absorb(later *flushIndex) {
	x.States = appendFlushedStates(x.States, later.States...)
	maps.Copy(x.Last, later.Last)
	for region, count := range later.Counts {
		x.Counts[region] += count
	}
	x.enforceLimits()
	*later = newFlushIndex()
}

// OpenFlushKeeper returns a FlushKeeper with the flushes that are recorded on disk.
func OpenFlushKeeper(c FlushKeeperConfig) *FlushKeeper {
	k := &FlushKeeper{c: c, noted: newFlushIndex(), collected: newFlushIndex(), stored: newFlushIndex()}
	if err := k.load(); err != nil {
		c.Log.Warn("earlier flushes cannot be undone", "dir", k.Dir(), "error", err)
	}
	k.listed = slices.Clone(k.stored.States)
	return k
}

// Begin must be called before a flush removes its first key. End must follow once the flush record
// is in the journal.
func (k *FlushKeeper) Begin() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.inProgress++
}

// End records a flush that was started with Begin. No data is kept for a flush that removed no
// keys.
func (k *FlushKeeper) End(f KeptFlush) {
	const maxNoted = 8 * maxFlushedStates
	k.mu.Lock()
	defer k.mu.Unlock()
	k.inProgress--
	if f.Stamp.IsZero() {
		return
	}
	k.count++
	k.noted.Last[f.Region] = f.Stamp
	k.grouping.add(&f)
	if f.Keys == 0 {
		return
	}
	k.noted.Counts[f.Region]++
	// Limit the list of flushes that wait for the log writer, by dropping the least valuable
	// states. A FLUSHALL is recorded as one flush per database, all in one state. Enforce the limit
	// only at the first flush of a state, so that a state is not evaluated while some of its
	// flushes are missing.
	if len(k.noted.States) >= maxNoted && k.grouping.first == f.Stamp {
		k.noted.enforceLimits()
	}
	k.noted.States = appendFlushedStates(k.noted.States, FlushedState{k.grouping.name(), k.c.Now(), []KeptFlush{f}})
}

// Replayed records a flush found in the log at startup, unless the previous process has already
// handled it.
func (k *FlushKeeper) Replayed(f KeptFlush) {
	k.diskMu.Lock()
	defer k.diskMu.Unlock()
	if k.stored.Last[f.Region].Before(f.Stamp) {
		k.Begin()
		k.End(f)
	}
}

// DropReplayed discards the flushes that Replayed has recorded.
func (k *FlushKeeper) DropReplayed() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.noted.States = nil
}

// Collect implements persist.Keeper. It picks up the flushes noted so far, and reports whether no
// flush is in progress.
func (k *FlushKeeper) Collect() (settled bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.count != k.collectedCount {
		k.collected.absorb(&k.noted)
		k.collectedCount = k.count
	}
	return k.inProgress == 0
}

const flushPruneInterval = time.Second

// Keep implements persist.Keeper. If synced is true, it links the files for the collected flushes.
// It also prunes old states, about once per pruneEvery.
func (k *FlushKeeper) Keep(synced bool, files func() (persist.Chain, error)) {
	adds := synced && len(k.collected.Last) > 0
	if !adds && time.Since(k.prunedAt) < flushPruneInterval {
		return
	}
	k.prunedAt = time.Now()
	k.diskMu.Lock()
	defer k.diskMu.Unlock()
	if !adds && !k.changed && len(k.stored.States) == 0 {
		return
	}
	var err error
	if adds {
		err = k.addCollected(files)
	}
	err = errors.Join(err, k.prune(files), k.save())
	if err != nil && !k.failing {
		k.c.Log.Warn("the state before a flush may not be kept", "dir", k.Dir(), "error", err)
	}
	k.failing = err != nil
	if adds {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.handled = k.collectedCount
	}
}

// Await waits until all flushes so far have been stored or discarded, or until ctx is done.
func (k *FlushKeeper) Await(ctx context.Context) {
	count, handled := k.counts()
	for handled < count && ctx.Err() == nil {
		sleep.For(ctx, 20*time.Millisecond)
		_, handled = k.counts()
	}
}

func (k *FlushKeeper) counts() (count, handled uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.count, k.handled
}

// States returns the kept states, oldest first. The caller must not modify them.
func (k *FlushKeeper) States() []FlushedState {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.listed
}

func (k *FlushKeeper) noteLoss(s *FlushedState, why string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !s.Time.Before(k.lost.Time) {
		k.lost, k.whyLost = *s, why
	}
}

// Loss explains why a recent flush was not kept, or returns "". The text is meant to follow a host
// name, as in "web1 has not kept ...".
func (k *FlushKeeper) Loss() string {
	expired := k.c.Now().Add(-k.c.Setting().For)
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.lost.Time.Before(expired) {
		return ""
	}
	return "has not kept " + k.lost.Name + ": " + k.whyLost
}

// Delete removes a state, and the files that no other state needs.
func (k *FlushKeeper) Delete(name string) error {
	k.diskMu.Lock()
	defer k.diskMu.Unlock()
	k.stored.States = slices.DeleteFunc(k.stored.States, func(s FlushedState) bool { return s.Name == name })
	k.changed = true
	k.c.Compact()
	return k.save()
}
