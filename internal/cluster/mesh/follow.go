// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"

	"lateral/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/storage/changelog"
)

// A resumePoint says how far a node has read its peer's log.
type resumePoint struct {
	met  bool
	read uint64
}

func (l *Link) resumePayload() []byte {
	var b [9]byte
	if l.peer.met.Load() {
		b[0] = 1
	}
	binary.BigEndian.PutUint64(b[1:], l.peer.received.Load())
	return b[:]
}

// pollResume turns the peer's resume, once received, into a cursor. A peer that wants no changes
// gets no cursor, and so no gap either.
func (w *Writer) pollResume(buf []byte) (*changelog.Cursor, []byte) {
	l := w.l
	select {
	case r := <-l.resumeAt:
		if l.peerHello.Receive {
			return w.openCursor(r, buf)
		}
	default:
	}
	return nil, buf
}

// replayLimit is the size up to which a log that is still complete is sent whole to a peer
// that has never read it, which spares that peer a gap.
const replayLimit = 1 << 20

func (w *Writer) openCursor(r resumePoint, buf []byte) (*changelog.Cursor, []byte) {
	l := w.l
	log := l.m.c.Log
	st := log.Status()
	if !r.met {
		r.read = 0
		if st.First == 1 && st.Bytes <= replayLimit {
			return w.replay(buf)
		}
	}
	if r.met {
		from := r.read + 1
		if cur, err := log.Cursor(from); err == nil {
			l.m.counters.resumes.Add(1)
			l.peer.ack(r.read)
			// A changes frame without a record gives the peer its position. From now on it has
			// met this node, and a broken link before the first change is not a gap.
			return cur, binary.BigEndian.AppendUint64(AppendHeader(buf, frameChanges, 8), r.read+1)
		}
	}
	return w.sendGap(r.read+1, buf)
}

// replay sends the whole log to a peer that has never met this node, for the removals in it.
// The peer must not take values from it: another member may have removed them since, and that
// tombstone may be purged already. A sync brings the current elements.
func (w *Writer) replay(buf []byte) (*changelog.Cursor, []byte) {
	l := w.l
	next := l.m.c.Log.Next()
	cur, err := l.m.c.Log.Cursor(1)
	if err != nil {
		return w.sendGap(1, buf)
	}
	l.m.counters.resumes.Add(1)
	if next > 1 {
		l.peer.recordSentGap(1, next)
	}
	return cur, binary.BigEndian.AppendUint64(AppendHeader(buf, frameReplay, 8), next)
}

// handleReplay handles the start of a replay: the peer's whole log follows, of which only
// removals count up to the given number.
func (l *Link) handleReplay(s *Payload) error {
	next := s.Uint64()
	if err := s.Err(); err != nil {
		return err
	}
	if read := l.peer.received.Load(); next == 0 || l.replayed != 0 || read != 0 {
		return ProtocolErrorf("a replay up to change %d, of which %d were read", next, read)
	}
	l.replayed = next
	if next > 1 {
		l.noteGap(next)
	}
	l.peer.replayed.Store(next)
	l.peer.met.Store(true)
	l.m.frontier.Gap(l.peer.id)
	l.RequestRound()
	return nil
}

// sendGap gives up on changes that the peer has not read: it sends a gap, and a sync recovers the
// values.
func (w *Writer) sendGap(from uint64, buf []byte) (*changelog.Cursor, []byte) {
	l := w.l
	next := l.m.c.Log.Next()
	cur, err := l.m.c.Log.Cursor(next)
	for err != nil { // meanwhile the log has moved on by more than it holds
		next = l.m.c.Log.Next()
		cur, err = l.m.c.Log.Cursor(next)
	}
	l.m.counters.gaps.Add(1)
	l.peer.recordSentGap(from, next)
	return cur, binary.BigEndian.AppendUint64(AppendHeader(buf, frameGap, 8), next)
}

// nextRecords returns the next records. It appends their header and the region names that they need
// to the head of the batch.
func (w *Writer) nextRecords() ([]byte, error) {
	l := w.l
	if w.cur == nil {
		w.cur, w.head = w.pollResume(w.head)
		if w.cur == nil {
			return nil, nil
		}
		w.priority.start(max(w.cur.Seq(), l.peer.lostTo())) // no value may be taken from a replay
	}
	records, first, count, err := w.cur.Read()
	if errors.Is(err, changelog.ErrGap) {
		l.m.counters.fallen.Add(1)
		w.cur, w.head = w.sendGap(w.cur.Seq(), w.head)
		first, err = w.cur.Seq(), nil
	}
	w.first, w.end = first, first+count
	if err != nil || count == 0 {
		return nil, err
	}
	for more := l.m.c.Log.Names(w.names); len(more) > 0; {
		p := binary.AppendUvarint(nil, uint64(w.names))
		for len(more) > 0 && len(p) < maxNamesFrame {
			p = valuecodec.AppendText(p, more[0])
			more = more[1:]
			w.names++
		}
		w.head = AppendFrame(w.head, frameNames, p)
	}
	records = l.withholdOrdered(records)
	if l.peerHello.Version < collectionVersion {
		w.head, records = l.downgradeLog(w.head, records)
	} else if l.peerHello.Version < extensionVersion {
		records = changelog.Convert(records, l.m.c.Log.Owner(), func(c *cache.Change, _ uint64) { l.withholdExtensions(&c.Element.Value) })
	}
	records = w.priority.withPlaceholders(records, first)
	w.head = AppendHeader(w.head, frameChanges, 8+len(records))
	w.head = binary.BigEndian.AppendUint64(w.head, first)
	return records, nil
}

func (l *Link) handleResume(s *Payload) error {
	met := s.Take(1)
	r := resumePoint{met: met == "\x01", read: s.Uint64()}
	if err := s.Err(); err != nil {
		return err
	}
	if l.resumed {
		return fmt.Errorf("%w: a second resume", ErrProtocol)
	}
	l.resumed = true
	l.resumeAt <- r // never blocks: the capacity is 1
	l.Out.Wake()
	return nil
}

func (l *Link) handleNames(s *Payload) error {
	if from := s.Uvarint64(); from != uint64(len(l.regions)) {
		return fmt.Errorf("%w: names from number %d, expected %d", ErrProtocol, from, len(l.regions))
	}
	for s.Rest != "" {
		if len(l.regions) >= MaxNames {
			return fmt.Errorf("%w: names of more than %d regions", ErrProtocol, MaxNames)
		}
		l.regions = append(l.regions, boundRegion{name: s.TextUpTo(cache.MaxRegion)})
	}
	return s.Err()
}

// region returns the region with a number of the peer's log, or nil if this endpoint does not
// have it.
func (l *Link) region(n uint64) (Region, error) {
	if n >= uint64(len(l.regions)) {
		return nil, fmt.Errorf("%w: a change in region number %d, %d have names", ErrProtocol, n, len(l.regions))
	}
	b := &l.regions[n]
	if !b.known {
		*b = l.m.bind(b.name)
	}
	return b.Region, nil
}

// bind looks a peer's region up. Its Region is nil if this endpoint does not have it.
func (m *Mesh) bind(name string) boundRegion {
	b := boundRegion{name: name, known: true}
	if r, ok := m.c.Region(name); ok {
		b.Region = r
	}
	return b
}

// A changeBatch is a few changes of one frame that are applied together, so that their keys are
// fetched into the CPU cache together (region.Region.Warm). Most of the cost of a change is
// waiting for memory.
type changeBatch struct {
	n       int
	changes [changeBatchSize]cache.Change
	regions [changeBatchSize]Region
	keys    [changeBatchSize]string
	ahead   [changeBatchSize]bool // a placeholder: the change came in a priority frame
}

// changeBatchSize is the size of a batch: more keys than a processor fetches in parallel, and few
// enough to fit its cache.
const changeBatchSize = 16

func (l *Link) applyChanges(s *Payload) error {
	seq := s.Uint64()
	p := l.peer
	misplaced := seq == 0 || seq > p.received.Load()+1
	if s.Bad != "" || misplaced {
		return fmt.Errorf("%w: changes from number %d on, expected %d", ErrProtocol, seq, p.received.Load()+1)
	}
	if err := l.applyRecords(seq, s.Rest); err != nil {
		return err
	}
	p.met.Store(true)
	l.acknowledge()
	return nil
}

// applyRecords applies records of the peer's log, of which the first has number seq.
func (l *Link) applyRecords(seq uint64, records string) error {
	l.peer.applying.Lock()
	defer l.peer.applying.Unlock()
	for rest := records; rest != ""; {
		from, err := seq, error(nil)
		rest, seq, err = l.decode(rest, seq)
		err = cmp.Or(l.applyBatch(from), err)
		if err != nil {
			return err
		}
	}
	return nil
}

// decode decodes the next changes, from number seq on, into the batch.
func (l *Link) decode(rest string, seq uint64) (string, uint64, error) {
	owner := cache.NodeID(l.peerHello.Node)
	b := &l.batch
	for b.n = 0; b.n < changeBatchSize && rest != ""; b.n, seq = b.n+1, seq+1 {
		b.ahead[b.n] = rest[0] == placeholder && l.peerHello.Version >= laneVersion
		if b.ahead[b.n] {
			rest = rest[1:]
			b.changes[b.n], b.regions[b.n], b.keys[b.n] = cache.Change{}, nil, ""
			continue
		}
		c, number, more, err := changelog.Decode(rest, owner, l.lastAttr)
		if err != nil {
			return rest, seq, fmt.Errorf("%w: change %d: %w", ErrProtocol, seq, err)
		}
		r, err := l.region(number)
		if err != nil {
			return rest, seq, err
		}
		if rest = more; c.Op == cache.Put {
			l.lastAttr = c.Element.Attr
		}
		b.changes[b.n], b.regions[b.n], b.keys[b.n] = c, r, c.Element.Key
	}
	return rest, seq, nil
}

// applyBatch applies the decoded batch, whose first change has number seq.
func (l *Link) applyBatch(seq uint64) error {
	p, b := l.peer, &l.batch
	now := l.m.c.Now().UnixMilli()
	b.warm()
	for i := range b.n {
		c, r := &b.changes[i], b.regions[i]
		if seq <= p.received.Load() {
			seq++
			continue // received on the previous link
		}
		// A change from the future is not counted as read, so it is sent again later.
		if err := l.VersionAhead(&c.Element, now); err != nil {
			return err
		}
		// replayed is kept per peer, not per link: the rest of a replay may arrive on another
		// link.
		counts := r == nil || seq >= p.replayed.Load() || !r.Mode().Replicated()
		if counts && !b.ahead[i] {
			if err := l.applyLogged(now, r, c); err != nil {
				return err
			}
		}
		if b.ahead[i] {
			p.noteWritten(p.writtenAhead.Load())
		}
		p.received.Store(seq)
		seq++
	}
	clear(b.changes[:b.n]) // so that an idle link does not keep a frame in memory
	clear(b.keys[:b.n])
	return nil
}

// warm prefetches the keys of the leading changes that are for the same region.
func (b *changeBatch) warm() {
	n := 1
	for n < b.n && b.regions[n] == b.regions[0] {
		n++
	}
	if n <= b.n && b.regions[0] != nil {
		b.regions[0].Warm(b.keys[:n])
	}
}

// applyLogged applies a change in its place in the peer's log.
func (l *Link) applyLogged(now int64, r Region, c *cache.Change) error {
	if changelog.IsMark(c) { // c582e3b has those of its ordered regions in this log
		return nil
	}
	err := l.apply(now, r, c, cache.FromLateral)
	if err == nil {
		l.peer.noteWritten(changelog.TimeOf(&c.Element))
	}
	return err
}

func (p *Member) noteWritten(time uint64) { p.written.Store(max(p.written.Load(), time)) }

// ApplySynced applies an element of a sync.
func (l *Link) ApplySynced(now int64, r Region, c *cache.Change) error {
	return l.apply(now, r, c, cache.FromSync)
}

// apply hands a change to a region. A refused change is counted and does not end the link, unless
// there is no memory for it: the peer must not take it for applied, and sends it again later.
func (l *Link) apply(now int64, r Region, c *cache.Change, o cache.Origin) error {
	if r == nil || !l.m.c.Receive {
		l.m.counters.unapplied.Add(1)
		return nil
	}
	if !l.peer.Merges(r) {
		return nil
	}
	if o == cache.FromLateral {
		l.lastAttr = r.Attributes()
	}
	e := &c.Element
	if e.Stamp.IsZero() { // the region would take it for a local write
		l.m.counters.unapplied.Add(1)
		return nil
	}
	rep, err := r.Apply(now, cache.Command{Op: c.Op, Origin: o, Key: e.Key, Value: e.Value, Attr: e.Attr,
		Stamp: e.Stamp, Hash: c.Hash, Replaced: c.Replaced, Accessed: e.Accessed})
	if !rep.Gone.IsZero() {
		l.sendRemoval(r.Name(), e.Key, rep.Gone)
	}
	if errors.Is(err, cache.ErrMemory) {
		return err
	}
	if err != nil {
		l.m.counters.unapplied.Add(1)
		if l.m.logLimiter.Allow() {
			l.m.c.Logger.Warn("a peer's change was refused", "peer", l.Name(), "region", r.Name(), "error", err)
		}
	}
	return nil
}

// handleGap handles changes that the peer's log no longer has and this node has not read. A sync
// brings back values. Invalidated regions may be stale and are emptied. A node that does not
// receive misses nothing.
func (l *Link) handleGap(s *Payload) error {
	next := s.Uint64()
	if err := s.Err(); err != nil {
		return err
	}
	if read := l.peer.received.Load(); next <= read || next == read+1 {
		return fmt.Errorf("%w: a gap up to change %d, of which %d were read", ErrProtocol, next, read)
	}
	l.noteGap(next)
	l.peer.received.Store(next - 1)
	l.peer.met.Store(true)
	l.m.frontier.Gap(l.peer.id)
	l.ackDue.Store(true)
	l.Out.Wake()
	if !l.m.c.Receive {
		return nil
	}
	dropped := l.m.DropStale()
	l.m.c.Logger.Info("changes of a peer were missed; resyncing, and dropping copies that may be stale",
		"peer", l.Name(), "dropped", dropped)
	l.RequestRound()
	return nil
}

// DropStale empties the invalidated regions, in which a removal may have been missed.
func (m *Mesh) DropStale() (n int) {
	for _, r := range m.c.Regions() {
		if !r.Mode().Replicated() {
			n += r.Gap()
		}
	}
	return n
}
