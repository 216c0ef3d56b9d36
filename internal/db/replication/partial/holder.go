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

// A Store is the key cache of a light host. It must call Holder.Release before it drops a key on
// its own, for example by eviction.
type Store interface {
	// Put replaces a key with the value from a grant. After an error, the store may hold any part
	// of the value.
	Put(region, key, value string) error
	Drop(region, key string)
	Clear()
	// Charge accounts for the memory that grants use. A negative number frees memory. It must not
	// evict keys.
	Charge(bytes int64)
	// MaxAbsent returns how many nonexistent keys the host may cache as absent.
	MaxAbsent() int
}

// A Holder manages a light host's grants: its permissions to answer reads of individual keys. Its
// methods may be called concurrently.
type Holder struct {
	store Store

	lease  atomic.Int64 // the Time at which the lease expires
	offset atomic.Int64 // an upper bound for the primary's clock minus the local Time, in ms

	// storeMu is held while the store is changed, so that dropping a key cannot remove the value of
	// a later grant.
	storeMu sync.Mutex
	cleared uint64  // the session for which the store was last emptied
	parts   []byte  // the parts of the next grant received so far
	changed Changed // nil before Track; written under both locks

	mu      sync.RWMutex // guards the fields below; may be taken under a lock of the store
	session *holderSession
	last    uint64 // the number of the latest session
	buffer  []byte
}

// A holderSession is the light host's state for one session.
type holderSession struct {
	id      uint64
	send    Send
	ended   atomic.Bool
	asked   Time  // when the last granted lease was requested
	weight  int64 // the memory charged for the session's grants, in bytes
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

// weight estimates the memory of a grant in bytes, including its map entry.
func (g *Grant) weight() int64 { return 104 + int64(len(g.region)+len(g.key)) }

func (h *Holder) charge(s *holderSession, bytes int64) {
	s.weight += bytes
	h.store.Charge(bytes)
}

// NewHolder returns a Holder that has no session yet.
func NewHolder(s Store) *Holder { return &Holder{store: s} }

// Begin ends the current session, and starts a new one with a primary. The caller should call Tidy
// afterwards.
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

// A Changed is called with a key that has changed, and a note that identifies the client that
// changed it. An empty region means that any key may have changed. It must not block, or retain the
// strings.
type Changed func(region, key, note string)

// Track asks the primary to announce every change from now on, for client-side caching. Only the
// first call has an effect.
//
// The invalidations of cached keys are no substitute. They miss the keys that this host does not
// cache, such as large values and keys read by scripts. They are also sent for writes that change
// nothing.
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

// End ends the session, which gives up all keys, and notifies the primary. The caller should call
// Tidy afterwards.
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

// Renew asks the primary for a lease. It should be called several times per lease period.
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

// Len returns the number of grants.
func (h *Holder) Len() int {
	h.mu.RLock()
	defer h.mu.RUnlock()
	if h.session == nil {
		return 0
	}
	return len(h.session.present) + len(h.session.absent)
}

// Find returns the grant for a key, or nil. A subsequent read from the store is valid only if
// Allows returns true for all its grants after the read.
func (h *Holder) Find(region, key string) *Grant {
	h.mu.RLock()
	defer h.mu.RUnlock()
	g := h.session.find(fingerprintOf(region, key))
	if g == nil || g.key != key || g.region != region || !g.valid.Load() {
		return nil
	}
	return g
}

// find returns the grant with a fingerprint, or nil. s may be nil.
func (s *holderSession) find(f fingerprint) *Grant {
	if s == nil {
		return nil
	}
	if g := s.present[f]; g != nil {
		return g
	}
	return s.absent[f]
}

// ExpiryMargin is how many ms before its expiry a key is no longer served locally, since the clocks
// of hosts differ a little.
const ExpiryMargin = 50

// Allows reports whether a grant has been valid from Find until now, and its key has not expired by
// either the primary's clock or this host's clock. It drops an expired key, so that the next read
// can cache the key as absent. clock is this host's time in ms.
func (h *Holder) Allows(g *Grant, now Time, clock int64) bool {
	// Check the lease before the session. In the other order, the session could end in between, and
	// the lease of the next session would be taken for its own.
	if !h.Leased(now) || g.session.ended.Load() || !g.valid.Load() {
		return false
	}
	clock = max(clock, now.Milliseconds()+h.offset.Load())
	if g.expires != 0 && clock+ExpiryMargin >= g.expires {
		h.Surrender(g.region, g.key)
		return false
	}
	return true
}

// Release ends the grant for a key, if there is one. It does not change the store.
func (h *Holder) Release(region, key string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f := fingerprintOf(region, key)
	if g := h.session.find(f); g != nil && g.key == key && g.region == region {
		h.release(f)
	}
}

// release ends a grant, notifies the primary, and returns the grant. It returns nil if there is
// none.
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

// Surrender drops a key that a client of this host is about to write, which saves the primary an
// invalidation.
func (h *Holder) Surrender(region, key string) {
	if h.Find(region, key) == nil {
		return
	}
	h.storeMu.Lock()
	defer h.storeMu.Unlock()
	h.Release(region, key)
	h.store.Drop(region, key)
}

// Tidy clears the store if it still holds the keys of a session that has ended.
func (h *Holder) Tidy() {
	h.storeMu.Lock()
	defer h.storeMu.Unlock()
	h.tidy()
}

// tidy clears the store if the session has changed, and returns the current session, or nil. The
// caller holds storeMu.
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

// Receive handles a message from the Directory. The messages of one link must be passed in order.
func (h *Holder) Receive(now Time, message string) error {
	h.storeMu.Lock()
	defer h.storeMu.Unlock()
	in := valuecodec.Reader{Rest: message}
	kind, id := in.Byte(), in.Uvarint64()
	s := h.tidy()
	switch {
	// Ignore the messages of a session that has ended.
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

// handleGrant stores a granted key. It registers the grant before it stores the value, so that an
// eviction in between releases the grant.
func (h *Holder) handleGrant(s *holderSession, in *valuecodec.Reader) {
	region, key := in.TextUpTo(MaxKey), in.TextUpTo(MaxKey)
	expires, value := int64(in.Uvarint()), in.Rest
	if in.Bad != "" {
		return
	}
	names := strings.Clone(region + key) // one allocation, which does not keep the message alive
	g := &Grant{session: s, region: names[:len(region)], key: names[len(region):], expires: expires}
	f := fingerprintOf(region, key)
	h.addGrant(f, g, value == "")
	err := h.store.Put(g.region, g.key, value)

	// The grant becomes valid only if it was not released while the value was being stored.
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
	// Make space by releasing absent keys, in the random order of the map.
	for other := range s.absent {
		if len(s.absent) < limit {
			break
		}
		h.release(other)
	}
	s.absent[f] = g
}
