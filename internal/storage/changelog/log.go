// SPDX-License-Identifier: Apache-2.0

package changelog

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"lateral/internal/base/cache"
	"lateral/internal/base/invariant"
	"lateral/internal/base/sleep"
)

// DefaultLimit is the default size of a log, in bytes. At 1,000 changes of 1 KiB per second, a peer
// can be disconnected for a minute without missing any.
const DefaultLimit = 64 << 20

// The log is stored in chunks of chunkSize bytes. That is also the most that a link writes at once,
// except for a single larger record, and the most that a stalled cursor keeps alive beyond the
// log's limit. The log drops whole chunks, so small logs use smaller chunks.
const (
	chunkSize     = 256 << 10
	minChunk      = 4 << 10
	minChunkCount = 8 // minimum number of chunks, unless they would be smaller than minChunk
)

// ErrGap is returned when changes that a cursor has not read are no longer in the log.
var ErrGap = errors.New("changes fell off the tail of the log")

// A Log is the bounded change log of one endpoint. Its methods are safe for concurrent use. Run
// must be running, so that waiting cursors are woken.
type Log struct {
	owner      cache.NodeID
	chunkBytes int // size of a normal chunk

	mu     sync.Mutex // guards the fields below
	limit  int
	chunks []*chunk // oldest first
	// spare holds the buffers of dropped chunks for reuse. Allocating a new buffer for every chunk
	// would double the garbage that a write produces.
	spare     [][]byte
	newest    uint64 // the latest stamp time of any change appended
	reserved  []byte // buffer that Reserve has preallocated for a large change, or nil
	next      uint64 // sequence number of the next change; the first is 1
	bytes     int    // total size of the records
	allocated int    // total capacity of the chunks; the limit applies to this
	// changes are being appended that readers must receive in full; see Group
	grouping    bool
	groupBytes  int    // bytes allocated by the open group
	excess      int    // bytes by which allocated may exceed limit, because of a large group
	retained    uint64 // from this sequence number on, changes may exceed limit by retainBytes
	retainBytes int
	numbers     map[string]uint64
	names       []string
	// lastRegion is the region number of the last change, which the next change usually shares.
	lastRegion  uint64
	wake        chan struct{} // closed and replaced to wake the waiting cursors
	waiting     int           // number of cursors waiting on wake
	wakePending bool          // changes were appended without waking the cursors

	pinned    atomic.Uint64 // changes from this sequence number on are kept; 0 until Pin is called
	poked     atomic.Bool
	poke      chan struct{}
	needsTrim chan struct{} // signalled when Trim should be called; capacity 1
}

// A chunk holds consecutive records. It is only appended to, and its existing bytes do not change
// while a reader uses them.
type chunk struct {
	first   uint64 // sequence number of the first change
	count   uint64
	buf     []byte
	readers int // number of readers that may still use buf
	// If value is not empty, the chunk holds a single record. The record's value is in this field,
	// and the rest is in buf. See SharesValue.
	value       string
	isLaterPart bool // value is a part of a split value, but not the first part
}

func (k *chunk) size() int   { return len(k.buf) + len(k.value) }
func (k *chunk) memory() int { return cap(k.buf) + len(k.value) }

// New returns a log for the changes made by owner. The log uses up to limit bytes of memory, or
// more if the latest change alone needs more. A limit of 0 selects DefaultLimit.
func New(owner cache.NodeID, limit int) *Log {
	if limit <= 0 {
		limit = DefaultLimit
	}
	return &Log{owner: owner, limit: limit, chunkBytes: min(chunkSize, max(minChunk, limit/minChunkCount)), next: 1, numbers: map[string]uint64{},
		wake: make(chan struct{}), poke: make(chan struct{}, 1), needsTrim: make(chan struct{}, 1)}
}

// SetLimit changes the limit, and drops the oldest changes beyond it.
func (l *Log) SetLimit(limit int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.limit = limit
	l.fitLocked()
}

// Retain allows the log to exceed its limit by up to extraBytes, in order to keep the changes from
// sequence number seq onwards. It also bounds the excess that a large Group has left behind.
func (l *Log) Retain(seq uint64, extraBytes int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.retained, l.retainBytes = seq, extraBytes
	if !l.grouping {
		l.excess = min(l.excess, l.limit+extraBytes)
	}
	l.fitLocked()
}

// BytesFrom returns the total size of the chunks that hold the changes from sequence number seq
// onwards.
func (l *Log) BytesFrom(seq uint64) (bytes int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, k := range slices.Backward(l.chunks) {
		if k.first+k.count <= seq {
			break
		}
		bytes += k.size()
	}
	return bytes
}

// mustDrop reports whether the oldest chunk must be dropped before a chunk of the given size can be
// allocated.
func (l *Log) mustDrop(oldest *chunk, bytes int) bool {
	beyond := l.excess
	if oldest.first+oldest.count > l.retained {
		beyond = max(beyond, l.retainBytes)
	}
	return l.allocated+bytes > l.limit+beyond && !l.isPinned(oldest)
}

func (l *Log) fitLocked() {
	drop := 0
	for drop < len(l.chunks)-1 && l.mustDrop(l.chunks[drop], 0) {
		l.release(l.chunks[drop])
		drop++
	}
	if drop > 0 {
		l.chunks = slices.Clone(l.chunks[drop:])
	}
	if invariant.Enabled {
		l.checkChunks()
	}
}

// Memory returns the bytes that the log has allocated.
func (l *Log) Memory() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.allocated + len(l.spare)*l.chunkBytes
}

// Owner returns the writer of this log's changes.
func (l *Log) Owner() cache.NodeID { return l.owner }

// Append adds a change and returns its sequence number. It never waits for a reader. If c.More says
// that more changes will follow, waiting readers are not woken, although a reader that is already
// running will see the change.
func (l *Log) Append(c *cache.Change) uint64 { return l.AppendEncoded(c, "") }

// AppendEncoded adds a change and returns its sequence number. If the caller has already encoded
// the record without its value (AppendHead with NoOwner), it passes that as head. Otherwise head is
// "".
func (l *Log) AppendEncoded(c *cache.Change, head string) uint64 {
	l.mu.Lock()
	if SharesValue(c, head) {
		l.appendShared(c, head)
	} else {
		l.appendCopy(c, head)
	}
	l.newest = max(l.newest, c.Element.Stamp.Time, c.Element.LifeTime())
	seq := l.next
	l.next++
	if l.wakePending = l.wakePending || c.More; c.More {
		l.mu.Unlock()
		return seq
	}
	l.wakeAndUnlock()
	return seq
}

func (l *Log) appendCopy(c *cache.Change, head string) {
	k := l.chunkWithSpace(len(c.Element.Key) + len(c.Element.Value.Bytes) + len(tagsOf(c)) + recordOverhead)
	before := len(k.buf)
	k.buf = AppendOrCopy(k.buf, c, head, l.regionNumber(c.Region), l.owner)
	k.count++
	l.bytes += len(k.buf) - before
}

func (l *Log) appendShared(c *cache.Change, head string) {
	k := &chunk{first: l.next, count: 1, buf: slices.Clip(CopyHead(nil, head, l.regionNumber(c.Region))), value: c.Element.Value.Bytes}
	_, first := FirstPart(c.Hash)
	k.isLaterPart = !first
	l.push(k, l.dropFor(k.memory()))
	l.bytes += k.size()
}

// Newest returns the latest stamp time of any write or TTL change that has been appended, or 0.
func (l *Log) Newest() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.newest
}

// Reserve preallocates the buffer for one large change, given the total size of its key and value.
// It replaces any earlier reservation, and 0 cancels the reservation. Reserve exists because Append
// runs under its caller's locks, where allocating megabytes could spend tens of milliseconds
// assisting the garbage collector.
func (l *Log) Reserve(bytes int) {
	var buf []byte
	if bytes > l.chunkBytes {
		buf = make([]byte, 0, bytes+recordOverhead)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.reserved = buf
}

// regionNumber returns the number of a region, and assigns one if the region is new.
func (l *Log) regionNumber(region string) uint64 {
	if len(l.names) > 0 && l.names[l.lastRegion] == region {
		return l.lastRegion
	}
	var known bool
	if l.lastRegion, known = l.numbers[region]; !known {
		l.lastRegion = uint64(len(l.names))
		l.names, l.numbers[region] = append(l.names, region), l.lastRegion
	}
	return l.lastRegion
}

// Tell wakes the readers if changes were appended with cache.Change.More and the readers have not
// been woken since.
func (l *Log) Tell() {
	l.mu.Lock()
	if !l.wakePending {
		l.mu.Unlock()
		return
	}
	l.wakeAndUnlock()
}

// wakeAndUnlock wakes the waiting cursors, or asks Run to do so if there are many, and unlocks
// l.mu.
func (l *Log) wakeAndUnlock() {
	l.wakePending = false
	many := l.waiting > fewWaiting
	if !many {
		l.wakeLocked()
	}
	l.mu.Unlock()
	if many && !l.poked.Load() && !l.poked.Swap(true) {
		l.poke <- struct{}{} // cannot block: poked was false
	}
}

// fewWaiting is the maximum number of waiting cursors that the writer wakes itself, which saves a
// goroutine switch. If there are more, Run wakes them.
const fewWaiting = 4

// wakeLocked wakes the cursors that wait.
func (l *Log) wakeLocked() {
	if l.waiting > 0 {
		close(l.wake)
		l.wake, l.waiting = make(chan struct{}), 0
	}
}

// chunkWithSpace returns the last chunk, after making sure that it has space for n more bytes. If
// necessary it starts a new chunk and drops old ones.
func (l *Log) chunkWithSpace(n int) *chunk {
	if len(l.chunks) > 0 {
		if k := l.chunks[len(l.chunks)-1]; cap(k.buf)-len(k.buf) >= n {
			return k
		}
	}
	size := max(l.chunkBytes, n)
	// Use the buffer from Reserve if this is a large change of about the reserved size.
	var reserved []byte
	if n > l.chunkBytes && n <= cap(l.reserved) && n > cap(l.reserved)/2 {
		reserved, l.reserved = l.reserved, nil
		size = cap(reserved)
	}
	// Drop old chunks first, so that the new chunk can reuse one of their buffers.
	dropped := l.dropFor(size)
	k := &chunk{first: l.next}
	if reserved != nil {
		k.buf = reserved
	} else if len(l.spare) > 0 && size == l.chunkBytes {
		k.buf = l.takeSpare()
	} else {
		k.buf = make([]byte, 0, size)
	}
	l.push(k, dropped)
	if invariant.Enabled {
		l.checkChunks()
	}
	return k
}

// takeSpare removes and returns a spare buffer. If the log is over its limit only because of its
// spare buffers, takeSpare also frees a second one. Otherwise the buffers left by a burst would
// stay forever, because a full log drops one chunk, and so gains one spare, for each buffer that it
// takes.
func (l *Log) takeSpare() []byte {
	kept := len(l.spare) - 1
	taken := l.spare[kept]
	excessive := l.allocated < l.limit && l.allocated+len(l.spare)*l.chunkBytes > l.limit
	if kept > 0 && excessive {
		kept--
	}
	l.spare = slices.Delete(l.spare, kept, len(l.spare))
	return taken
}

// dropFor releases as many of the oldest chunks as needed to allocate size bytes, and returns their
// number. The caller must pass that number to push, which removes them from l.chunks.
func (l *Log) dropFor(size int) int {
	l.adjustExcess(size)
	drop := 0
	for drop < len(l.chunks) && l.mustDrop(l.chunks[drop], size) {
		l.release(l.chunks[drop])
		drop++
	}
	if l.allocated > l.keepBytes() {
		sleep.Wake(l.needsTrim)
	}
	return drop
}

func (l *Log) push(k *chunk, dropped int) {
	l.allocated += k.memory()
	if dropped > 0 {
		l.chunks = slices.Clone(l.chunks[dropped:])
	}
	l.chunks = append(l.chunks, k)
}

// Group opens or closes a group of changes that readers must receive in full. Such changes arrive
// faster than a link can send them, so the log may exceed its limit by the size of the group. That
// allowance shrinks to zero as the same amount is appended after the group.
func (l *Log) Group(open bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if invariant.Enabled {
		l.checkGroup(open)
	}
	l.grouping, l.groupBytes = open, 0
}

// Pin keeps all changes from sequence number seq onwards, even beyond the limit. It is for logs
// whose readers need an expensive sync if they miss a change. A pinned log may also exceed its
// limit for a single large change, as it may for a Group.
func (l *Log) Pin(seq uint64) { l.pinned.Store(seq) }

func (l *Log) isPinned(k *chunk) bool {
	from := l.pinned.Load()
	return from != 0 && k.first+k.count > from
}

// adjustExcess updates how far the log may exceed its limit, before a chunk of the given size is
// added. The allowance grows while a Group is open, and shrinks again as later chunks are added.
func (l *Log) adjustExcess(size int) {
	if l.grouping {
		l.groupBytes += size
	}
	l.excess = max(l.excess-size, l.groupBytes-l.chunkBytes, 0)
	if l.pinned.Load() != 0 && size > l.limit/2 {
		l.excess = max(l.excess, size)
	}
}

// release subtracts a dropped chunk from the log's totals, and keeps its buffer as a spare if no
// reader uses it.
func (l *Log) release(k *chunk) {
	l.bytes, l.allocated = l.bytes-k.size(), l.allocated-k.memory()
	if k.readers == 0 && k.value == "" && cap(k.buf) == l.chunkBytes && len(l.spare)*l.chunkBytes < l.keepBytes() {
		l.spare = append(l.spare, k.buf[:0])
	}
}

// Run wakes the waiting cursors whenever there are more than fewWaiting, so that the cost of a
// write does not depend on their number. It returns when ctx is done.
func (l *Log) Run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-l.poke:
		}
		l.poked.Store(false)
		l.mu.Lock()
		l.wakeLocked()
		l.mu.Unlock()
	}
}

// Next returns the sequence number that the next change will get.
func (l *Log) Next() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.next
}

// Names returns the region names in the order of their numbers, starting with number first.
func (l *Log) Names(first int) []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.names[min(first, len(l.names)):len(l.names):len(l.names)]
}

// Status returns what the log holds.
func (l *Log) Status() cache.LogStatus {
	l.mu.Lock()
	defer l.mu.Unlock()
	return cache.LogStatus{First: l.firstLocked(), Next: l.next, Bytes: l.bytes, Limit: l.limit}
}

// Drop drops all changes. Readers that have not read them get ErrGap.
func (l *Log) Drop() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.newest = 0
	l.chunks, l.bytes, l.allocated = nil, 0, 0
}

// minKeep is the minimum number of bytes that Trim leaves in the log, for readers that have not
// connected yet. The log's limit takes precedence.
const minKeep = 1 << 20

// keepBytes returns how many bytes the log keeps even after all readers have read them.
func (l *Log) keepBytes() int { return max(minKeep, l.limit/16) }

// NeedsTrim returns a channel that receives a value when the log has grown beyond keepBytes, and Trim
// should be called. The size is checked only when a chunk fills up, so that the cost of Append
// stays constant.
func (l *Log) NeedsTrim() <-chan struct{} { return l.needsTrim }

// Trim drops changes that all readers have read, that is, up to sequence number lastRead, until
// only keepBytes remain. The later parts of a split value are dropped along with the first part,
// because they would keep the whole value in memory. Trim reports whether the log still holds more
// than keepBytes.
func (l *Log) Trim(lastRead uint64) (long bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	drop := 0
	for drop < len(l.chunks)-1 && (l.allocated > l.keepBytes() || l.chunks[drop].isLaterPart) && l.chunks[drop+1].first <= lastRead+1 {
		l.release(l.chunks[drop])
		drop++
	}
	if drop > 0 {
		l.chunks = slices.Clone(l.chunks[drop:])
	}
	if invariant.Enabled {
		l.checkChunks()
	}
	return l.allocated > l.keepBytes()
}

func (l *Log) firstLocked() uint64 {
	if len(l.chunks) == 0 {
		return l.next
	}
	return l.chunks[0].first
}

// A Cursor is the position of one reader. It is not safe for concurrent use.
type Cursor struct {
	log      *Log
	seq      uint64 // sequence number of the next change to read
	at       *chunk // the chunk in which seq was last found, nil if unknown
	off      int    // byte offset of that change in the chunk's buffer
	nth      uint64 // index of that change within the chunk
	borrowed *chunk // the chunk that the last result of Read came from
	joined   []byte // buffer in which Read joins a record with its separately stored value
}

// Cursor returns a cursor that starts reading at sequence number seq. It returns ErrGap if that
// change is no longer in the log, or if seq is beyond Next.
func (l *Log) Cursor(seq uint64) (*Cursor, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if seq < l.firstLocked() || seq > l.next {
		return nil, fmt.Errorf("%w: asked for change %d, held are %d to %d", ErrGap, seq, l.firstLocked(), l.next-1)
	}
	return &Cursor{log: l, seq: seq}, nil
}

// Seq returns the sequence number of the next change that Read will return.
func (c *Cursor) Seq() uint64 { return c.seq }

// Read returns the next records that are contiguous in memory, with the sequence number of the
// first and their count. The count is 0 if there is nothing to read. The bytes must not be
// modified, and are valid until the next Read. Read returns ErrGap if the next change has already
// been dropped.
func (c *Cursor) Read() (records []byte, first, count uint64, err error) {
	return c.ReadAtMost(math.MaxUint64)
}

// ReadAtMost returns at most limit records, and otherwise behaves like Read.
func (c *Cursor) ReadAtMost(limit uint64) (records []byte, first, count uint64, err error) {
	c.log.mu.Lock()
	defer c.log.mu.Unlock()
	// The previous result is no longer in use, so its chunk's buffer may be reused.
	if c.borrowed != nil {
		c.borrowed.readers--
		c.borrowed = nil
	}
	if c.seq == c.log.next {
		c.joined = nil
		return nil, c.seq, 0, nil
	}
	if err := c.seekLocked(); err != nil {
		return nil, 0, 0, err
	}
	records, first, count = c.at.buf[c.off:], c.seq, c.at.count-c.nth
	// This chunk stores the record's value separately from the rest. Join the two for the reader.
	if c.at.value != "" && limit > 0 {
		c.joined = append(append(c.joined[:0], c.at.buf...), c.at.value...)
		records = c.joined
	}
	if count > limit {
		records, count = records[:lengthOf(records, limit)], limit
	}
	c.off, c.nth, c.seq = c.off+len(records), c.nth+count, c.seq+count
	c.borrowed = c.at
	c.at.readers++
	if invariant.Enabled {
		c.checkRead(records, count)
	}
	return records, first, count, nil
}

// seekLocked finds the chunk that holds change c.seq, and the change's position within that chunk.
func (c *Cursor) seekLocked() error {
	l := c.log
	if c.seq < l.firstLocked() {
		return fmt.Errorf("%w: the reader was at change %d, the oldest held is %d", ErrGap, c.seq, l.firstLocked())
	}
	if c.at != nil && c.nth < c.at.count {
		return nil
	}
	i := sort.Search(len(l.chunks), func(i int) bool { return l.chunks[i].first > c.seq }) - 1
	c.at, c.off, c.nth = l.chunks[i], 0, 0
	for c.nth < c.seq-c.at.first {
		n, w := binary.Uvarint(c.at.buf[c.off:])
		c.off += w + int(n)
		c.nth++
	}
	return nil
}

// Wait blocks until there is something to read, ctx is done, or the interrupt channel is ready. It
// reports whether there is something to read.
func (c *Cursor) Wait(ctx context.Context, interrupt <-chan struct{}) bool {
	for {
		c.log.mu.Lock()
		if c.seq != c.log.next {
			c.log.mu.Unlock()
			return true
		}
		wake := c.log.wake
		c.log.waiting++
		c.log.mu.Unlock()
		select {
		case <-wake:
			continue
		case <-interrupt:
		case <-ctx.Done():
		}
		c.log.mu.Lock()
		if wake == c.log.wake { // otherwise wakeLocked has already reset the count
			c.log.waiting--
		}
		c.log.mu.Unlock()
		return false
	}
}

// lengthOf returns the length in bytes of the first count records.
func lengthOf(records []byte, count uint64) (length int) {
	for range count {
		n, w := binary.Uvarint(records[length:])
		length += w + int(n)
	}
	return length
}
