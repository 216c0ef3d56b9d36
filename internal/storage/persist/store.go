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

	"lateral/cache"
	"lateral/internal/storage/vfs"
)

// MaxBehind is how long a change may take to reach the disk.
const MaxBehind = time.Second

// Config is what a Store is made from. Its functions are called by the Store's own goroutines.
type Config struct {
	FS       vfs.FS
	Dir      string       // exists, and is used by no other Store
	Owner    cache.NodeID // the writer of most records
	MaxQueue int          // bytes that may wait for the disk; twice as many for a moment
	Spare    func() int64 // further bytes for large writes; must not block, and may be nil
	Now      func() time.Time
	Log      *slog.Logger
	Keeper   Keeper // may be nil

	// Notes returns what is stored beside the records. It describes no more than has been appended.
	Notes func() map[string]string
	// Stable returns the version time up to which all nodes have every change, or 0.
	Stable func() uint64
	// Bytes estimates the size of a snapshot.
	Bytes func() int64
	// Snapshot appends all that the regions hold.
	Snapshot func(*Snapshot) error
}

// A Store is the files of one node. Load, Start and Close are called in this order; the other methods may be called
// at any time, and concurrently.
type Store struct {
	c        Config
	queue    queue
	compact  atomic.Bool   // a snapshot is wanted
	progress atomic.Uint64 // counts the writes of both goroutines
	writer   writer
	tail     tail
	stop     chan struct{}
	done     chan struct{} // closed when the writer has ended

	mu              sync.Mutex // guards what follows
	regions         []string   // by their numbers
	status          Status     // without Behind and Problem
	unsynced        time.Time  // of the oldest change that has left the queue and is not durable; zero if there is none
	failure         error      // of the last write to the log
	tailFailure     error      // of the last write to the tail, until the log is idle
	snapshotFailure error      // of the last snapshot
	keptIn          string     // where the files go that Load has read; "" unless they are set aside
}

// Status is the state of a Store.
type Status struct {
	Bytes        int64
	Behind       time.Duration
	Snapshots    uint64
	LastSnapshot time.Time
	Problem      string // why the files fall behind or grow; "" if they do not
	Lagging      bool   // they lack changes that are older than MaxBehind, or take none
}

// New returns a Store that ignores records until Start.
func New(c Config) *Store {
	s := &Store{c: c, stop: make(chan struct{}), done: make(chan struct{})}
	s.queue.extraLimit = c.Spare
	s.queue.owner, s.queue.limit, s.queue.wake = c.Owner, c.MaxQueue, make(chan struct{}, 1)
	s.writer.Store = s
	s.tail.store, s.tail.changed.L = s, &s.tail.mu
	s.tail.wake, s.tail.done = make(chan struct{}, 1), make(chan struct{})
	return s
}

// A Journal is the log as one region appends to it.
type Journal struct {
	queue       *queue
	region      uint64
	changesData func(kind byte) bool // nil unless the region is ordered
}

// Journal returns that of a region.
func (s *Store) Journal(region string) *Journal {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.regions = append(s.regions, region)
	return &Journal{queue: &s.queue, region: uint64(len(s.regions) - 1)}
}

// OrderedJournal returns that of a region to which marks and refills apply. changes reports whether a kind of
// record changes what a mark stands for.
func (s *Store) OrderedJournal(region string, changes func(kind byte) bool) *Journal {
	j := s.Journal(region)
	j.changesData = changes
	return j
}

// Append copies a record, whose kind is below 128, into memory. It never waits for the disk.
func (j *Journal) Append(kind byte, c cache.Change) { j.queue.append(j, kind, &c, "") }

// AppendEncoded is Append for a change that has been encoded as a portable record, unless that is "". It keeps a value
// that is longer than changelog.MaxCopied, which must then never change.
func (j *Journal) AppendEncoded(kind byte, c *cache.Change, head string) {
	j.queue.append(j, kind, c, head)
}

// Atomic marks the beginning or the end of a transaction: its records reach the disk together. Only one is open at a time.
func (s *Store) Atomic(open bool) { s.queue.atomic(open) }

// Compact has a snapshot written soon, at the latest by Close.
func (s *Store) Compact() { s.compact.Store(true) }

// Supersede keeps all later records out of the present files. A snapshot replaces these, and until then they stay
// valid. Those of the first call are then moved to the directory that it returns. It does not wait for the disk.
func (s *Store) Supersede() (dir string) {
	s.mu.Lock()
	s.keptIn = cmp.Or(s.keptIn, s.newAsideDir("outdated"))
	dir = s.keptIn
	s.mu.Unlock()
	s.queue.drop()
	return dir
}

// Start begins to write.
func (s *Store) Start() {
	s.queue.accept()
	s.writer.beginStream()
	go s.tail.run()
	go s.writer.run()
}

// closeTimeout is how long Close waits for a disk that finishes nothing.
const closeTimeout = 30 * time.Second

// Close writes what is left. After an error the files have an earlier state.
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
		if s.progress.Load() == before { // nothing interrupts a system call
			return fmt.Errorf("the disk of %s has finished no write for %v", s.c.Dir, closeTimeout)
		}
	}
}

// Progress changes for as long as the disk finishes writes.
func (s *Store) Progress() uint64 { return s.progress.Load() }

// Status does not wait for the disk.
func (s *Store) Status() Status {
	queued, dropped := s.queue.oldest()
	s.mu.Lock()
	defer s.mu.Unlock()
	st := s.status
	if oldest := cmp.Or(s.unsynced, queued); !oldest.IsZero() {
		st.Behind = time.Since(oldest)
	}
	st.Lagging = s.failure != nil || dropped || st.Behind > MaxBehind
	const effect = "; the changes of the last %v are in memory only"
	behind := st.Behind.Round(time.Second)
	switch failure := cmp.Or(s.failure, s.snapshotFailure); {
	case s.failure != nil, failure != nil && st.Behind > MaxBehind:
		st.Problem = fmt.Sprintf("the data cannot be written: %v"+effect, failure, behind)
	case dropped, st.Behind > MaxBehind:
		st.Problem = fmt.Sprintf("the disk of %s does not keep up"+effect, s.c.Dir, behind)
	case failure != nil:
		st.Problem = fmt.Sprintf("the log keeps growing, because no snapshot can be written: %v", failure)
	case s.tailFailure != nil:
		st.Problem = fmt.Sprintf("changes are answered before they are in a file: %v", s.tailFailure)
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
