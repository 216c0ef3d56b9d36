// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zeebo/xxh3"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/vfs"
)

// Config configures a Disk.
type Config struct {
	Dir    string // used by this region only; created if it does not exist
	Region string
	Trust  Trust
	// ByStamp is set for replicated regions. Removals are then stored as tombstones, and ordered by
	// their stamps.
	ByStamp   bool
	Retention time.Duration // how long tombstones are kept, with ByStamp

	MaxElements int // negative means unlimited
	// MaxBytes limits the total size of keys and records. The file may be three times as large.
	// Zero or less means unlimited.
	MaxBytes  int64
	MaxQueued int // capacity of the queue, in elements
	// CompactAtRemovals, if positive, is the number of removals after which the file is compacted.
	// The file is also compacted whenever half of it is free.
	CompactAtRemovals int
	CompactOnClose    bool // compact the file on closing if a quarter of it is free
	Clear             bool // start empty

	Now func() time.Time // nil: time.Now
	Log *slog.Logger     // nil: slog.Default()

	unsynced bool // only for tests: writes are not synced
}

// A Disk stores one region on disk. It is safe for concurrent use.
//
// The lock order is: the region's lock for an element, then files, then mu.
type Disk struct {
	c       Config
	limits  limits
	wake    chan struct{}
	recheck chan chan struct{} // requests from Repair; Run closes each channel after its check

	abandoned atomic.Bool // the node is exiting without waiting for Run; see Abandon

	files sync.RWMutex // held shared to read the store, exclusively to replace it
	mu    sync.Mutex   // guards the fields below

	store      *boltStore // nil while no file is usable; downReason says why
	downReason string
	fault      fault               // the most recent fault, kept after the disk has recovered
	restarts   uint64              // times that the disk has started again empty; see RestartsAndLosses
	known      map[uint64]struct{} // hashes of the keys in the store
	floors     floors              // all range tombstones in force; empty without Config.ByStamp
	queue      *writeBatch
	queued     int64       // bytes in the queue
	queueLimit int         // capacity of the queue, in elements
	writing    *writeBatch // the batch that Run is writing, or nil
	// wiping is true while the disk is waiting to be emptied. The contents of d.store and d.writing
	// must then be ignored.
	wiping bool
	seq    uint64 // sequence number of the last queued change
	done   uint64 // all changes up to this sequence number are synced or discarded
	// settled is closed and replaced each time done is updated.
	settled  chan struct{}
	progress writerProgress
	count    counters
	seen     storeCounts // the store's counts after the last batch
	removals int         // removals and evictions since the last compaction
	// changed holds the keys changed since the running compaction began. It is nil if none is
	// running.
	changed map[string]bool
	cleared int // number of times that the store was emptied

	stateMu sync.Mutex // guards d.alone and the state file; taken before d.files
	// alone is true while no peer is linked.
	alone bool
	// Unix ms up to which the previous run knew of every removal; 0 if unknown
	until     int64
	last      runState
	runID     string // random ID of this run
	prevRunID string // ID of the previous run, until runID has been written to the file
}

type counters struct {
	hits, misses, expired, written, removed, evicted, lost, wiped, corrupt, compactions, failures, unproven uint64
}

// storeCounts holds the number of elements and tombstones in a store, and their size.
type storeCounts struct {
	live, dead int
	bytes      uint64
}

const (
	elementsFile = "elements.db"
	badSuffix    = ".bad"
	unproven     = ".unproven"
)

// Open opens the files of a region, and uses their contents if c.Trust allows it. It always returns
// a Disk. If the files cannot be opened, the Disk stores nothing, Status reports why, and Run
// retries.
func Open(c Config) *Disk {
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.Log == nil {
		c.Log = slog.Default()
	}
	d := &Disk{c: c, limits: limitsOf(&c), wake: make(chan struct{}, 1), recheck: make(chan chan struct{}), queue: newBatch(), queueLimit: c.MaxQueued, floors: floors{}, settled: make(chan struct{})}
	d.alone = true // until a peer is linked
	d.last, d.runID = readState(c.Dir, c.Region), rand.Text()
	if !d.isAheadOfClock(d.last.Until) {
		d.until = d.last.Until
	}
	err := os.MkdirAll(c.Dir, 0o700)
	if err == nil {
		untrusted := c.Trust == TrustAlone && !d.last.Alone
		err = d.open(c.Clear || c.Trust == TrustNone, untrusted)
	}
	d.last = runState{Life: d.runID}
	if err != nil {
		d.fail(err)
	}
	return d
}

func (d *Disk) file(suffix string) string { return filepath.Join(d.c.Dir, elementsFile+suffix) }

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// open opens the bbolt file, whose lock excludes other processes. A corrupt file is quarantined and
// replaced. If aside is set, existing contents are moved to elements.db.unproven. Otherwise, if
// wipe is set, they are deleted.
func (d *Disk) open(wipe, aside bool) error {
	s, o, err := openStore(d.file(""), d.c.unsynced)
	if errors.Is(err, ErrCorrupt) {
		d.quarantine(err)
		s, o, err = openStore(d.file(""), d.c.unsynced)
		// The corrupt file held the tombstones of earlier removals. Wipe the new file although it
		// is empty, because that records the time up to which removals may be missing.
		wipe = true
	}
	if err == nil {
		vfs.RemoveGradually(d.file(compactSuffix)) // left over if a process was killed during compaction
	}
	// Detect files that were copied or restored from a backup, and so may lack later removals.
	if err == nil && !wipe && s.live+s.dead > 0 && (d.last.copied || !d.last.matchesRun(s.runID)) {
		d.c.Log.Warn("disk: the files are a copy, such as a backup, and lack later changes",
			"region", d.c.Region, "file", d.file(""), "from", time.UnixMilli(d.last.Until).UTC())
		d.until = 0
		aside = aside || d.c.Trust == TrustAlone
	}
	switch {
	case err != nil:
	case aside && s.live+s.dead > 0:
		s, o, err = d.setAside(s)
	case wipe:
		o, err = s.clear(cache.StampAt(d.c.Now().UnixMilli(), 0).Time)
	default:
		err = d.backdate(s, o)
	}
	if err != nil {
		return err
	}
	// Record this run's ID in the state file and then in the store. The state file keeps the
	// previous ID too, in case of a crash between the two writes.
	d.stateMu.Lock()
	defer d.stateMu.Unlock()
	d.prevRunID = s.runID
	err = d.writeState(d.alone)
	if err == nil {
		err = s.setRunID(d.runID)
	}
	if err != nil {
		s.close()
		return err
	}
	d.prevRunID = ""
	d.files.Lock()
	d.mu.Lock()
	d.store, d.downReason, d.known = s, "", o.known
	d.queue, d.queued, d.writing, d.wiping, d.removals = newBatch(), 0, nil, false, 0
	d.seen = storeCounts{s.live, s.dead, s.total.bytes}
	d.floors = floors{}
	if d.c.ByStamp {
		d.floors = o.floors
	}
	d.settleLocked(d.seq)
	d.mu.Unlock()
	d.files.Unlock()
	return nil
}

// setAside renames a file whose contents are not trusted to elements.db.unproven, and opens an
// empty file.
func (d *Disk) setAside(s *boltStore) (*boltStore, *storeIndex, error) {
	d.count.unproven++
	d.c.Log.Warn("disk: previous contents not used, as peers may have removed elements since",
		"region", d.c.Region, "file", d.file(unproven), "elements", s.live)
	err := vfs.RenameGradually(d.file(""), d.file(unproven))
	s.close()
	if err != nil { // some systems cannot rename an open file
		err = vfs.RenameGradually(d.file(""), d.file(unproven))
	}
	if err != nil {
		return nil, nil, err
	}
	return openStore(d.file(""), d.c.unsynced)
}

// quarantine renames the corrupt file, replacing an older quarantined one.
func (d *Disk) quarantine(cause error) {
	d.mu.Lock()
	d.count.corrupt++
	d.fault = faultOf(cause)
	d.mu.Unlock()
	err := vfs.RenameGradually(d.file(""), d.file(badSuffix))
	if err != nil {
		err = vfs.RemoveGradually(d.file(""))
	}
	d.c.Log.Error("disk: corrupt file quarantined", "region", d.c.Region,
		"file", d.file(badSuffix), "error", errors.Join(cause, err))
}

// fail closes the store after an error, and drops the queued changes. Changes are not stored until
// a file is open again. The old contents will be outdated by then, so the next store must start
// empty.
func (d *Disk) fail(cause error) {
	d.files.Lock()
	d.mu.Lock()
	s, before := d.store, d.downReason
	d.store, d.downReason, d.known = nil, cause.Error(), nil
	if d.writing != nil {
		d.count.lost += uint64(len(d.writing.notes))
	}
	d.count.lost += uint64(len(d.queue.notes))
	d.queue, d.queued, d.writing, d.wiping = newBatch(), 0, nil, false
	d.count.failures++
	d.fault = faultOf(cause)
	d.settleLocked(d.seq)
	d.mu.Unlock()
	d.files.Unlock()
	if s != nil {
		s.close()
	}
	if before != cause.Error() {
		d.c.Log.Error("disk: failed, the region continues in memory", "region", d.c.Region, "dir", d.c.Dir, "error", cause)
	}
}

// errDown is returned by Flush while there is no store.
var errDown = errors.New("the disk does not work")

// settleLocked records that all changes up to seq are synced or discarded, and wakes the callers of
// Flush.
func (d *Disk) settleLocked(seq uint64) {
	d.done = seq
	d.progress.waited = 0
	close(d.settled)
	d.settled = make(chan struct{})
}

// Fetch returns the live element for key, from the queue or else from the file. It reads a page or
// two, and does not wait for the writer.
func (d *Disk) Fetch(_ context.Context, _, key string) (cache.Element, bool, error) {
	e, state := d.Look(key)
	d.mu.Lock()
	defer d.mu.Unlock()
	switch state {
	case cache.KnownLive:
		d.count.hits++
		return e, true, nil
	case cache.KnownExpired:
		d.count.expired++
	}
	d.count.misses++
	return cache.Element{}, false, nil
}

// Look returns what the disk knows about key, without counting a hit or miss. The state is
// KnownLive, KnownExpired, KnownTombstone for a removal, or KnownAbsent if there is no record.
func (d *Disk) Look(key string) (e cache.Element, state cache.KnownState) {
	d.mu.Lock()
	n, void := d.queuedLocked(key)
	// Capture the pending range tombstones now. Their batch may finish and be dropped while the
	// file is being read.
	var removing floors
	if d.writing != nil {
		removing = d.writing.floors
	}
	queue := d.queue
	_, known := d.known[xxh3.HashString(key)]
	d.mu.Unlock()
	found, live, stored := false, false, false
	if n != nil {
		e, found, live = n.e, n.kind != supersede, n.kind == put
	}
	if known && !void && (n == nil || n.kind != remove || d.c.ByStamp) {
		// The queued version may be older than the stored version. The writer will then discard it,
		// so prefer the stored version.
		if there, ok := d.read(key); ok && (n == nil || n.olderThan(there.Stamp)) {
			e, found, live, stored = there, true, there.State == cache.Live, true
		}
	}
	now := d.c.Now().UnixMilli()
	over := live && d.isExpired(&e, now)
	d.mu.Lock()
	defer d.mu.Unlock()
	removed := stored && (removing.covers(&e, d.c.ByStamp) || queue.floors.covers(&e, d.c.ByStamp))
	switch {
	case !found || removed || stored && (d.wiping || d.coveredLocked(&e)):
		return cache.Element{}, cache.KnownAbsent
	case !live:
		return e, cache.KnownTombstone
	case over:
		return e, cache.KnownExpired
	}
	return e, cache.KnownLive
}

// read looks up the element or tombstone for key in the file. If the file turns out to be corrupt,
// read closes it immediately, so that none of its contents are served.
func (d *Disk) read(key string) (e cache.Element, found bool) {
	d.files.RLock()
	s := d.currentStore()
	if s == nil {
		d.files.RUnlock()
		return e, false
	}
	e, record, err := s.record(key)
	d.files.RUnlock()
	if err != nil {
		d.dropCorruptStore(s, err)
		return cache.Element{}, false
	}
	return e, record != nil
}

func (d *Disk) currentStore() *boltStore {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.store
}

// dropCorruptStore closes and quarantines the corrupt store s, unless that has already been done.
// Run then opens a new store.
func (d *Disk) dropCorruptStore(s *boltStore, cause error) {
	d.files.Lock()
	d.mu.Lock()
	mine := d.store == s
	if mine {
		d.store, d.downReason, d.known, d.wiping = nil, cause.Error(), nil, true
	}
	d.mu.Unlock()
	if mine {
		s.abandon()
		d.quarantine(cause)
	}
	d.files.Unlock()
	sleep.Wake(d.wake)
}

// isExpired reports whether the element e or all its fields have expired. For a tombstone, it
// reports whether the retention has passed.
func (d *Disk) isExpired(e *cache.Element, now int64) bool {
	if e.State != cache.Live {
		return d.c.ByStamp && d.pastRetention(e.Stamp, now)
	}
	return e.Attr.Expired(e.Stamp.UnixMilli(), e.Accessed, now) || collection.Over(&e.Value, now)
}

// coveredLocked reports whether a range tombstone covers an element that was read from the
// store.
func (d *Disk) coveredLocked(e *cache.Element) bool {
	return d.c.ByStamp && d.floors.covers(e, true) || d.queue.floors.covers(e, d.c.ByStamp) ||
		d.writing != nil && d.writing.floors.covers(e, d.c.ByStamp)
}

// writeState writes the state file. The caller must hold stateMu.
func (d *Disk) writeState(alone bool) error {
	return runState{Region: d.c.Region, Alone: alone, Until: d.c.Now().UnixMilli(), Life: d.runID, Before: d.prevRunID}.write(d.c.Dir, d.c.unsynced)
}

// Wipe empties the disk.
func (d *Disk) Wipe() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.seq++
	d.wipeLocked()
	sleep.Wake(d.wake)
}

// SetAlone records whether this node has no linked peer. It must be called with false before a link is
// used. The state is synced to disk when it returns.
func (d *Disk) SetAlone(alone bool) {
	d.stateMu.Lock()
	defer d.stateMu.Unlock()
	if d.alone == alone {
		return
	}
	d.alone = alone
	if d.currentStore() == nil {
		return
	}
	if err := d.writeState(alone); err != nil {
		d.discardStore(err)
	}
}
