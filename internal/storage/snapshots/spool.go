// SPDX-License-Identifier: Apache-2.0

// Package snapshots keeps the keys of one moment for a slow reader, such as a backup.
package snapshots

import (
	"fmt"
	"os"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// A Spool is the store.Sink of an image. It keeps the elements in a temporary file, so a slow reader
// costs no memory, however much is overwritten meanwhile.
type Spool struct {
	dir     string
	budget  *store.Budget
	Longest int // of the collections that are copied; a string needs no encoding, and may have stringFactor times that

	records []byte // of package changelog; they follow the blocks
	blocks  []spooledBlock
	large   []cache.Element // shared with the region: reading a copy back would take as much memory

	file     *os.File // nil until the first block
	failure  error    // of the file; later blocks stay in memory
	inMemory int64    // their bytes, which the budget counts
}

// A spooledBlock is either records, or their length in the file.
type spooledBlock struct {
	records string
	length  int
}

const (
	spoolBlock   = 64 << 10
	stringFactor = 4
	// orderedHash stands in place of the region's number in the record of a hash that keeps the order of its fields.
	orderedHash = 1
	// spoolTimeout is how long one write may take. Writers of a full node may be waiting for it.
	spoolTimeout = 2 * time.Second
)

func NewSpool(dir string, limit int64, budget *store.Budget) *Spool {
	return &Spool{dir: dir, budget: budget, Longest: int(min(max(limit/128, 256<<10), 8<<20))}
}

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
		s.records = nil // a stalled write may still read it
	}
	if s.failure == nil {
		s.blocks = append(s.blocks, spooledBlock{length: len(records)})
		return nil
	}
	// A backup is needed most when the disk fails. It may take half of the room that data has left.
	if s.budget.Limited() && s.inMemory >= s.budget.Unused() {
		return fmt.Errorf("neither memory nor a temporary file has room for a copy of the keys: %w", s.failure)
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
		os.Remove(s.file.Name()) // so that a crash leaves nothing; close tries again where an open file cannot be removed
	}
	file, done := s.file, make(chan error, 1)
	go func() { // nothing interrupts a write to a stalled disk
		_, err := file.Write(records)
		done <- err
	}()
	select {
	case err := <-done:
		return err
	case <-time.After(spoolTimeout):
		return fmt.Errorf("the disk has taken nothing for %v", spoolTimeout)
	}
}

// Each yields the elements, in the same order each time. They are only lent, and their stamps have no writer.
func (s *Spool) Each(yield func(*cache.Element) bool) error {
	s.records = slices.Clone(s.records) // without the room of the longest value
	var offset int64
	var read []byte
	for _, b := range append(slices.Clip(s.blocks), spooledBlock{records: borrow.String(s.records)}) {
		if b.length > 0 {
			read = slices.Grow(read[:0], b.length)[:b.length]
			if _, err := s.file.ReadAt(read, offset); err != nil {
				return err
			}
			b.records, offset = borrow.String(read), offset+int64(b.length)
		}
		more, err := eachRecord(b.records, yield)
		borrow.Release(read)
		s.budget.Allocated(4 * len(b.records)) // by the reader of a collection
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
		s.file.Close()
		os.Remove(s.file.Name())
	}
	for range s.large {
		s.budget.Unpin()
	}
	s.budget.Add(-s.inMemory)
	*s = Spool{budget: s.budget}
}

// An Snapshot is what a region held at one moment, in memory and on disks. It is a backup.DatabaseSnapshot.
type Snapshot interface {
	Take()
	Detach() error
	Each(now int64, yield func(*cache.Element) bool) error
	Close()
}

func LivesAt(e *cache.Element, now int64) bool {
	return e.State == cache.Live && !e.Attr.Expired(e.Stamp.UnixMilli(), e.Accessed, now)
}
