// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"slices"
	"sync"
	"sync/atomic"

	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/db/replication/view"
	"lateral/internal/storage/changelog"
)

// The kinds of frames. The values are part of the wire format.
const (
	startFrame = iota + 1
	namesFrame
	changesFrame
	keysFrame
	filledFrame
	awaitedFrame
	valueRefsFrame
)

// A startPayload is the JSON body of a feed's first frame.
type startPayload struct {
	Position view.Position `json:"position"`
	Owner    cache.NodeID  `json:"owner"`
	FullSync bool          `json:"refill,omitempty"`
}

// An Emit sends a frame that consists of head followed by body. It retains neither slice.
type Emit func(head, body []byte)

// A Feed streams the log to one subscription, on the primary. Only one goroutine at a time may use
// it.
type Feed struct {
	log       *Log
	id        uint64
	start     *startPayload // nil once it has been sent
	cursor    *changelog.Cursor
	sent      atomic.Uint64 // the index of the last record emitted
	committed uint64        // the commit index last sent
	names     int
	awaited   []cache.NodeID // the list last sent by Await: the other replicas that writes wait for
	head      []byte
	valueRefs valueRefs
}

// Resume returns a feed of the records after a position. It fails if the log no longer has those
// records.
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

// Next emits the next records, not beyond the index upTo, and reports whether more remain. The
// argument committed is the commit index to report to the replica. If only the commit index has
// advanced, Next emits a frame without records.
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
	// Records refer to regions by number, so send new region names first.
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

// Await tells the replica which other replicas must have a record before it is committed, if that
// list has changed. The list covers the records through the index upTo. Await must be called before
// each Next.
func (f *Feed) Await(upTo uint64, copies []cache.NodeID, emit Emit) {
	// Send nothing if the list is unchanged, or if the feed is already beyond upTo. That can happen
	// after a full sync, which also sends records that are not in the primary's files yet.
	if slices.Equal(copies, f.awaited) || f.Sent() > upTo {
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
		text, _ := json.Marshal(f.start) // marshaling a startPayload cannot fail
		emit(f.begin(startFrame), text)
		f.start = nil
	}
}

func (f *Feed) emitChanges(committed uint64, records []byte, emit Emit) {
	f.committed = committed
	f.head = binary.AppendUvarint(f.begin(changesFrame), committed)
	emit(f.head, records)
}

// A FullSync is a feed that is sending all keys. The caller reads the keys in steps. Each step is
// Begin, any number of Append calls, and End. Values that cannot change may also be appended after
// End. Flush then sends the step.
type FullSync struct {
	*Feed
	commandLock sync.Locker
	emit        Emit
	flush       func() error

	at      uint64 // the end of the log when the last step began
	region  string
	records []byte
}

// FullSync starts a full sync at the current end of the log. commandLock must exclude all writers.
// flush may wait until the emitted frames have been sent.
func (l *Log) FullSync(subscription uint64, commandLock sync.Locker, emit Emit, flush func() error) (*FullSync, error) {
	commandLock.Lock()
	defer commandLock.Unlock()
	from, _ := l.Position()
	return l.Rewind(subscription, from, commandLock, emit, flush)
}

// Begin starts a step, and locks writers out until End. The records of the previous step must have
// been flushed.
func (r *FullSync) Begin(region string) {
	r.commandLock.Lock()
	r.region, r.at = region, r.log.Index()
}

// SetRegion sets the region of the step's next records. The earlier records must have been flushed.
func (r *FullSync) SetRegion(region string) { r.region = region }

// End lets writers continue.
func (r *FullSync) End() { r.commandLock.Unlock() }

// Append adds a copy of a snapshot record to the current step.
func (r *FullSync) Append(kind byte, c cache.Change) {
	r.records = changelog.Append(append(r.records, kind), &c, 0, r.log.records.Owner())
}

// Flush sends the log up to the position of the current step, and then the step's records.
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

// keysFrameSize is the target size of a keys frame. A frame exceeds it by at most one record.
const keysFrameSize = 256 << 10

func leadingRecords(records []byte) (size int) {
	for size < min(len(records), keysFrameSize) {
		length, width := binary.Uvarint(records[size+1:])
		size += 1 + width + int(length)
	}
	return size
}

// Finish flushes the last step, and tells the replica that the full sync is complete.
func (r *FullSync) Finish() error {
	if err := r.Flush(); err != nil {
		return err
	}
	r.emit(r.begin(filledFrame), nil)
	return nil
}
