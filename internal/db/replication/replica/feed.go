// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"slices"
	"sync"
	"sync/atomic"

	"lateral/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/db/replication/view"
	"lateral/internal/storage/changelog"
)

// The kinds of frames. These are wire numbers.
const (
	startFrame = iota + 1
	namesFrame
	changesFrame
	keysFrame
	filledFrame
	awaitedFrame
	valueRefsFrame
)

// A startPayload is the first frame of a feed.
type startPayload struct {
	Position view.Position `json:"position"`
	Owner    cache.NodeID  `json:"owner"`
	FullSync bool          `json:"refill,omitempty"`
}

// An Emit takes a frame in two parts, and keeps neither.
type Emit func(head, body []byte)

// A Feed is the primary's side of one subscription. One goroutine at a time uses it.
type Feed struct {
	log       *Log
	id        uint64
	start     *startPayload // nil once it is sent
	cursor    *changelog.Cursor
	sent      atomic.Uint64 // the index of the last record
	committed uint64        // as the follower knows it
	names     int
	awaited   []cache.NodeID // as the follower knows them
	head      []byte
	valueRefs valueRefs
}

// Resume returns a feed of the records after a position. It fails if the log no longer has them.
func (l *Log) Resume(subscription uint64, from view.Position) (*Feed, error) {
	cursor, err := l.cursor(from.Index)
	if err != nil {
		return nil, err
	}
	f := &Feed{log: l, id: subscription, start: &startPayload{Position: from, Owner: l.records.Owner()}, cursor: cursor}
	f.sent.Store(from.Index)
	return f, nil
}

// Sent returns the index of the last record that has been emitted. Any goroutine may call it.
func (f *Feed) Sent() uint64 { return f.sent.Load() }

func (f *Feed) begin(kind byte) []byte {
	f.head = binary.AppendUvarint(append(f.head[:0], kind), f.id)
	return f.head
}

// Next emits the next records up to an index, and reports whether more are left. The other copies have the log up to committed.
func (f *Feed) Next(upTo, committed uint64, emit Emit) (more bool, err error) {
	f.emitStart(emit)
	if f.Sent() >= upTo && committed > f.committed {
		f.emitChanges(committed, nil, emit)
	}
	if f.Sent() >= upTo {
		return false, nil
	}
	records, _, count, err := f.cursor.ReadAtMost(upTo - f.Sent())
	if err != nil || count == 0 {
		return false, err
	}
	for _, name := range f.log.records.Names(f.names) {
		emit(valuecodec.AppendText(f.begin(namesFrame), name), nil)
		f.names++
	}
	first := f.Sent() + 1
	due := f.valueRefs.take(first, f.sent.Add(count))
	if len(due) > 0 {
		f.emitValueRefs(committed, first, records, due, emit)
	} else {
		f.emitChanges(committed, records, emit)
	}
	return f.Sent() < upTo, nil
}

// Await names the other copies that the records up to an index have to reach. It precedes each Next.
func (f *Feed) Await(upTo uint64, copies []cache.NodeID, emit Emit) {
	if slices.Equal(copies, f.awaited) || f.Sent() > upTo { // a refill sends records that are not in the files yet
		return
	}
	f.emitStart(emit)
	f.awaited = slices.Clone(copies)
	frame := f.begin(awaitedFrame)
	for _, process := range copies {
		frame = binary.BigEndian.AppendUint64(frame, uint64(process))
	}
	emit(frame, nil)
}

func (f *Feed) emitStart(emit Emit) {
	if f.start != nil {
		text, _ := json.Marshal(f.start) // numbers cannot fail
		emit(f.begin(startFrame), text)
		f.start = nil
	}
}

func (f *Feed) emitChanges(committed uint64, records []byte, emit Emit) {
	f.committed = committed
	f.head = binary.AppendUvarint(f.begin(changesFrame), committed)
	emit(f.head, records)
}

// A FullSync is a feed while it sends the keys. Its caller reads them in steps: Begin, any number of Append, End,
// and then Append and Flush for values that cannot change.
type FullSync struct {
	*Feed
	commandLock sync.Locker
	emit        Emit
	flush       func() error

	at      uint64 // the end of the log at the last step
	region  string
	records []byte
}

// FullSync begins one. gate keeps all writers out. flush may wait until emitted frames have been sent.
func (l *Log) FullSync(subscription uint64, commandLock sync.Locker, emit Emit, flush func() error) (*FullSync, error) {
	commandLock.Lock()
	defer commandLock.Unlock()
	from, _ := l.Position()
	f, err := l.Resume(subscription, from)
	if err != nil {
		return nil, err
	}
	f.start.FullSync = true
	return &FullSync{Feed: f, commandLock: commandLock, emit: emit, flush: flush}, nil
}

// Begin keeps writers out until End. The records of the last step have been flushed.
func (r *FullSync) Begin(region string) {
	r.commandLock.Lock()
	r.region, r.at = region, r.log.Index()
}

// SetRegion names that of the next records of a step. The others have been flushed.
func (r *FullSync) SetRegion(region string) { r.region = region }

// End lets the writers go on.
func (r *FullSync) End() { r.commandLock.Unlock() }

// Append copies a record of a snapshot.
func (r *FullSync) Append(kind byte, c cache.Change) {
	r.records = changelog.Append(append(r.records, kind), &c, 0, r.log.records.Owner())
}

// Flush sends the log up to the last step, and then the records.
func (r *FullSync) Flush() (err error) {
	for more := true; more && err == nil; {
		more, err = r.Next(r.at, 0, r.emit)
		err = cmp.Or(err, r.flush())
	}
	for rest := r.records; len(rest) > 0 && err == nil; {
		size := leadingRecords(rest)
		r.emit(valuecodec.AppendText(r.begin(keysFrame), r.region), rest[:size])
		rest, err = rest[size:], r.flush()
	}
	r.records = r.records[:0]
	return err
}

// keysFrameSize is exceeded by one record at most.
const keysFrameSize = 256 << 10

func leadingRecords(records []byte) (size int) {
	for size < min(len(records), keysFrameSize) {
		length, width := binary.Uvarint(records[size+1:])
		size += 1 + width + int(length)
	}
	return size
}

// Finish follows the last step.
func (r *FullSync) Finish() error {
	if err := r.Flush(); err != nil {
		return err
	}
	r.emit(r.begin(filledFrame), nil)
	return nil
}
