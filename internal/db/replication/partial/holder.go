// SPDX-License-Identifier: Apache-2.0

package partial

import (
	"encoding/binary"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/valuecodec"
)

// A Store is the memory of a light host. It calls Holder.Release before it loses a key by itself.
type Store interface {
	// Put replaces a key by the value of a grant. After an error it may have any part of that.
	Put(region, key, value string) error
	Drop(region, key string)
	Clear()
	// Charge counts the memory of grants, or with a negative number frees it. It must not evict.
	Charge(bytes int64)
	// MaxAbsent returns of how many keys the host may remember that they are absent.
	MaxAbsent() int
}

// A Holder has the grants of a light host. Its methods may be called concurrently.
type Holder struct {
	store Store

	lease  atomic.Int64 // the Time at which it ends
	offset atomic.Int64 // ms; the primary's clock is at most this far ahead of the Time

	// storeMu is held while the store is changed, so that no drop removes the value of a later grant.
	storeMu sync.Mutex
	cleared uint64  // the session for which the store was last emptied
	parts   []byte  // of the next grant
	changed Changed // nil before Track; it is set under both locks

	mu      sync.RWMutex // guards what follows, and may be taken under a lock of the store
	session *holderSession
	last    uint64 // numbers the sessions
	buffer  []byte
}

// A holderSession is a session as its holder knows it.
type holderSession struct {
	id      uint64
	send    Send
	ended   atomic.Bool
	asked   Time  // of the last request that has been answered
	weight  int64 // of its grants
	present map[fingerprint]*Grant
	absent  map[fingerprint]*Grant
}

// A Grant is the right to answer reads of one key from the Store.
type Grant struct {
	session     *holderSession
	region, key string
	expires     int64
	valid       atomic.Bool
}

// weight estimates its memory, with its place in a map.
func (g *Grant) weight() int64 { return 104 + int64(len(g.region)+len(g.key)) }

func (h *Holder) charge(s *holderSession, bytes int64) {
	s.weight += bytes
	h.store.Charge(bytes)
}

// NewHolder returns one without a session.
func NewHolder(s Store) *Holder { return &Holder{store: s} }

// Begin starts a session with a primary, and ends the last. Tidy should follow.
func (h *Holder) Begin(now Time, send Send) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.begin(now, send)
}

func (h *Holder) begin(now Time, send Send) {
	h.end()
	h.last++
	h.session = &holderSession{id: h.last, send: send, present: map[fingerprint]*Grant{}, absent: map[fingerprint]*Grant{}}
	h.renew(now)
}

// A Changed is given a key that has changed, and the note of its writer. Without a region, any key may have. It must not
// block, or keep the texts.
type Changed func(region, key, note string)

// Track has the primary announce every change from now on, for the caches of clients. Grants cannot serve for that: a
// script or a large value gets none, and a write that changes nothing ends them. Only the first call counts.
func (h *Holder) Track(now Time, changed Changed) {
	h.storeMu.Lock()
	defer h.storeMu.Unlock()
	defer h.tidy()
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.changed != nil {
		return
	}
	h.changed = changed
	if h.session != nil {
		h.begin(now, h.session.send)
	}
}

// End gives all keys up, and tells the primary. Tidy should follow.
func (h *Holder) End() {
	h.mu.Lock()
	defer h.mu.Unlock()
	s := h.session
	h.end()
	if s != nil {
		s.send([]byte{renewMessage, 0, 0, 0})
	}
}

func (h *Holder) end() {
	if h.session != nil {
		h.session.ended.Store(true)
		h.charge(h.session, -h.session.weight)
	}
	h.lease.Store(0)
	h.session = nil
}

// Renew asks for a lease. It is called several times in one.
func (h *Holder) Renew(now Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.session != nil {
		h.renew(now)
	}
}

func (h *Holder) renew(now Time) {
	s := h.session
	message := binary.AppendUvarint(appendHead(h.buffer[:0], renewMessage, s.id), uint64(now))
	h.buffer = binary.AppendUvarint(message, uint64(s.asked))
	if h.changed != nil {
		h.buffer = append(h.buffer, 1)
	}
	s.send(h.buffer)
}

// Leased reports whether the host has a lease.
func (h *Holder) Leased(now Time) bool { return now < Time(h.lease.Load()) }

// Len counts the grants.
func (h *Holder) Len() int {
	h.mu.RLock()
	defer h.mu.RUnlock()
	if h.session == nil {
		return 0
	}
	return len(h.session.present) + len(h.session.absent)
}

// Find returns the grant of a key, or nil. A read of the store counts if Allows holds for all its grants afterwards.
func (h *Holder) Find(region, key string) *Grant {
	h.mu.RLock()
	defer h.mu.RUnlock()
	g := h.session.find(fingerprintOf(region, key))
	if g == nil || g.key != key || g.region != region || !g.valid.Load() {
		return nil
	}
	return g
}

// find takes a nil session too.
func (s *holderSession) find(f fingerprint) *Grant {
	if s == nil {
		return nil
	}
	if g := s.present[f]; g != nil {
		return g
	}
	return s.absent[f]
}

// ExpiryMargin is how many ms before its end a key is left to the primary, since the clocks of hosts differ a little.
const ExpiryMargin = 50

// Allows reports whether a key has been held from Find until now, and has not expired by the primary's clock nor by this
// host's. It gives up one that has, so that the next read is granted its absence.
func (h *Holder) Allows(g *Grant, now Time, clock int64) bool {
	if !h.Leased(now) || g.session.ended.Load() || !g.valid.Load() { // the lease first, as it may be that of a later session
		return false
	}
	clock = max(clock, now.Milliseconds()+h.offset.Load())
	if g.expires != 0 && clock+ExpiryMargin >= g.expires {
		h.Surrender(g.region, g.key)
		return false
	}
	return true
}

// Release ends the grant of a key, if there is one. It leaves the store as it is.
func (h *Holder) Release(region, key string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f := fingerprintOf(region, key)
	if g := h.session.find(f); g != nil && g.key == key && g.region == region {
		h.release(f)
	}
}

// release returns the grant that it has ended, or nil.
func (h *Holder) release(f fingerprint) *Grant {
	s := h.session
	g := s.find(f)
	if g == nil {
		return nil
	}
	g.valid.Store(false)
	h.charge(s, -g.weight())
	delete(s.present, f)
	delete(s.absent, f)
	h.buffer = appendKeyMessage(h.buffer[:0], releaseMessage, s.id, f)
	s.send(h.buffer)
	return g
}

// Surrender gives up a key that a client of this host is about to write, which spares the primary the recall.
func (h *Holder) Surrender(region, key string) {
	if h.Find(region, key) == nil {
		return
	}
	h.storeMu.Lock()
	defer h.storeMu.Unlock()
	h.Release(region, key)
	h.store.Drop(region, key)
}

// Tidy frees the memory of sessions that have ended.
func (h *Holder) Tidy() {
	h.storeMu.Lock()
	defer h.storeMu.Unlock()
	h.tidy()
}

// tidy returns the session, or nil.
func (h *Holder) tidy() *holderSession {
	h.mu.RLock()
	s := h.session
	h.mu.RUnlock()
	var id uint64
	if s != nil {
		id = s.id
	}
	if id != h.cleared {
		h.store.Clear()
		h.cleared, h.parts = id, nil
		if h.changed != nil {
			h.changed("", "", "")
		}
	}
	return s
}

// Receive handles a message of the Directory. Those of one link are passed in their order.
func (h *Holder) Receive(now Time, message string) error {
	h.storeMu.Lock()
	defer h.storeMu.Unlock()
	in := valuecodec.Reader{Rest: message}
	kind, id := in.Byte(), in.Uvarint64()
	s := h.tidy()
	switch {
	case in.Bad != "", s == nil, s.id != id:
	case kind == leaseMessage:
		h.handleLease(s, now, &in)
	case kind == revokeMessage:
		h.restart(s, now)
	case kind == invalidationMessage:
		h.handleInvalidation(s, fingerprint(in.Uint64()))
	case kind == changedMessage && h.changed != nil:
		region, key := in.Text(), in.Text()
		h.changed(region, key, in.Rest)
	case len(h.parts)+len(in.Rest) > maxGrant:
		return ErrMessage
	case kind == partMessage:
		h.parts = append(h.parts, in.Rest...)
	case kind == grantMessage:
		if len(h.parts) > 0 {
			in.Rest, h.parts = string(h.parts)+in.Rest, nil
		}
		h.handleGrant(s, &in)
	default:
		return ErrMessage
	}
	if in.Bad != "" {
		return ErrMessage
	}
	return nil
}

func (h *Holder) handleLease(s *holderSession, now Time, in *valuecodec.Reader) {
	asked, lease, clock := Time(in.Uvarint()), time.Duration(in.Uvarint()), int64(in.Uvarint())
	h.mu.Lock()
	defer h.mu.Unlock()
	if in.Bad == "" && h.session == s && asked <= now {
		s.asked = asked
		h.offset.Store(clock - asked.Milliseconds())
		h.lease.Store(max(h.lease.Load(), int64(asked+lease)))
	}
}

func (h *Holder) restart(s *holderSession, now Time) {
	h.mu.Lock()
	if h.session == s {
		h.begin(now, s.send)
	}
	h.mu.Unlock()
	h.tidy()
}

func (h *Holder) handleInvalidation(s *holderSession, f fingerprint) {
	var g *Grant
	h.mu.Lock()
	if h.session == s {
		g = h.release(f)
	}
	h.mu.Unlock()
	if g != nil {
		h.store.Drop(g.region, g.key)
	}
}

// handleGrant enters a grant before the store has its value, so that an eviction in between ends it.
func (h *Holder) handleGrant(s *holderSession, in *valuecodec.Reader) {
	region, key := in.TextUpTo(MaxKey), in.TextUpTo(MaxKey)
	expires, value := int64(in.Uvarint()), in.Rest
	if in.Bad != "" {
		return
	}
	names := strings.Clone(region + key) // one allocation, which does not keep the message
	g := &Grant{session: s, region: names[:len(region)], key: names[len(region):], expires: expires}
	f := fingerprintOf(region, key)
	h.addGrant(f, g, value == "")
	err := h.store.Put(g.region, g.key, value)

	h.mu.Lock()
	held := h.session == s && s.find(f) == g
	if held && err != nil {
		h.release(f)
	}
	held = held && err == nil
	g.valid.Store(held)
	h.mu.Unlock()
	if !held {
		h.store.Drop(g.region, g.key)
	}
}

func (h *Holder) addGrant(f fingerprint, g *Grant, absent bool) {
	limit := h.store.MaxAbsent()
	h.mu.Lock()
	defer h.mu.Unlock()
	s := g.session
	if h.session != s {
		return
	}
	h.charge(s, g.weight())
	if !absent {
		s.present[f] = g
		return
	}
	for other := range s.absent { // in random order
		if len(s.absent) < limit {
			break
		}
		h.release(other)
	}
	s.absent[f] = g
}
