// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"math"
	"sync"
	"sync/atomic"

	"lateral/cache"
	"lateral/internal/db/replication/view"
	"lateral/internal/storage/changelog"
)

// The first byte of a mark. The first two enclose changes that are applied together.
const (
	BeginMark    = 1
	EndMark      = 2
	CompareMark  = 4 // outside a group; see Target.Compare
	PositionMark = 5 // the rest says what a backing tier has of the mark's region; Target.Apply gets it among the changes
)

// A Log is the position of this host's copy, and the latest records before it. Its methods may be called concurrently.
type Log struct {
	records *changelog.Log
	offset  atomic.Uint64 // from an index to the number of its record

	mu            sync.Mutex // guards what follows, and the end of records
	end           view.Position
	groupBoundary view.Position // before the open group, or end
	open          bool
	partial       bool // a refill is under way

	earliest   view.EpochID // see Rename
	earliestAt view.Position

	// partsBegin is the beginning of the latest value that has arrived in parts. Only its last part shows whether it is
	// a patch, which begins with the length of its result. That part may come with a later subscription, so the field
	// is kept here. It belongs to the goroutine of the subscription, and mu does not guard it.
	partsBegin string

	// These are tickets. One has the number of refills above the index, so it is valid for one history.
	last      atomic.Uint64
	committed atomic.Uint64 // all other copies have the log up to here
	lastWhole atomic.Uint64 // see NoteWhole
	anyKey    atomic.Uint64 // the last change of many keys
	byKey     keyTickets    // the last change of each key
}

const (
	indexBits = 48
	indexMask = 1<<indexBits - 1
	// voidTicket is that of a read during a refill.
	voidTicket = math.MaxUint64
)

// NewLog returns the log of a host without a copy. records is empty, and used by nothing else.
func NewLog(records *changelog.Log) *Log { return &Log{records: records} }

// Reset drops the records, and gives the log the position of another copy.
func (l *Log) Reset(p view.Position, partial bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.open {
		l.records.Group(false)
	}
	l.records.Drop()
	l.offset.Store(l.records.Next() - 1 - p.Index)
	l.end, l.groupBoundary, l.open, l.partial = p, p, false, partial
	base := l.last.Load() | indexMask + 1
	l.anyKey.Store(voidTicket)
	l.last.Store(base + p.Index)
	l.committed.Store(base)
	l.byKey.clear()
	if !partial {
		l.anyKey.Store(l.last.Load())
	}
}

// complete ends a refill, which may have brought changes that other copies lack.
func (l *Log) complete() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.partial = false
	l.anyKey.Store(l.last.Load())
}

// Continue names the epoch whose log follows. What an earlier primary has said of later records is void.
func (l *Log) Continue(e view.EpochID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.end.Epoch, l.end.Inexact, l.end.Lacking = e, false, false
	l.groupBoundary.Epoch, l.groupBoundary.Inexact, l.groupBoundary.Lacking = e, false, false
	l.committed.Store(min(l.committed.Load(), l.last.Load()))
}

// Position returns that of the last whole group. It is zero during a refill.
func (l *Log) Position() (p view.Position, partial bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.partial {
		return p, true
	}
	p = l.groupBoundary
	if p == l.earliestAt { // else a writer of the old epoch has come after Rename
		p.Epoch = l.earliest
	}
	return p, false
}

// Index returns that of the last record.
func (l *Log) Index() uint64 { return l.last.Load() & indexMask }

// Append adds a change or a mark, before a reader can see its effect. head is the portable one of its record, or "".
func (l *Log) Append(c *cache.Change, head string) (index uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.records.AppendEncoded(c, head)
	l.end.Index++
	ticket := l.last.Add(1)
	e := &c.Element
	switch {
	case changelog.IsMark(c):
		l.noteMark(e.Value.Bytes)
	case c.Op == cache.Put || (c.Op == cache.Remove && !cache.IsPrefix(e.Key)):
		l.byKey.store(e.Key, ticket)
	case !l.partial:
		l.anyKey.Store(ticket)
	}
	if !changelog.IsMark(c) {
		l.end.Writes++
		l.end.Time = max(l.end.Time, changelog.TimeOf(e))
	}
	if !l.open {
		l.groupBoundary = l.end
	}
	return l.end.Index
}

func (l *Log) noteMark(mark string) {
	if (l.open && isMark(mark, EndMark)) || (!l.open && isMark(mark, BeginMark)) {
		l.open = !l.open
		l.records.Group(l.open)
	}
}

func isMark(mark string, kind byte) bool { return mark != "" && mark[0] == kind }

// cursor returns a reader of the records after an index.
func (l *Log) cursor(after uint64) (*changelog.Cursor, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if after > l.end.Index || l.end.Index-after >= l.records.Next() {
		return nil, changelog.ErrGap
	}
	return l.records.Cursor(l.records.Next() - (l.end.Index - after))
}

// Trim lets the records up to an index go, but for a few megabytes.
func (l *Log) Trim(index uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	last := l.records.Next() - 1
	l.records.Trim(last - min(last, l.end.Index-min(index, l.end.Index)))
}

// Pin keeps the records after an index whatever their size, or none with the largest uint64. Their writers
// wait meanwhile, which bounds them.
func (l *Log) Pin(index uint64) { l.records.Pin(l.numberAfter(index)) }

// Retain is Pin for records that do not block writers. They may take so many bytes beyond the limit.
func (l *Log) Retain(index uint64, bytes int) { l.records.Retain(l.numberAfter(index), bytes) }

// BytesAfter returns about the size of the records after an index.
func (l *Log) BytesAfter(index uint64) int { return l.records.BytesFrom(l.numberAfter(index)) }

func (l *Log) numberAfter(index uint64) uint64 {
	if index == math.MaxUint64 {
		return index
	}
	return uint64(max(int64(index+l.offset.Load()), 0)) + 1
}

// Commit records that all other copies have the log up to an index.
func (l *Log) Commit(index uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	was := l.committed.Load()
	l.committed.Store(max(was, was&^indexMask|index&indexMask))
}

// Committed returns the largest index that Commit was given.
func (l *Log) Committed() uint64 { return l.committed.Load() & indexMask }

// Uncommitted returns a ticket if a key may have a change that another copy lacks, and else 0.
func (l *Log) Uncommitted(key string) (ticket uint64) {
	if l.UncommittedAny() == 0 {
		return 0
	}
	return l.ifUncommitted(l.byKey.load(key))
}

// UncommittedAny is Uncommitted for all keys.
func (l *Log) UncommittedAny() (ticket uint64) { return l.ifUncommitted(l.last.Load()) }

func (l *Log) ifUncommitted(ticket uint64) uint64 {
	ticket = max(ticket, l.anyKey.Load())
	if ticket <= l.committed.Load() {
		return 0
	}
	return ticket
}

// NoteWhole records that the copy has the effects of all records, and that they end no group halfway.
func (l *Log) NoteWhole() { l.lastWhole.Store(l.last.Load()) }

// LastWhole returns the ticket of the last NoteWhole.
func (l *Log) LastWhole() uint64 { return l.lastWhole.Load() }

// UnchangedSince reports whether no record after a ticket can concern a key.
func (l *Log) UnchangedSince(ticket uint64, key string) bool {
	return max(l.byKey.load(key), l.anyKey.Load()) <= ticket
}

// IndexOf returns what a ticket waits for. It is invalid if the copy has been dropped since.
func (l *Log) IndexOf(ticket uint64) (index uint64, valid bool) {
	return ticket & indexMask, ticket != voidTicket && ticket>>indexBits == l.last.Load()>>indexBits
}

// Rename names the position by the earliest epoch of a view, which another branch may have too.
func (l *Log) Rename(v *view.View) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.earliestAt != l.groupBoundary {
		l.earliest, l.earliestAt = v.Earliest(l.groupBoundary).Epoch, l.groupBoundary
	}
}
