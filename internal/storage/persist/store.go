// SPDX-License-Identifier: Apache-2.0

package persist

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/storage/vfs"
)

// MaxBehind is how long a change may take to reach the disk.
const MaxBehind = time.Second

// Config configures a Store. Its functions are called from the Store's own goroutines, except for
// Spare and Now, which callers of the Store may also run.
type Config struct {
	FS  vfs.FS
	Dir string // must exist, and must not be used by another Store
	// this node's ID, which is stored once per block instead of in each of its records
	Owner cache.NodeID
	// bytes that may wait for the disk; the queue may briefly hold twice as many
	MaxQueue int
	// returns the extra bytes that large writes may queue; must not block, and may be nil
	Spare  func() int64
	Now    func() time.Time
	Log    *slog.Logger
	Keeper Keeper // may be nil
	// FaultChanged is called when Status.Failing has changed. It must not block, and may be nil.
	FaultChanged func()
	// RepairDir creates Dir and the node's other files in it again, if they have been deleted. While
	// it fails, no log is created. Deleted reports a deleted log or snapshot. Both may be nil.
	RepairDir func() error
	Deleted   func(name string)

	// Notes returns named strings to store with the records. They must not describe changes whose
	// records have not been appended yet.
	Notes func() map[string]string
	// Stable returns the stamp time up to which all nodes have received every change, or 0.
	Stable func() uint64
	// Bytes estimates the size of a snapshot.
	Bytes func() int64
	// Snapshot appends the whole content of the regions to a snapshot.
	Snapshot func(*Snapshot) error
}

// A Store manages the snapshot and log files of one node. Load, Start and Close must be called in
// this order. The other methods may be called at any time, and concurrently.
type Store struct {
	c        Config
	expected *Expected // nil unless the files hold databases
	queue    queue
	compact  atomic.Bool // a snapshot is wanted
	// counts the blocks that the log and snapshot goroutines have written or tried to write
	progress atomic.Uint64
	writer   writer
	tail     tail
	stop     chan struct{}
	done     chan struct{} // closed when the writer has ended
	// wakes saveBounds; has capacity 1
	boundChanged chan struct{}

	mu      sync.Mutex // guards what follows
	regions []string   // region names, indexed by the numbers that records use
	status  Status     // the sizes and counters; Status computes the other fields
	// time of the oldest change that has left the queue but is not durable; zero if there is none
	unsynced time.Time
	failure  error // error of the last write to the log, or nil
	// error of the last write to the tail files; cleared when the log has caught up
	tailFailure     error
	snapshotFailure error // error of the last snapshot, or nil
	misplaced       error // set while Config.Dir leads to another disk
	lowOnSpace      bool  // the disk has less than minFreeSpace left
	// the value of progress that Status last saw, and when it first saw that value
	seenProgress   uint64
	seenProgressAt time.Time
	// backup directory for the files that Load has read; "" if they need not be kept
	keptIn string
	// the bound that saveBounds stores; zero until this process has synced a log that a restart would load
	latestBound syncedBound
}

// Status is the state of a Store.
type Status struct {
	// Bytes is the total size of the snapshot and logs.
	Bytes int64
	// Behind is the age of the oldest change that is not durable.
	Behind       time.Duration
	Snapshots    uint64
	LastSnapshot time.Time
	// SpaceLacking is how much more disk space the snapshots need to stay possible, or 0.
	SpaceLacking int64
	Problem      string // why the files are falling behind or growing; "" if all is well
	// true if writes are failing or being dropped, or Behind exceeds MaxBehind
	Lagging bool
	// Failing is true if new changes cannot be stored, because the disk is full, returns errors or
	// hangs. A disk that is merely slow is not failing.
	Failing bool
	// Unmounted is true if the disk has left Config.Dir. The disk then counts as failing, but the open log still works.
	Unmounted bool
}

const (
	// minFreeSpace is the free disk space below which the disk counts as full. Writes are then
	// refused while the ones in progress can still be stored.
	minFreeSpace = 1 << 20
	// maxHang is how long a disk may finish no write before it counts as failing.
	maxHang = 10 * time.Second
)

// New returns a Store that ignores records until Start.
func New(c Config) *Store {
	s := &Store{c: c, stop: make(chan struct{}), done: make(chan struct{}), boundChanged: make(chan struct{}, 1)}
	s.queue.extraLimit = c.Spare
	s.queue.owner, s.queue.limit, s.queue.wake = c.Owner, c.MaxQueue, make(chan struct{}, 1)
	s.queue.resumed = make(chan struct{}, 1)
	s.writer.Store = s
	s.tail.store, s.tail.changed.L = s, &s.tail.mu
	s.tail.wake, s.tail.done = make(chan struct{}, 1), make(chan struct{})
	return s
}

// A Journal appends the records of one region to the log.
type Journal struct {
	queue  *queue
	region uint64
	// reports whether a kind of record changes the data; nil unless the region is a database
	changesData func(kind byte) bool
	// isDurable reports whether the database's writes are acknowledged only after a sync
	isDurable func() bool
}

// Journal registers a region, and returns its Journal.
func (s *Store) Journal(region string) *Journal {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.regions = append(s.regions, region)
	return &Journal{queue: &s.queue, region: uint64(len(s.regions) - 1)}
}

// OrderedJournal registers a database, and returns its Journal. Mark and BeginFullSync apply only
// to such journals. changes reports whether a kind of record changes the replicated data, and so
// makes the last mark outdated. isDurable says how Unsynced reports a change, and must not block.
func (s *Store) OrderedJournal(region string, changes func(kind byte) bool, isDurable func() bool) *Journal {
	j := s.Journal(region)
	j.changesData, j.isDurable = changes, isDurable
	return j
}

// IsDurable reports whether the journal belongs to a database whose writes wait for a sync.
func (j *Journal) IsDurable() bool { return j.isDurable != nil && j.isDurable() }

// Append copies a record into the queue. kind must be below 128. Append never waits for the disk.
func (j *Journal) Append(kind byte, c cache.Change) { j.queue.append(j, kind, &c, "") }

// AppendEncoded queues a record, and reuses head, its portable encoding from package changelog. If
// head is "", it encodes c itself. A value longer than changelog.MaxCopied may be retained instead
// of copied, so the caller must never modify it.
func (j *Journal) AppendEncoded(kind byte, c *cache.Change, head string) {
	j.queue.append(j, kind, c, head)
}

// Atomic marks the beginning or the end of a transaction: its records reach the disk together. Only one is open at a time.
func (s *Store) Atomic(open bool) { s.queue.atomic(open) }

// Compact requests a snapshot. It is written soon, at the latest during Close.
func (s *Store) Compact() {
	s.compact.Store(true)
	sleep.Wake(s.queue.resumed)
}

// Supersede stops appending to the current files, and has a new snapshot replace them. They stay
// valid until then. The files replaced by the first call are moved to the returned directory
// instead of being deleted. Supersede does not wait for the disk.
func (s *Store) Supersede() (dir string) {
	s.mu.Lock()
	s.keptIn = cmp.Or(s.keptIn, s.newAsideDir("outdated"))
	dir = s.keptIn
	s.mu.Unlock()
	s.queue.drop()
	return dir
}

// Start begins accepting records, and starts the goroutines that write them.
func (s *Store) Start() {
	s.queue.accept()
	s.writer.beginStream()
	go s.tail.run()
	go s.writer.run()
}

// closeTimeout is how long Close waits while the disk completes no write.
const closeTimeout = 30 * time.Second

// Close writes the remaining records, and stops the Store. If it fails, the files may hold an
// earlier state.
func (s *Store) Close() error {
	close(s.stop)
	tick := time.NewTicker(closeTimeout)
	defer tick.Stop()
	for {
		before := s.progress.Load()
		select {
		case <-s.done:
			return s.writer.result
		case <-tick.C:
		}
		// a blocked system call cannot be interrupted, so leave the writer behind
		if s.progress.Load() == before {
			return fmt.Errorf("the disk of %s has finished no write for %v", s.c.Dir, closeTimeout)
		}
	}
}

// Progress returns a counter that increases for as long as writes to the disk keep returning.
func (s *Store) Progress() uint64 { return s.progress.Load() }

// Status returns the current state of the Store, without waiting for the disk.
func (s *Store) Status() Status {
	queued, dropped := s.queue.oldest()
	unsaved := s.queue.unsavedFullSync()
	s.mu.Lock()
	defer s.mu.Unlock()
	st := s.status
	for _, oldest := range []time.Time{s.unsynced, queued, unsaved} {
		if !oldest.IsZero() {
			st.Behind = max(st.Behind, time.Since(oldest))
		}
	}
	st.Lagging = s.failure != nil || dropped || st.Behind > MaxBehind
	const effect = "; the changes of the last %v are in memory only"
	behind := st.Behind.Round(time.Second)
	failure := cmp.Or(s.failure, s.snapshotFailure)
	writesFail := s.failure != nil || (failure != nil && st.Behind > MaxBehind)
	if progress := s.progress.Load(); progress != s.seenProgress {
		s.seenProgress, s.seenProgressAt = progress, time.Now()
	}
	st.Failing = writesFail || s.misplaced != nil || s.lowOnSpace || min(st.Behind, time.Since(s.seenProgressAt)) > maxHang
	st.Unmounted = s.misplaced != nil && !writesFail
	switch {
	case s.misplaced != nil:
		st.Problem = fmt.Sprintf("%s is no longer on the disk that has the data", s.c.Dir)
	case writesFail:
		st.Problem = fmt.Sprintf("the data cannot be written: %v"+effect, failure, behind)
	case dropped, st.Behind > MaxBehind:
		st.Problem = fmt.Sprintf("the disk of %s is too slow"+effect, s.c.Dir, behind)
	case s.lowOnSpace:
		st.Problem = fmt.Sprintf("the disk of %s has almost no space left", s.c.Dir)
	case failure != nil:
		st.Problem = fmt.Sprintf("the log keeps growing, because no snapshot can be written: %v", failure)
	case s.tailFailure != nil:
		st.Problem = fmt.Sprintf("changes are acknowledged before they are written to a file: %v", s.tailFailure)
	}
	return st
}

func (s *Store) newHead() blockHead {
	s.mu.Lock()
	defer s.mu.Unlock()
	return blockHead{time: s.c.Now().UnixMilli(), owner: s.c.Owner, regions: slices.Clip(s.regions)}
}

const (
	logSuffix       = ".log"
	snapshotSuffix  = ".snapshot"
	temporarySuffix = ".snapshot~"
)

func (s *Store) path(number uint64, suffix string) string {
	return filepath.Join(s.c.Dir, fmt.Sprintf("%08d%s", number, suffix))
}

var errAborted = errors.New("aborted")
