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

	"lateral/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/storage/collection"
)

// Config configures a Disk.
type Config struct {
	Dir    string // of this region only; made if it does not exist
	Region string
	Trust  Trust
	// ByStamp is for replicated regions: tombstones are stored, too.
	ByStamp   bool
	Retention time.Duration // ByStamp: how long tombstones are kept

	MaxElements    int   // < 0 is unlimited
	MaxBytes       int64 // of their keys and records; the file may take three times that; ≤ 0 is unlimited
	MaxQueued      int   // elements that may be queued
	PackAtRemovals int   // compact the file after so many removals; ≤ 0: when half of it is free
	PackAtEnd      bool  // compact the file on closing if a quarter of it is free
	Clear          bool  // start empty

	Protection func() Protection // at present; it takes no lock, and may be nil
	Lost       func()            // is called when protected elements are gone with a corrupt file; likewise

	Now func() time.Time // nil: time.Now
	Log *slog.Logger     // nil: slog.Default()

	unsynced bool // only for tests: writes are not synced
}

// A Disk is one region on disk. Its methods may be called concurrently.
//
// Lock order: the lock of an element of the region, then files, then mu.
type Disk struct {
	c       Config
	limits  limits
	wake    chan struct{}
	recheck chan chan struct{} // see Mend

	abandoned atomic.Bool // see Abandon

	files sync.RWMutex // held shared to read the store, exclusively to replace it
	mu    sync.Mutex   // guards the fields below

	store      *boltStore // nil: there is none at present, see why
	downReason string
	fault      fault               // the last one, also when the disk works again
	restarts   uint64              // see Anew
	known      map[uint64]struct{} // hashes of the keys in the store
	floors     floors              // ByStamp: all stored range tombstones
	queue      *writeBatch
	queued     int64       // bytes in the queue
	queueLimit int         // elements that may be queued
	writing    *writeBatch // by Run, nil if none
	blocked    bool        // that batch has failed, and is tried again; see why
	wiping     bool        // everything in the store and in writing is void
	seq        uint64      // of the last note
	done       uint64      // up to which everything is synced to disk
	settled    chan struct{}
	progress   writerProgress
	fullness   fullness
	count      counters
	seen       storeCounts     // of the store, after the last batch
	removals   int             // since the last compaction
	changed    map[string]bool // by key, since compaction began; nil: none is running
	cleared    int             // how often the store was emptied

	stateMu   sync.Mutex // held exclusively to change alone and the file that records it; taken before files
	alone     bool
	until     int64 // of the previous run's state; 0: not known
	last      runState
	runID     string // the name of this run
	prevRunID string // the name of the previous run, until the file has this one's
}

type counters struct {
	hits, misses, expired, written, removed, evicted, lost, wiped, corrupt, compactions, failures, unproven uint64
}

// storeCounts are the counts of a store.
type storeCounts struct {
	live, dead int
	bytes      uint64
}

const (
	elementsFile = "elements.db"
	badSuffix    = ".bad"
	unproven     = ".unproven"
)

// Open opens the files of a region, and uses what is in them if Trust permits it. It always
// returns a Disk: if the files cannot be opened it stores nothing, Status says why, and Run
// tries again.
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

// open opens the file, whose lock excludes other processes. A corrupt file is quarantined and
// replaced. wipe empties the file, aside first keeps its contents under another name.
func (d *Disk) open(wipe, aside bool) error {
	s, o, err := openStore(d.file(""), d.c.unsynced)
	if errors.Is(err, ErrHarmed) {
		d.quarantine(err)
		s, o, err = openStore(d.file(""), d.c.unsynced)
		wipe = true // the new file lacks the removals that the corrupt one had
	}
	if err == nil {
		os.Remove(d.file(compactSuffix)) // of a process that was killed during compaction
	}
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
	d.store, d.downReason, d.known, d.blocked = s, "", o.known, false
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

// setAside keeps the contents of a previous run, which are not trusted, under another name,
// and begins an empty file.
func (d *Disk) setAside(s *boltStore) (*boltStore, *storeIndex, error) {
	d.count.unproven++
	d.c.Log.Warn("disk: previous contents not used, as peers may have removed elements since",
		"region", d.c.Region, "file", d.file(unproven), "elements", s.live)
	err := os.Rename(d.file(""), d.file(unproven))
	s.close()
	if err != nil { // some systems do not rename open files
		err = os.Rename(d.file(""), d.file(unproven))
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
	err := os.Rename(d.file(""), d.file(badSuffix))
	if err != nil {
		err = os.Remove(d.file(""))
	}
	d.c.Log.Error("disk: corrupt file quarantined", "region", d.c.Region,
		"file", d.file(badSuffix), "error", errors.Join(cause, err))
}

// fail closes the store: further changes are not stored, and the next store starts empty, as
// it lacks them.
func (d *Disk) fail(cause error) {
	d.files.Lock()
	d.mu.Lock()
	s, before := d.store, d.downReason
	d.store, d.downReason, d.known, d.blocked = nil, cause.Error(), nil, false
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
		d.noteLoss()
		s.close()
	}
	if before != cause.Error() {
		d.c.Log.Error("disk: failed, the region continues in memory", "region", d.c.Region, "dir", d.c.Dir, "error", cause)
	}
}

// errDown is returned by Flush while there is no store.
var errDown = errors.New("the disk does not work")

// settleLocked records up to which note everything is synced to disk, or given up.
func (d *Disk) settleLocked(seq uint64) {
	d.done = seq
	d.progress.waited = 0
	close(d.settled)
	d.settled = make(chan struct{})
}

// Fetch looks a key up, first in the queue. It reads a page or two, and waits for no writer.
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

// Look is Fetch for diagnosis: it counts nothing, and also returns what is not served:
// KnownExpired, and KnownTombstone for a removal. KnownAbsent: there is nothing.
func (d *Disk) Look(key string) (e cache.Element, state cache.KnownState) {
	d.mu.Lock()
	n, void := d.queuedLocked(key)
	var removing floors // a batch may be finished, and its range tombstones forgotten, during the read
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
		// The queued element may be older than the stored one, and will then be refused.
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

// read looks up an element or a tombstone in the store. A corrupt store is closed at once, and
// nothing of it is served.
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

// dropCorruptStore closes a corrupt store, unless that has been done. Run then begins another.
func (d *Disk) dropCorruptStore(s *boltStore, cause error) {
	d.files.Lock()
	d.mu.Lock()
	mine := d.store == s
	if mine {
		d.noteLoss()
		d.store, d.downReason, d.known, d.wiping = nil, cause.Error(), nil, true
		d.blocked = false
	}
	d.mu.Unlock()
	if mine {
		s.abandon()
		d.quarantine(cause)
	}
	d.files.Unlock()
	sleep.Wake(d.wake) // Run opens another
}

// isExpired reports whether an element or all its fields have expired, or a tombstone is older than the retention.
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

// writeState writes the state file; marking must be held.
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

// Alone reports whether any peer is linked. It must be called before a link is used; the state
// is synced to disk when it returns.
func (d *Disk) Alone(alone bool) {
	d.stateMu.Lock()
	defer d.stateMu.Unlock()
	if d.alone == alone {
		return
	}
	d.alone = alone
	if d.currentStore() == nil {
		return
	}
	if d.protection() != ProtectNone {
		d.writeOrRemoveState()
		return
	}
	if err := d.writeState(alone); err != nil {
		d.discardStore(err)
	}
}
