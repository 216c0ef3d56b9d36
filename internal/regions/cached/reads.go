// SPDX-License-Identifier: Apache-2.0

package cached

import (
	"context"
	"fmt"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/loads"
)

// Get returns a live element from memory, or reports a miss while memory must be bypassed.
func (m *Region) Get(now int64, key string) (cache.Element, bool) {
	if m.Strict != nil {
		return m.strictGet(now, key)
	}
	if m.BypassAt(now) {
		m.Outage.Bypassed.Add(1)
		return cache.Element{}, false
	}
	return m.Region.Get(now, key)
}

// bypass reports whether reads must currently bypass memory because it may be stale.
func (m *Region) bypass() bool { return m.BypassAt(m.Process.Now()) }

// BypassAt reports whether reads must bypass memory at time now, because a lease is missing or
// removals may have been missed. While all links are up, it costs a few atomic loads.
func (m *Region) BypassAt(now int64) bool {
	if m.Strict != nil {
		return !m.Strict.Good(m.Strict.Take())
	}
	if m.Outage == nil {
		return false
	}
	// Housekeeping updates Awake regularly. If it is old, the process was paused, and may not have
	// noticed a lost link yet.
	if len(m.Outage.sources) > 0 && now-m.Process.Awake.Load() > m.Outage.maxStaleMillis {
		return true
	}
	// The caller's time may run ahead of the node's clock, so confirm an expired flag with that clock.
	for _, flag := range m.Outage.caughtUp {
		if now >= flag.Until() && m.Process.Now() >= flag.Until() {
			return true
		}
	}
	m.DropLost()
	for _, d := range m.Outage.sources {
		if since, ok := d.Since(); ok && time.Since(since) >= m.Outage.staleMax {
			return true
		}
	}
	// Check this last. An outage that ends meanwhile may leave a missing peer.
	m.expireIfDue(now)
	return false
}

// findOnce fetches a missed key from the disks and remote tiers. If the argument peers is true, it
// also asks the peers, and concurrent callers share one fetch.
func (m *Region) findOnce(ctx context.Context, key string, peers bool) (cache.Element, bool, error) {
	if !peers {
		return m.askWith(ctx, key, m.Region.Ticket(key), false)
	}
	k := m.flightKey(key, false)
	return m.Flights.Join(ctx, m.Process.Done, k, m.Peeker(key), func(ctx context.Context) (cache.Element, bool, error) {
		return m.ask(ctx, key, k.Ticket)
	})
}

// Peeker returns a function that looks for key in memory, in case a concurrent fetch has just
// cached it.
func (m *Region) Peeker(key string) func() (cache.Element, bool) {
	return func() (cache.Element, bool) {
		if m.Strict == nil {
			if m.bypass() {
				return cache.Element{}, false
			}
			return m.Region.Peek(m.Process.Now(), key)
		}
		l := m.Strict.Take()
		e, ok := m.Region.Peek(m.Process.Now(), key)
		return e, ok && m.Strict.Good(l)
	}
}

// ask fetches a key from the auxiliaries in their configured order, and caches the result. While
// memory is bypassed it asks only the remote tiers, because peers and disks may have missed a
// removal too.
func (m *Region) ask(ctx context.Context, key string, t loads.Ticket) (cache.Element, bool, error) {
	return m.askWith(ctx, key, t, true)
}

func (m *Region) askWith(ctx context.Context, key string, t loads.Ticket, peers bool) (cache.Element, bool, error) {
	e, ok, err := m.fetchAndFill(ctx, key, t, peers)
	if ok && !collection.DropExpired(&e, m.Process.Now()) {
		return cache.Element{}, false, err
	}
	return e, ok, err
}

func (m *Region) fetchAndFill(ctx context.Context, key string, t loads.Ticket, peers bool) (cache.Element, bool, error) {
	if !m.Region.Asks() {
		return cache.Element{}, false, nil
	}
	if m.bypass() {
		return m.askTiers(ctx, key)
	}
	fetch := m.Region.FetchFromTiers
	if peers && !m.Outage.peerMissing() { // the peers may have missed the same removals
		fetch = m.Region.Fetch
	}
	e, from, ok, err := fetch(ctx, key)
	if ok && from == cache.FromDisk && m.bypass() { // The disk can be as stale as memory.
		return cache.Element{}, false, nil
	}
	expired := ok && !e.Stamp.IsZero() && e.Attr != nil && e.Attr.Expired(e.Stamp.UnixMilli(), m.Process.Now(), m.Process.Now())
	if expired {
		return cache.Element{}, false, nil // The element expired while we waited for the other peers.
	}
	if ok && collection.Over(&e.Value, m.Process.Now()) {
		return cache.Element{}, false, nil
	}
	if ok {
		m.Region.NoteAuxHit()
		// Advance the clock even if the element is not cached, so that a subsequent write gets a
		// newer stamp.
		m.Process.Clock.Observe(m.Process.Now(), e.Stamp)
		_, err = m.fill(cache.Command{Origin: from, Key: e.Key, Value: e.Value, Attr: e.Attr, Stamp: e.Stamp, Accessed: e.Accessed}, 0, t)
		e, ok = m.latestAfterMerge(e)
	}
	return e, ok, err
}

// fill caches a loaded value, unless memory is being bypassed or the region is only observed.
func (m *Region) fill(c cache.Command, version uint64, t loads.Ticket) (kept bool, err error) {
	if m.bypass() || m.Observed != "" {
		return false, nil
	}
	return m.Region.Fill(m.Process.Now(), c, version, t)
}

// Removed reports whether key is a session for which this node has a tombstone. Session IDs are
// never reused, so there is no need to ask peers.
func (m *Region) Removed(key string) bool {
	if !m.AsksAllPeers {
		return false
	}
	e, _ := m.Region.Lookup(key)
	return e.State == cache.Tombstone
}

// latestAfterMerge returns the current state of a session that was just fetched and merged, because
// a newer value or a removal may have arrived in the meantime. In other regions it returns e.
func (m *Region) latestAfterMerge(e cache.Element) (cache.Element, bool) {
	if !m.AsksAllPeers {
		return e, true
	}
	now := m.Process.Now()
	if held, live := m.Region.Peek(now, e.Key); live {
		return held, true
	}
	if c, ok := m.Region.Merge().Common(now, e.Key); ok && c.State == cache.Tombstone && c.Stamp.Compare(e.Stamp) > 0 {
		return cache.Element{}, false
	}
	return e, true // The element was not kept in memory.
}

// A token identifies a write, so that a read on another node can insist on seeing it. This gives
// read-your-writes consistency to a session whose requests go to different nodes (Terry et al.,
// PDIS 1994). See docs/jcs/modes.md, "Read your writes", for the exact guarantee.

type tokenKey struct{}

type parsedToken struct {
	cache.Token
	err error
}

// WithToken returns a context whose reads must see the write identified by token.
func WithToken(ctx context.Context, token string) context.Context {
	t, err := cache.ParseToken(token)
	return context.WithValue(ctx, tokenKey{}, &parsedToken{t, err})
}

// HasToken reports whether ctx carries a token from WithToken.
func HasToken(ctx context.Context) bool { return ctx.Value(tokenKey{}) != nil }

// TokenOf returns the read-your-writes token that a read must satisfy. That is the command's own
// token if it is set, otherwise the token in ctx, and otherwise the zero token.
func TokenOf(ctx context.Context, own cache.Token) (cache.Token, error) {
	if !own.IsZero() {
		return own, nil
	}
	if said, ok := ctx.Value(tokenKey{}).(*parsedToken); ok {
		return said.Token, said.err
	}
	return cache.Token{}, nil
}

// Current reads a key so that the result includes the write that the token in ctx identifies (see
// WithToken). asked is false if no token applies, in which case the caller should do an ordinary
// get.
func (m *Region) Current(ctx context.Context, key string) (e cache.Element, asked, ok bool, err error) {
	// Only a replicated region has a Digest. In other regions, a token from another node does not
	// identify a version that this node could receive, so tokens are ignored.
	if m.Digest == nil {
		return e, false, false, nil
	}
	t, err := TokenOf(ctx, cache.Token{})
	if err != nil || t.IsZero() {
		return e, err != nil, false, err
	}
	e, ok, err = m.CurrentAt(ctx, key, t)
	return e, true, ok, err
}

// CurrentAt returns a version of key that is at least as new as the write identified by t, asking
// the peers if necessary. It returns an error wrapping cache.ErrNotCurrent if that version should
// exist but cannot be found.
func (m *Region) CurrentAt(ctx context.Context, key string, t cache.Token) (cache.Element, bool, error) {
	if e, ok := m.Get(m.Process.Now(), key); ok && e.Stamp.Compare(t.Stamp) >= 0 {
		return e, true, nil
	}
	newest, known := m.Region.Merge().Common(m.Process.Now(), key)
	silent := 0
	// This node has not received the write yet, so take the newest version among the peers.
	if newest.Stamp.Compare(t.Stamp) < 0 {
		for _, e := range m.Endpoints {
			theirs, ok, quiet := e.Fetcher.Newest(ctx, m.Region.Name(), key)
			silent += quiet
			if ok && theirs.Stamp.Compare(newest.Stamp) > 0 {
				newest, known = theirs, true
			}
		}
		if known && newest.State == cache.Live {
			m.mergeFetched(&newest)
		}
	}
	switch {
	case newest.Stamp.Compare(t.Stamp) >= 0 && newest.State == cache.Live:
		exists := collection.DropExpired(&newest, m.Process.Now())
		return newest, exists, nil
	case newest.Stamp.Compare(t.Stamp) >= 0, !known && silent == 0 && (t.Removed || m.tokenExpired(t)),
		// Every node received the write. If none has it now, it has been removed and its tombstone
		// purged.
		!known && m.Region.Merge().IsStable(t.Stamp):
		return cache.Element{}, false, nil
	}
	have := "nothing"
	if known {
		have = "an older version, " + newest.Stamp.String()
	}
	return cache.Element{}, false, fmt.Errorf("%w: region %s, key %q: the write %s was requested; this node and its peers have %s, %d peers did not answer",
		cache.ErrNotCurrent, m.Region.Name(), key, t.Stamp, have, silent)
}

// mergeFetched merges an element that a peer returned. If memory has a newer version by then, it
// stores that version in *e.
func (m *Region) mergeFetched(e *cache.Element) {
	m.Region.NoteAuxHit()
	m.fill(cache.Command{Origin: cache.FromLateral, Key: e.Key, Value: e.Value, Attr: e.Attr, Stamp: e.Stamp, Accessed: e.Accessed}, 0, m.Region.Ticket(e.Key))
	if newer, ok := m.Region.Merge().Common(m.Process.Now(), e.Key); ok && newer.Stamp.Compare(e.Stamp) > 0 {
		*e = newer
	}
}

// tokenExpired reports whether the write identified by t is older than the region's default TTL or
// idle timeout, so that no node is expected to hold it.
func (m *Region) tokenExpired(t cache.Token) bool {
	age := time.Duration(m.Process.Now()-t.UnixMilli()) * time.Millisecond
	over := func(limit time.Duration) bool { return limit > 0 && age > limit }
	return !m.Attr.Eternal && (over(m.Attr.MaxLife) || over(m.Attr.MaxIdle))
}

// LoadShared fetches a key from the auxiliaries or, failing that, loads it from the source.
// Concurrent callers share one load.
func (m *Region) LoadShared(ctx context.Context, key string, from loads.Source) (cache.Element, error) {
	k := m.flightKey(key, true)
	t := k.Ticket
	e, _, err := m.Flights.Join(ctx, m.Process.Done, k, m.Peeker(key), func(ctx context.Context) (cache.Element, bool, error) {
		// Ignore errors: an unreachable peer must not keep us from loading from the source.
		if e, ok, _ := m.ask(ctx, key, t); ok {
			return e, true, nil
		}
		c := cache.Command{Key: key}
		// Take the stamp before loading, so that a removal during the load wins on the remote tier.
		if m.sendsLoadsToTiers() {
			c.Origin, c.Stamp = cache.FromRemote, loadStamp(m.Process)
		}
		val, version, err := from(ctx)
		if err != nil {
			return cache.Element{}, false, err
		}
		c.Value = val
		kept, err := m.fill(c, version, t)
		e := cache.Element{Key: key, Value: val, Attr: m.Attr, Stamp: c.Stamp, Accessed: c.Stamp.UnixMilli()}
		if kept && version == 0 && !c.Stamp.IsZero() {
			m.sendLoadToTiers(e)
		}
		return e, err == nil, err
	})
	return e, err
}

// AllowsDirectReads reports whether memory may be read regardless of the state of leases and links.
func (m *Region) AllowsDirectReads() bool {
	return m.Strict == nil && m.Outage == nil
}

// MayFind reports whether Search could find a key that is not in memory.
func (m *Region) MayFind(key string) bool { return m.Region.Asks() && !m.Removed(key) }

// maxFinds limits the attempts to find a key that is written and evicted again during each attempt.
const maxFinds = 16

// Search looks for a stored key in the region's disk tiers and remote tiers and, if peers is set, on
// other nodes. It keeps what it finds. Concurrent searches for the same key share one request.
func (m *Region) Search(ctx context.Context, key string, peers bool) (e cache.Element, found bool, err error) {
	for range maxFinds {
		generation := m.Region.Generation(key)
		e, found, err = m.findOnce(ctx, key, peers)
		if found || err != nil || generation == 0 {
			return e, found, err
		}
		// The search may have missed a key that moved meanwhile: a write brings it from the tiers
		// into memory, and an eviction moves it back. Check memory again, and retry if the key's
		// change counter (its generation) has advanced.
		if e, found = m.Peeker(key)(); found {
			return e, true, nil
		}
		if m.Region.Generation(key) == generation {
			break
		}
	}
	return cache.Element{}, false, nil
}
