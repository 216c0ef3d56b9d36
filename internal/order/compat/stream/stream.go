// SPDX-License-Identifier: Apache-2.0

// Package stream applies a primary's log on another member, for as long as that travels in the mesh's log: beside
// hosts of c582e3b.
//
// Changes between two marks are staged, and applied together under the gate. They count as received, so an
// acknowledgement covers them; a writer waits for one that covers the end mark.
//
// Two parts serve the recovery. The end of the log is kept, to be relayed should the primary be lost
// (tail.go). And an element that a comparison brings ahead of the log waits for it (early.go).
package stream

import (
	"strings"
	"sync"
	"sync/atomic"

	"lateral/cache"
	"lateral/internal/changelog"
	"lateral/internal/order"
)

// A Link is a connection that has brought changes. R is its type for a region.
type Link[R any] interface {
	// ApplyLogged applies a change of the log, and ApplySynced an element of a comparison.
	ApplyLogged(caller uint64, now int64, r R, c *cache.Change) error
	ApplySynced(now int64, r R, c *cache.Change) error
	// CompareIfUnlinked reports whether its peer has no link at all now. The next one then starts a comparison.
	CompareIfUnlinked() bool
}

// A Stream is what this member holds of another's log apart from its regions. It outlasts links.
type Stream[R any] struct {
	order  *order.Order
	defers atomic.Bool // early is not empty

	sync.Mutex      // held while changes are applied, so it comes before the order's gate; guards what follows
	open       bool // a group has begun
	staged     []staged[R]
	newest     uint64 // the time of the newest version that has been applied
	early      []early[R]
	callers    map[string]uint64 // from notes, by the key of a change that has not arrived yet
	tail       tail
}

// New returns the Stream of a log of which nothing has been read.
func New[R any](o *order.Order) *Stream[R] { return &Stream[R]{order: o} }

// A staged change waits for the end of its group.
type staged[R any] struct {
	region R
	change cache.Change
	caller uint64
}

// maxKeptGroup bounds the changes for which room is kept between groups.
const maxKeptGroup = 4096

// ReceiveChange applies or stages a change of an ordered region. The caller holds the lock.
func (s *Stream[R]) ReceiveChange(l Link[R], now int64, r R, c *cache.Change) error {
	if s.open {
		s.staged = append(s.staged, staged[R]{region: r, change: *c, caller: s.takeCaller(c)})
		return nil
	}
	if !isEviction(c) { // a region postpones that by itself, and the link of a primary must not wait for a script
		gate := s.order.Gate()
		gate.RLock() // a transaction that only reads runs here, and must see no change
		defer gate.RUnlock()
	}
	s.newest = max(s.newest, changelog.TimeOf(&c.Element))
	return l.ApplyLogged(s.takeCaller(c), now, r, c)
}

// isEviction reports whether a change of an ordered region is the notice of an eviction.
func isEviction(c *cache.Change) bool { return c.Op == cache.Remove && c.Hash != 0 }

// ReceiveMark begins or applies a group, or keeps a note. The caller holds the lock.
func (s *Stream[R]) ReceiveMark(l Link[R], now int64, mark string) error {
	if mark == order.BeginMark {
		s.open = true
		return nil
	}
	if key, caller, isNote := s.order.ReadNote(mark); isNote {
		s.noteCaller(key, caller)
		return nil
	}
	err := s.order.Apply(mark, func() error {
		for i := range s.staged {
			c := &s.staged[i]
			s.newest = max(s.newest, changelog.TimeOf(&c.change.Element))
			if err := l.ApplyLogged(c.caller, now, c.region, &c.change); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil { // the mark comes again by the next link
		return err
	}
	clear(s.staged)
	s.open, s.staged = false, s.staged[:0]
	if cap(s.staged) > maxKeptGroup {
		s.staged = nil
	}
	return nil
}

// EndFrame follows the changes of a frame, and keeps its records. The caller holds the lock.
func (s *Stream[R]) EndFrame(now int64, first, last uint64, records string) {
	if len(s.early) > 0 {
		s.release(now, func(e *early[R]) bool { return changelog.TimeOf(&e.change.Element) <= s.newest })
	}
	s.tail.add(piece{first, last, records})
}

// FailFrame drops the tail, which would have a hole. The caller holds the lock.
func (s *Stream[R]) FailFrame() { s.tail.trim(order.KeepNothing) }

// Gap drops the open group and the tail when changes are skipped. The caller holds the lock.
func (s *Stream[R]) Gap(now int64) {
	s.open, s.staged = false, nil
	s.newest = max(s.newest, cache.StampAt(now, 0).Time)
	s.tail.trim(order.KeepNothing)
}

// maxCallers bounds the notes of writes that have changed nothing.
const maxCallers = 256

func (s *Stream[R]) noteCaller(key string, caller uint64) {
	if s.callers == nil || len(s.callers) >= maxCallers {
		s.callers = map[string]uint64{}
	}
	if caller != 0 {
		s.callers[strings.Clone(key)] = caller
	}
}

func (s *Stream[R]) takeCaller(c *cache.Change) uint64 {
	if len(s.callers) == 0 {
		return 0
	}
	caller := s.callers[c.Element.Key]
	delete(s.callers, c.Element.Key)
	return caller
}
