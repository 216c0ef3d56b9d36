// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/base/valuecodec"
	"lateral/internal/storage/changelog"
)

// A resumePoint is the content of a resume frame: whether a node has read its peer's log before,
// and the last change that it applied.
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

// pollResume returns a log cursor at the position in the peer's resume frame, and appends the frame
// that announces the position to buf. The cursor is nil if the resume frame has not arrived yet, or
// if the peer does not want changes.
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

// replayLimit is the largest log, in bytes, that is sent in full to a peer that has never read it.
// With a longer log, the peer is told that it has missed changes, and must empty its non-replicated
// regions.
const replayLimit = 1 << 20

// openCursor decides where the peer starts reading the log. It resumes if the log still has the
// peer's next change, and sends a short log in full to a new peer. Otherwise it skips to the end of
// the log, and tells the peer with a gap frame.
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
			// Confirm the position with an empty changes frame, so that the peer records that it is
			// reading this log even if no change follows.
			return cur, binary.BigEndian.AppendUint64(AppendHeader(buf, frameChanges, 8), r.read+1)
		}
	}
	return w.sendGap(r.read+1, buf)
}

// replay starts sending the whole log to a peer that has never read it, so that the peer can apply
// the removals. The peer must not take values from the replay: another member may have removed them
// since, and that tombstone may already be purged. A sync delivers the current elements.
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

// handleReplay handles a replay frame. The peer's whole log follows, and changes before the number
// in the frame are applied only for their removals.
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

// sendGap skips the changes from number from to the end of the log, and appends a gap frame to buf.
// It returns a cursor at the end of the log. A sync later recovers the skipped values.
func (w *Writer) sendGap(from uint64, buf []byte) (*changelog.Cursor, []byte) {
	l := w.l
	next := l.m.c.Log.Next()
	cur, err := l.m.c.Log.Cursor(next)
	for err != nil { // The log has already dropped that position, so try again.
		next = l.m.c.Log.Next()
		cur, err = l.m.c.Log.Cursor(next)
	}
	l.m.counters.gaps.Add(1)
	l.peer.recordSentGap(from, next)
	return cur, binary.BigEndian.AppendUint64(AppendHeader(buf, frameGap, 8), next)
}

// nextRecords returns the next log records to send. It appends their frame header, and any region
// names that the peer does not know yet, to w.head.
func (w *Writer) nextRecords() ([]byte, error) {
	l := w.l
	if w.cur == nil {
		w.cur, w.head = w.pollResume(w.head)
		if w.cur == nil {
			return nil, nil
		}
		// Start the priority lane after any changes that are only being replayed. The peer applies
		// everything in a priority frame, but must not take values from a replay.
		w.priority.start(max(w.cur.Seq(), l.peer.lostTo()))
	}
	records, first, count, err := w.cur.Read()
	if errors.Is(err, changelog.ErrGap) {
		// The link was too slow, and the log has dropped changes that were not sent yet.
		l.m.counters.fallen.Add(1)
		w.cur, w.head = w.sendGap(w.cur.Seq(), w.head)
		first, err = w.cur.Seq(), nil
	}
	w.first, w.end = first, first+count
	if err != nil || count == 0 {
		return nil, err
	}
	// Records refer to regions by number, so send new names first.
	for more := l.m.c.Log.Names(w.names); len(more) > 0; {
		p := binary.AppendUvarint(nil, uint64(w.names))
		for len(more) > 0 && len(p) < maxNamesFrame {
			p = valuecodec.AppendText(p, more[0])
			more = more[1:]
			w.names++
		}
		w.head = AppendFrame(w.head, frameNames, p)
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

// region returns the region that has number n in the peer's log, or nil if this endpoint does not
// have that region.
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

// bind looks up a region by the name that a peer sent. The result's Region is nil if this endpoint
// does not have the region.
func (m *Mesh) bind(name string) boundRegion {
	b := boundRegion{name: name, known: true}
	if r, ok := m.c.Region(name); ok {
		b.Region = r
	}
	return b
}

// A changeBatch holds a few changes from one frame that are applied together, so that their keys
// can be prefetched into the CPU cache in parallel (region.Region.Warm). Most of the cost of
// applying a change is memory latency.
type changeBatch struct {
	n       int
	changes [changeBatchSize]cache.Change
	regions [changeBatchSize]Region
	keys    [changeBatchSize]string
	// ahead is set if the record is a placeholder for a change that arrived in a priority frame.
	ahead [changeBatchSize]bool
}

// changeBatchSize is the capacity of a changeBatch: more keys than a processor fetches in parallel,
// but few enough to fit in its cache.
const changeBatchSize = 16

// applyChanges handles a changes frame. The frame may repeat changes that were already applied, but
// must not skip any.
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

// decode fills l.batch with the next changes from rest, the first of which has number seq. It
// returns the remaining input and the next change number.
func (l *Link) decode(rest string, seq uint64) (string, uint64, error) {
	owner := cache.NodeID(l.peerHello.Node)
	b := &l.batch
	for b.n = 0; b.n < changeBatchSize && rest != ""; b.n, seq = b.n+1, seq+1 {
		b.ahead[b.n] = rest[0] == placeholder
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
			continue // already received on the previous link
		}
		// A change stamped too far in the future closes the link. It is not counted as read, so the
		// peer sends it again later.
		if err := l.VersionAhead(&c.Element, now); err != nil {
			return err
		}
		// A replay of the log delivers only removals for non-replicated regions. Skip replayed
		// changes in replicated regions, which a sync brings up to date. The end of the replay is
		// stored per member, because the rest of a replay may arrive on another link.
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
	// Clear the batch, so that an idle link does not keep a frame in memory.
	clear(b.changes[:b.n])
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

// applyLogged applies a change that arrived in log order, as opposed to in a priority frame or a
// sync.
func (l *Link) applyLogged(now int64, r Region, c *cache.Change) error {
	err := l.apply(now, r, c, cache.FromLateral)
	if err == nil {
		l.peer.noteWritten(changelog.TimeOf(&c.Element))
	}
	return err
}

func (p *Member) noteWritten(time uint64) { p.written.Store(max(p.written.Load(), time)) }

// ApplySynced applies an element that was received in a sync.
func (l *Link) ApplySynced(now int64, r Region, c *cache.Change) error {
	return l.apply(now, r, c, cache.FromSync)
}

// apply passes a peer's change to region r, which is nil if this endpoint does not have the region.
// A refused change is counted, and does not close the link. The exception is lack of memory, which
// returns an error: the peer must not consider the change applied, and sends it again later.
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
	if e.Stamp.IsZero() { // The region would mistake a change without a stamp for a local write.
		l.m.counters.unapplied.Add(1)
		return nil
	}
	rep, err := r.Apply(now, cache.Command{Op: c.Op, Origin: o, Key: e.Key, Value: e.Value, Attr: e.Attr,
		Stamp: e.Stamp, Hash: c.Hash, Replaced: c.Replaced, Accessed: e.Accessed})
	// The peer sent an element that was already removed here, so tell the peer to remove it too.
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

// handleGap handles a gap frame, which reports that the peer's log has dropped changes that this
// node has not read. Non-replicated regions may have missed an invalidation and are emptied, and a
// sync recovers the values of replicated regions. A node that does not receive changes has missed
// nothing.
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

// DropStale empties the regions that peers invalidate rather than replicate. It is called when an
// invalidation may have been missed, and returns the number of elements dropped.
func (m *Mesh) DropStale() (n int) {
	for _, r := range m.c.Regions() {
		if !r.Mode().Replicated() {
			n += r.Gap()
		}
	}
	return n
}

// A gapRecord tracks the gaps in this node's reading of a peer's log. A gap is a range of changes
// that was skipped, usually because the log had already dropped it.
type gapRecord struct {
	count uint64
	to    uint64 // the first change after the last gap
	round uint64 // the number of this node's sync round that repairs the last gap
}

// isIntactLocked reports whether sync rounds, started by either side, have delivered all changes
// that this node skipped in the peer's log.
func (p *Member) isIntactLocked() bool {
	return p.gap.count == 0 || p.rounds.done >= p.gap.round || p.rounds.through >= p.gap.to
}

// noteGap records that the peer's changes before number next were skipped. It must be called before
// those changes are counted as received.
func (l *Link) noteGap(next uint64) {
	p := l.peer
	l.m.repairs.Follow(p)
	p.applying.Lock()
	defer p.applying.Unlock()
	p.mu.Lock()
	p.gap.count++
	p.gap.to, p.gap.round = next, p.rounds.begun+1
	p.mu.Unlock()
}

// trimEvery is the time between two attempts to shorten a log that a peer has not fully read
// yet.
const trimEvery = time.Second

// trim shortens the log whenever it grows long, until ctx is done. The log's full capacity is
// needed only for peers that are behind.
func (m *Mesh) trim(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-m.c.Log.NeedsTrim():
		}
		for m.trimOnce() && ctx.Err() == nil {
			sleep.For(ctx, trimEvery)
		}
	}
}

// trimOnce drops the changes that every known peer has acknowledged. Unlinked peers count too, so
// that a returning peer can resume where it left off. It reports whether the log is still long.
func (m *Mesh) trimOnce() (long bool) {
	if m.c.Followed != nil && m.c.Followed() {
		return true
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	st := m.c.Log.Status()
	read := st.Next - 1
	for _, p := range m.memberList.All() {
		if p.followsLog() && !m.frontier.Ended(p.id) {
			read = min(read, p.acked.Load())
		}
	}
	// Changes that no peer has received are about to be dropped. ackedTimeLocked needs the time of
	// the oldest such change, so save it while it is still in the log.
	if most := m.highestAckedLocked(); most < read && most+1 >= st.First {
		m.trimmedUnackedTime = m.ackedTimeLocked()
	}
	return m.c.Log.Trim(read)
}

// followsLog reports whether the log must be kept for the peer. That is the case if the peer has
// ever been linked, receives changes, and has not been absent for longer than MaxAbsence.
func (p *Member) followsLog() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.lastHello.ID != 0 && p.lastHello.Receive && !p.lapsed.Load()
}
