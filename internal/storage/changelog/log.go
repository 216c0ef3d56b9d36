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

	"lateral/cache"
	"lateral/internal/base/invariant"
)

// DefaultLimit is how many bytes of records a log holds: at 1,000 changes of 1 KiB per second
// a peer can be disconnected for a minute without missing any.
const DefaultLimit = 64 << 20

// chunkSize is the maximum that a link writes at once (apart from a single larger record), and
// the memory that a stalled cursor may keep alive beyond the log's limit. Small logs have
// smaller chunks: the log drops whole chunks.
const (
	chunkSize     = 256 << 10
	minChunk      = 4 << 10
	minChunkCount = 8 // minimum number of chunks, unless they would be smaller than minChunk
)

// ErrGap is returned when changes that a cursor has not read are no longer in the log.
var ErrGap = errors.New("changes fell off the tail of the log")

// A Log is the bounded log of one endpoint. Its methods may be called concurrently; Run must
// be running to wake waiting cursors.
type Log struct {
	owner      cache.NodeID
	chunkBytes int // size of a chunk

	mu          sync.Mutex // guards the fields below
	limit       int
	chunks      []*chunk // oldest first
	spare       [][]byte // buffers of dropped chunks; new ones would be half of a write's garbage
	newest      uint64   // see Newest
	reserved    []byte   // see Reserve; or nil
	next        uint64   // number of the next change; the first is 1
	bytes       int      // of records
	allocated   int      // bytes allocated for chunks, which the limit applies to
	grouping    bool     // see Group
	groupBytes  int      // of room, the bytes that the open group has allocated
	excess      int      // by which room may exceed the limit, for a large group
	retained    uint64   // see Retain
	retainBytes int
	numbers     map[string]uint64
	names       []string
	lastRegion  uint64        // the region of the last change, which mostly is that of the next
	wake        chan struct{} // closed and replaced when there are new changes for waiting cursors
	waiting     int           // cursors that wait on wake
	wakePending bool          // changes were appended without waking them

	pinned    atomic.Uint64 // see Pin; 0 before its first call
	poked     atomic.Bool
	poke      chan struct{}
	needsTrim chan struct{} // has room for one: see Long
}

// A chunk is only appended to; its bytes do not change while a reader has them.
type chunk struct {
	first       uint64 // number of its first change
	count       uint64
	buf         []byte
	readers     int    // readers that may still use buf
	value       string // if it is not empty, buf is only the head of one record; see SharesValue
	isLaterPart bool   // that value is a part, and not the first
}

func (k *chunk) size() int   { return len(k.buf) + len(k.value) }
func (k *chunk) memory() int { return cap(k.buf) + len(k.value) }

// New returns a log of the owner's changes that takes limit bytes of memory (0: DefaultLimit),
// or as much as the last change needs if that is more.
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

// Retain lets the log exceed its limit by some bytes for the changes from a number on. These bytes also bound
// what is kept of a large group.
func (l *Log) Retain(from uint64, bytes int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.retained, l.retainBytes = from, bytes
	if !l.grouping {
		l.excess = min(l.excess, l.limit+bytes)
	}
	l.fitLocked()
}

// BytesFrom returns the size of the chunks that have the changes from a number on.
func (l *Log) BytesFrom(from uint64) (bytes int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, k := range slices.Backward(l.chunks) {
		if k.first+k.count <= from {
			break
		}
		bytes += k.size()
	}
	return bytes
}

// mustDrop reports whether the oldest chunk has to make room for some bytes.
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

// Append adds a change and returns its number. It never blocks on a reader. A change that will
// be followed by more (cache.Change.More) does not wake readers; one that reads anyway gets
// it.
func (l *Log) Append(c *cache.Change) uint64 { return l.AppendEncoded(c, "") }

// AppendEncoded is Append for a change whose head has been encoded in portable form, unless that is "".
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

// Newest returns the time of the newest version or lifetime that has been appended, or 0.
func (l *Log) Newest() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.newest
}

// Reserve allocates the room for one large change, with so many bytes of key and value, in place of
// an earlier reservation; 0 frees that. Append runs under its caller's locks, and an allocation of
// megabytes may have to help the garbage collector for tens of milliseconds.
func (l *Log) Reserve(bytes int) {
	var buf []byte
	if bytes > l.chunkBytes {
		buf = make([]byte, 0, bytes+recordOverhead)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.reserved = buf
}

// regionNumber returns the number of a region, and gives it one if it is new.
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

// Tell wakes the readers of changes that were to be followed by more.
func (l *Log) Tell() {
	l.mu.Lock()
	if !l.wakePending {
		l.mu.Unlock()
		return
	}
	l.wakeAndUnlock()
}

// wakeAndUnlock wakes waiting cursors, and unlocks mu.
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

// fewWaiting is the maximum number of waiting cursors that the writer wakes itself, which
// saves a switch of goroutines. More are left to Run.
const fewWaiting = 4

// wakeLocked wakes the cursors that wait.
func (l *Log) wakeLocked() {
	if l.waiting > 0 {
		close(l.wake)
		l.wake, l.waiting = make(chan struct{}), 0
	}
}

// chunkWithSpace returns the last chunk with room for n bytes. If necessary it begins a new one and
// drops old ones.
func (l *Log) chunkWithSpace(n int) *chunk {
	if len(l.chunks) > 0 {
		if k := l.chunks[len(l.chunks)-1]; cap(k.buf)-len(k.buf) >= n {
			return k
		}
	}
	size := max(l.chunkBytes, n)
	var reserved []byte
	if n > l.chunkBytes && n <= cap(l.reserved) && n > cap(l.reserved)/2 {
		reserved, l.reserved = l.reserved, nil
		size = cap(reserved)
	}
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

// takeSpare removes and returns a spare buffer. If only the spares take the log beyond its limit, it frees a second one.
// A full log gains a spare for each that it takes, so a burst's spares would stay for good.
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

// dropFor releases the oldest chunks to make room for a new one, and returns how many. push must follow.
func (l *Log) dropFor(size int) int {
	l.adjustExcess(size)
	drop := 0
	for drop < len(l.chunks) && l.mustDrop(l.chunks[drop], size) {
		l.release(l.chunks[drop])
		drop++
	}
	if l.allocated > l.keepBytes() {
		select {
		case l.needsTrim <- struct{}{}:
		default:
		}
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

// Group is called before and after changes that readers need all of. They come faster than a link
// takes them, so the log exceeds its limit for them, until as much again has been appended.
func (l *Log) Group(open bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if invariant.Enabled {
		l.checkGroup(open)
	}
	l.grouping, l.groupBytes = open, 0
}

// Pin is for a log whose gaps are costly. It keeps the changes from a number on beyond the limit, and treats a
// large change as a group.
func (l *Log) Pin(from uint64) { l.pinned.Store(from) }

func (l *Log) isPinned(k *chunk) bool {
	from := l.pinned.Load()
	return from != 0 && k.first+k.count > from
}

// adjustExcess adjusts the excess before a chunk is added.
func (l *Log) adjustExcess(size int) {
	if l.grouping {
		l.groupBytes += size
	}
	l.excess = max(l.excess-size, l.groupBytes-l.chunkBytes, 0)
	if l.pinned.Load() != 0 && size > l.limit/2 {
		l.excess = max(l.excess, size)
	}
}

// release accounts for a chunk that is dropped.
func (l *Log) release(k *chunk) {
	l.bytes, l.allocated = l.bytes-k.size(), l.allocated-k.memory()
	if k.readers == 0 && k.value == "" && cap(k.buf) == l.chunkBytes && len(l.spare)*l.chunkBytes < l.keepBytes() {
		l.spare = append(l.spare, k.buf[:0])
	}
}

// Run wakes waiting cursors, if there are more than fewWaiting, until ctx ends: the writer's
// cost must not depend on their number.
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

// Next returns the number that the next change will get.
func (l *Log) Next() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.next
}

// Names returns the regions in the order of their numbers, beginning with a given one.
func (l *Log) Names(from int) []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.names[min(from, len(l.names)):len(l.names):len(l.names)]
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

// minKeep is how many bytes a log keeps at least, if its limit allows, for readers that are
// not known yet.
const minKeep = 1 << 20

// keepBytes is how many bytes the log keeps though all readers have read them.
func (l *Log) keepBytes() int { return max(minKeep, l.limit/16) }

// Long is ready when the log holds more than keep, and Trim should be called. This is checked
// when a chunk is full, so that the cost of Append stays constant.
func (l *Log) Long() <-chan struct{} { return l.needsTrim }

// Trim drops changes up to a number, which all readers have read, until only keep bytes are
// left. The last parts of a value go with its first, since they would keep all of it in memory. It reports
// whether the log still holds more.
func (l *Log) Trim(read uint64) (long bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	drop := 0
	for drop < len(l.chunks)-1 && (l.allocated > l.keepBytes() || l.chunks[drop].isLaterPart) && l.chunks[drop+1].first <= read+1 {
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
	seq      uint64 // number of the next change to read
	at       *chunk // the chunk in which seq was last found, nil if unknown
	off      int    // of seq in at.buf
	nth      uint64 // of seq in at
	borrowed *chunk // of the last result of Read
	joined   []byte // that result, if the chunk shares its value
}

// Cursor returns a cursor whose next change has the given number. ErrGap: the change is no
// longer in the log, or there was never one with that number.
func (l *Log) Cursor(seq uint64) (*Cursor, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if seq < l.firstLocked() || seq > l.next {
		return nil, fmt.Errorf("%w: asked for change %d, held are %d to %d", ErrGap, seq, l.firstLocked(), l.next-1)
	}
	return &Cursor{log: l, seq: seq}, nil
}

// Seq returns the number of the next change that Read returns.
func (c *Cursor) Seq() uint64 { return c.seq }

// Read returns the next records that are contiguous in memory, the number of the first and how
// many there are: none if all are read. The bytes must not be changed, and are valid until the
// next Read. ErrGap: the cursor was too slow.
func (c *Cursor) Read() (records []byte, first, count uint64, err error) {
	return c.ReadAtMost(math.MaxUint64)
}

// ReadAtMost is Read for a limited number of records.
func (c *Cursor) ReadAtMost(limit uint64) (records []byte, first, count uint64, err error) {
	c.log.mu.Lock()
	defer c.log.mu.Unlock()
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

// seekLocked sets at, off and nth to the position of seq.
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

// Wait returns when there is something to read, ctx ends or another channel is ready; it
// reports whether there is something.
func (c *Cursor) Wait(ctx context.Context, other <-chan struct{}) bool {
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
		case <-other:
		case <-ctx.Done():
		}
		c.log.mu.Lock()
		if wake == c.log.wake { // otherwise it is no longer counted
			c.log.waiting--
		}
		c.log.mu.Unlock()
		return false
	}
}

// lengthOf returns the bytes of the first records.
func lengthOf(records []byte, count uint64) (length int) {
	for range count {
		n, w := binary.Uvarint(records[length:])
		length += w + int(n)
	}
	return length
}
