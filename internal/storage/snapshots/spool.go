// SPDX-License-Identifier: Apache-2.0

// Package snapshots holds a point-in-time copy of a region's keys for a slow reader, such as a
// backup.
package snapshots

import (
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"slices"
	"time"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
	"lateral/internal/storage/vfs"
)

// A Spool is a store.Sink that receives the elements of a snapshot and keeps them in a temporary
// file. A slow reader then does not force old values to stay in memory, no matter how many keys are
// overwritten meanwhile.
type Spool struct {
	dir    string
	budget *store.Budget
	// Longest is the size in bytes of the largest collection that is copied to the file. Strings
	// need no encoding, so they may be stringFactor times as large. Larger values are only
	// referenced, in s.large.
	Longest int

	records []byte // changelog records that have not been moved to blocks yet
	blocks  []spooledBlock
	// large holds references to values that are too large to copy. They share their memory with the
	// region. Writing them to the file would save nothing, because reading one back takes just as
	// much memory.
	large []cache.Element

	file    *os.File // nil until the first block
	failure error    // the first error from the file; later blocks stay in memory
	// inMemory is the total size of the blocks kept in memory. It is counted against the budget.
	inMemory int64

	unsynced int           // bytes written to the file since the last call of sync
	synced   chan struct{} // receives a value when the running sync has finished; nil if none is running
}

// A spooledBlock is a batch of records. It holds either the records themselves, or their length in
// the file and their checksum.
type spooledBlock struct {
	records  string
	length   int
	checksum uint32
}

const (
	spoolBlock   = 64 << 10
	stringFactor = 4
	// orderedHash is stored in a record's region number field to mark a hash that keeps its fields
	// in insertion order.
	orderedHash = 1
	// spoolTimeout limits how long one write to the file may take. On a node that is short of
	// memory, client writes may be waiting for it.
	spoolTimeout = 2 * time.Second
	// The file is synced after every spoolSync bytes, and the writer waits up to spoolSyncWait for
	// that.
	spoolSync     = 4 << 20
	spoolSyncWait = 50 * time.Millisecond
)

var errSpoolDamaged = errors.New("the disk has not stored the temporary copy of the keys correctly")

// NewSpool returns an empty Spool that will create its temporary file in dir. limit is the memory
// limit from which Longest is derived.
func NewSpool(dir string, limit int64, budget *store.Budget) *Spool {
	return &Spool{dir: dir, budget: budget, Longest: int(min(max(limit/128, 256<<10), 8<<20))}
}

// Add implements store.Sink. It encodes e into the current block, or keeps a reference to e if its
// value is large.
func (s *Spool) Add(e *cache.Element) {
	c := cache.Change{Op: cache.Put, Element: *e}
	switch {
	case e.State != cache.Live:
		c.Op, c.Element.Value = cache.Remove, cache.Value{}
	case e.Value.Size() > stringFactor*s.Longest, e.Value.Size() > s.Longest && store.IsCollection(&e.Value):
		s.budget.Pin()
		s.large = append(s.large, *e)
		return
	default:
		c.Element.Value = e.Value.Encoded()
	}
	var number uint64
	if members, ok := e.Value.Held.(*collection.Collection); ok && members.KeepsOrder() {
		number = orderedHash
	}
	s.records = changelog.Append(s.records, &c, number, e.Stamp.Node)
}

// Flush implements store.Sink. If the current block is full, Flush writes it to the temporary file,
// or keeps it in memory if the file has failed.
func (s *Spool) Flush() error {
	s.budget.Pace()
	if len(s.records) < spoolBlock {
		return nil
	}
	records := s.records
	s.records = records[:0]
	if s.failure == nil {
		s.failure = s.write(records)
	}
	if s.failure != nil {
		s.records = nil // do not reuse the buffer, which a stalled write may still be reading
	}
	if s.failure == nil {
		s.blocks = append(s.blocks, spooledBlock{length: len(records), checksum: crc32.ChecksumIEEE(records)})
		s.unsynced += len(records)
		if s.unsynced >= spoolSync {
			s.sync()
		}
		return nil
	}
	// A backup is needed most when the disk is failing, so fall back to memory. The spool's blocks
	// count as used memory, so this check stops it at half of the memory that would otherwise be
	// free.
	if s.budget.Limited() && s.inMemory >= s.budget.Unused() {
		return fmt.Errorf("neither memory nor a temporary file has space for a copy of the keys: %w", s.failure)
	}
	s.blocks = append(s.blocks, spooledBlock{records: string(records)})
	s.inMemory += int64(len(records))
	s.budget.Add(int64(len(records)))
	return nil
}

func (s *Spool) write(records []byte) (err error) {
	if s.file == nil {
		s.file, err = os.CreateTemp(s.dir, "lateral-image")
		if err != nil {
			s.file, err = os.CreateTemp("", "lateral-image")
		}
		if err != nil {
			return err
		}
		// Unlink the file at once, so that a crash leaves nothing behind. Close tries again, for
		// systems that cannot remove an open file.
		os.Remove(s.file.Name())
	}
	file, done := s.file, make(chan error, 1)
	// Write in a goroutine, because a write to a stalled disk cannot be interrupted.
	go func() {
		_, err := file.Write(records)
		done <- err
	}()
	select {
	case err := <-done:
		return err
	case <-time.After(spoolTimeout):
		return fmt.Errorf("the disk has accepted no data for %v", spoolTimeout)
	}
}

// sync starts a sync of the file unless one is running, and waits briefly for it to finish. The file
// need not be durable. But without syncs, the kernel would later write a gigabyte at once, and the
// log would have to wait for that. A slow or failing sync is no error, because the blocks stay
// readable in the page cache. Each detects a block that the kernel has dropped since.
func (s *Spool) sync() {
	s.unsynced = 0
	if s.synced == nil {
		file, synced := s.file, make(chan struct{}, 1)
		s.synced = synced
		go func() {
			file.Sync()
			synced <- struct{}{}
		}()
	}
	select {
	case <-s.synced:
		s.synced = nil
	case <-time.After(spoolSyncWait):
	}
}

// Each calls yield with every element, in the same order on every call. An element is valid only
// until yield returns, and its stamp has no writer.
func (s *Spool) Each(yield func(*cache.Element) bool) error {
	s.records = slices.Clone(s.records) // release the spare capacity left by the longest value
	var offset int64
	var read []byte
	for _, b := range append(slices.Clip(s.blocks), spooledBlock{records: borrow.String(s.records)}) {
		if b.length > 0 {
			read = slices.Grow(read[:0], b.length)[:b.length]
			if _, err := s.file.ReadAt(read, offset); err != nil {
				return err
			}
			if crc32.ChecksumIEEE(read) != b.checksum {
				return errSpoolDamaged
			}
			b.records, offset = borrow.String(read), offset+int64(b.length)
		}
		more, err := eachRecord(b.records, yield)
		borrow.Release(read)
		s.budget.Allocated(4 * len(b.records)) // estimate of the garbage from decoding collections
		s.budget.Pace()
		if !more {
			return err
		}
	}
	for _, e := range s.large {
		e.Stamp.Node = 0
		if !yield(&e) {
			break
		}
	}
	return nil
}

func eachRecord(records string, yield func(*cache.Element) bool) (more bool, err error) {
	var c cache.Change
	for records != "" {
		var number uint64
		c, number, records, err = changelog.Decode(records, 0, c.Element.Attr)
		if err == nil && number == orderedHash {
			c.Element.Value = collection.InOrder(c.Element.Value)
		}
		if err != nil || !yield(&c.Element) {
			return false, err
		}
	}
	return true, nil
}

func (s *Spool) Close() {
	if s.file != nil {
		vfs.CloseGradually(s.file)
		os.Remove(s.file.Name())
	}
	for range s.large {
		s.budget.Unpin()
	}
	s.budget.Add(-s.inMemory)
	*s = Spool{budget: s.budget}
}

// A Snapshot is the contents of a region at one point in time, both in memory and on disk. It has
// the methods of backup.DatabaseSnapshot.
type Snapshot interface {
	Take()
	Detach() error
	Each(now int64, yield func(*cache.Element) bool) error
	Close()
}

func LivesAt(e *cache.Element, now int64) bool {
	return e.State == cache.Live && !e.Attr.Expired(e.Stamp.UnixMilli(), e.Accessed, now)
}
