// SPDX-License-Identifier: Apache-2.0

package flushed

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"lateral/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/storage/persist"
	"lateral/internal/storage/vfs"
	"lateral/internal/transfer/archive/retention"
)

// Config is what a Keeper is made from.
type Config struct {
	FS      vfs.FS
	DataDir string
	Now     func() time.Time
	Log     *slog.Logger

	Setting func() retention.Flushed
	Bytes   func() int64 // of the present data
	// Compact has the present files replaced, which may have flushed keys too.
	Compact func()
}

// A Keeper is the persist.Keeper of a node. Its methods may be called concurrently.
type Keeper struct {
	c Config

	mu         sync.Mutex // guards this group, and is never held during I/O
	inProgress int
	grouping   flushGrouper
	noted      flushIndex
	count      uint64 // of the flushes so far
	handled    uint64 // of those that are kept or given up
	listed     []State
	lost       State // the latest that was given up early
	whyLost    string

	// These belong to the goroutine that writes the log.
	collected      flushIndex
	collectedCount uint64
	prunedAt       time.Time

	diskMu  sync.Mutex // guards the directory and what follows; it is taken before mu
	stored  flushIndex
	changed bool // the directory does not agree with stored
	failing bool
}

// An flushIndex is some flushes.
type flushIndex struct {
	States []State                `json:"states"`
	Last   map[string]cache.Stamp `json:"last"`   // the latest flush of each region, kept or not
	Counts map[string]int         `json:"counts"` // of the flushes of each region that had keys, kept or not
}

func newIndex() flushIndex {
	return flushIndex{Last: map[string]cache.Stamp{}, Counts: map[string]int{}}
}

// absorb moves the flushes of another index to the end.
func (x *flushIndex) absorb(later *flushIndex) {
	x.States = appendStates(x.States, later.States...)
	maps.Copy(x.Last, later.Last)
	for region, count := range later.Counts {
		x.Counts[region] += count
	}
	x.enforceLimits()
	*later = newIndex()
}

// Open reads what is kept.
func Open(c Config) *Keeper {
	k := &Keeper{c: c, noted: newIndex(), collected: newIndex(), stored: newIndex()}
	if err := k.load(); err != nil {
		c.Log.Warn("earlier flushes cannot be undone", "dir", k.Dir(), "error", err)
	}
	k.listed = slices.Clone(k.stored.States)
	return k
}

// Begin precedes the removal of the first key. End follows when the journal has the record.
func (k *Keeper) Begin() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.inProgress++
}

// End notes a flush. Nothing is kept of one without Keys.
func (k *Keeper) End(f Flush) {
	const maxNoted = 8 * maxStates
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
	if len(k.noted.States) >= maxNoted && k.grouping.first == f.Stamp {
		k.noted.enforceLimits()
	}
	k.noted.States = appendStates(k.noted.States, State{k.grouping.name(), k.c.Now(), []Flush{f}})
}

// Replayed notes a flush that a start has found in the files, unless the last process has dealt with it.
func (k *Keeper) Replayed(f Flush) {
	k.diskMu.Lock()
	defer k.diskMu.Unlock()
	if k.stored.Last[f.Region].Before(f.Stamp) {
		k.Begin()
		k.End(f)
	}
}

// DropReplayed keeps nothing of those flushes.
func (k *Keeper) DropReplayed() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.noted.States = nil
}

// Collect is that of persist.Keeper.
func (k *Keeper) Collect() (settled bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.count != k.collectedCount {
		k.collected.absorb(&k.noted)
		k.collectedCount = k.count
	}
	return k.inProgress == 0
}

const pruneEvery = time.Second

// Keep is that of persist.Keeper.
func (k *Keeper) Keep(synced bool, files func() (persist.Chain, error)) {
	adds := synced && len(k.collected.Last) > 0
	if !adds && time.Since(k.prunedAt) < pruneEvery {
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

// Await returns when the flushes so far are among the States or given up, or when ctx ends.
func (k *Keeper) Await(ctx context.Context) {
	count, handled := k.counts()
	for handled < count && ctx.Err() == nil {
		sleep.For(ctx, 20*time.Millisecond)
		_, handled = k.counts()
	}
}

func (k *Keeper) counts() (count, handled uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.count, k.handled
}

// States returns those that are kept, the oldest first. The caller must not change them.
func (k *Keeper) States() []State {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.listed
}

func (k *Keeper) noteLoss(s *State, why string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !s.Time.Before(k.lost.Time) {
		k.lost, k.whyLost = *s, why
	}
}

// Loss says which state is missing and why, as a sentence without its subject, or returns "".
func (k *Keeper) Loss() string {
	expired := k.c.Now().Add(-k.c.Setting().For)
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.lost.Time.Before(expired) {
		return ""
	}
	return "has not kept " + k.lost.Name + ": " + k.whyLost
}

// Delete removes a state, and the files that no other needs.
func (k *Keeper) Delete(name string) error {
	k.diskMu.Lock()
	defer k.diskMu.Unlock()
	k.stored.States = slices.DeleteFunc(k.stored.States, func(s State) bool { return s.Name == name })
	k.changed = true
	k.c.Compact()
	return k.save()
}
