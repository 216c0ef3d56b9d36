// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"fmt"
	"time"

	"lateral/cache"
	"lateral/internal/regions/region"
	"lateral/internal/storage/collection"
)

// Get returns a live element from memory, if the region's memory may be looked
// at now. Peers that ask are answered by it, too.
func (m *cacheEngine) Get(now int64, key string) (cache.Element, bool) {
	if m.strict != nil {
		return m.strictGet(now, key)
	}
	if m.bypassAt(now) {
		m.outage.bypassed.Add(1)
		return cache.Element{}, false
	}
	return m.Region.Get(now, key)
}

// bypass reports whether memory must not be looked at now.
func (m *cacheEngine) bypass() bool { return m.bypassAt(m.n.now()) }

// bypassAt does so for a caller that knows the time. While no link is missed that
// costs a few atomic loads.
func (m *cacheEngine) bypassAt(now int64) bool {
	if m.strict != nil {
		return !m.strict.good(m.strict.take())
	}
	if m.outage == nil {
		return false
	}
	if len(m.outage.doubts) > 0 && now-m.n.awake.Load() > m.outage.most {
		return true
	}
	m.dropLost()
	for _, d := range m.outage.doubts {
		if since, ok := d.Since(); ok && time.Since(since) >= m.outage.staleMax {
			return true
		}
	}
	return false
}

func (m *cacheEngine) findOnce(ctx context.Context, key string, peers bool) (cache.Element, bool, error) {
	if !peers {
		return m.askWith(ctx, key, m.Region.Ticket(key), false)
	}
	k := m.flightKey(key, false)
	return m.flights.join(ctx, m.n.done, k, m.peek(key), func(ctx context.Context) (cache.Element, bool, error) {
		return m.ask(ctx, key, k.t)
	})
}

// peek looks whether a flight that has just ended has left the key in memory.
func (m *cacheEngine) peek(key string) func() (cache.Element, bool) {
	return func() (cache.Element, bool) {
		if m.strict == nil {
			if m.bypass() {
				return cache.Element{}, false
			}
			return m.Region.Peek(m.n.now(), key)
		}
		l := m.strict.take()
		e, ok := m.Region.Peek(m.n.now(), key)
		return e, ok && m.strict.good(l)
	}
}

// ask asks the auxiliaries in order, and keeps what is found. Peers that may
// have missed a removal are not asked, nor may this node's memory be: then it
// is the remote tiers alone.
func (m *cacheEngine) ask(ctx context.Context, key string, t region.Ticket) (cache.Element, bool, error) {
	return m.askWith(ctx, key, t, true)
}

func (m *cacheEngine) askWith(ctx context.Context, key string, t region.Ticket, peers bool) (cache.Element, bool, error) {
	e, ok, err := m.fetchAndFill(ctx, key, t, peers)
	if ok && !collection.DropExpired(&e, m.n.now()) {
		return cache.Element{}, false, err
	}
	return e, ok, err
}

func (m *cacheEngine) fetchAndFill(ctx context.Context, key string, t region.Ticket, peers bool) (cache.Element, bool, error) {
	if !m.Region.Asks() {
		return cache.Element{}, false, nil
	}
	if m.bypass() {
		return m.askTiers(ctx, key)
	}
	fetch := m.Region.FetchFromTiers
	if peers {
		fetch = m.Region.Fetch
	}
	e, from, ok, err := fetch(ctx, key)
	if ok && from == cache.FromDisk && m.bypass() { // what it holds is as old as memory
		return cache.Element{}, false, nil
	}
	expired := ok && !e.Stamp.IsZero() && e.Attr != nil && e.Attr.Expired(e.Stamp.UnixMilli(), m.n.now(), m.n.now())
	if expired {
		return cache.Element{}, false, nil // it ended while the other peers were waited for
	}
	if ok && collection.Over(&e.Value, m.n.now()) {
		return cache.Element{}, false, nil
	}
	if ok {
		m.Region.NoteAuxHit()
		m.n.clock.Observe(m.n.now(), e.Stamp) // a write that follows must be newer, even if memory does not keep it
		_, err = m.fill(cache.Command{Origin: from, Key: e.Key, Value: e.Value, Attr: e.Attr, Stamp: e.Stamp, Accessed: e.Accessed}, 0, t)
		e, ok = m.settle(e)
	}
	return e, ok, err
}

// fill keeps what was loaded, where memory may be looked at now.
func (m *cacheEngine) fill(c cache.Command, version uint64, t region.Ticket) (kept bool, err error) {
	if m.bypass() || m.observed != "" {
		return false, nil
	}
	if c.Origin == cache.FromRemote && !c.Stamp.IsZero() && !m.owner.mayKeepFetched() {
		return false, nil // the tier may be behind the log, whose next change would build on it
	}
	return m.Region.Fill(m.n.now(), c, version, t)
}

// removed reports whether a session is known here to be gone: ids of sessions are not used
// twice, so no peer need be asked.
func (m *cacheEngine) removed(key string) bool {
	if !m.session {
		return false
	}
	e, _ := m.Region.Lookup(key)
	return e.State == cache.Tombstone
}

// settle returns what has become of an element that peers answered with, once
// it is merged: something newer may have arrived meanwhile, be it a removal.
func (m *cacheEngine) settle(e cache.Element) (cache.Element, bool) {
	if !m.session {
		return e, true
	}
	now := m.n.now()
	if held, live := m.Region.Peek(now, e.Key); live {
		return held, true
	}
	if c, ok := m.Region.Merge().Common(now, e.Key); ok && c.State == cache.Tombstone && c.Stamp.Compare(e.Stamp) > 0 {
		return cache.Element{}, false
	}
	return e, true // there was no room for it
}

// A token names a write, for reads elsewhere that are to see it: a session
// whose next request goes to another node reads what it wrote (Terry et al.,
// PDIS 1994). docs/jcs/modes.md, "Read your writes", says what that promises.

type tokenKey struct{}

type tokenSaid struct {
	cache.Token
	err error
}

// WithToken returns a context for reads that are to see the write of a token.
func WithToken(ctx context.Context, token string) context.Context {
	t, err := cache.ParseToken(token)
	return context.WithValue(ctx, tokenKey{}, &tokenSaid{t, err})
}

// hasToken reports whether Current may have anything to do.
func hasToken(ctx context.Context) bool { return ctx.Value(tokenKey{}) != nil }

// tokenOf returns what a read is to see, the zero token if nothing.
func tokenOf(ctx context.Context, own cache.Token) (cache.Token, error) {
	if !own.IsZero() {
		return own, nil
	}
	if said, ok := ctx.Value(tokenKey{}).(*tokenSaid); ok {
		return said.Token, said.err
	}
	return cache.Token{}, nil
}

func (m *cacheEngine) Current(ctx context.Context, key string) (e cache.Element, asked, ok bool, err error) {
	if m.digest == nil { // without common versions a token means nothing
		return e, false, false, nil
	}
	t, err := tokenOf(ctx, cache.Token{})
	if err != nil || t.IsZero() {
		return e, err != nil, false, err
	}
	e, ok, err = m.current(ctx, key, t)
	return e, true, ok, err
}

// current is a get that is to see the write of a token, or a newer one. Where
// values do not travel there is no version in common, so it sees what is there.
func (m *cacheEngine) current(ctx context.Context, key string, t cache.Token) (cache.Element, bool, error) {
	if e, ok := m.Get(m.n.now(), key); ok && e.Stamp.Compare(t.Stamp) >= 0 {
		return e, true, nil
	}
	newest, known := m.Region.Merge().Common(m.n.now(), key)
	silent := 0
	if newest.Stamp.Compare(t.Stamp) < 0 {
		for _, e := range m.endpoints {
			theirs, ok, quiet := e.fetcher.Newest(ctx, m.Region.Name(), key)
			silent += quiet
			if ok && theirs.Stamp.Compare(newest.Stamp) > 0 {
				newest, known = theirs, true
			}
		}
		if known && newest.State == cache.Live {
			m.keep(&newest)
		}
	}
	switch {
	case newest.Stamp.Compare(t.Stamp) >= 0 && newest.State == cache.Live:
		exists := collection.DropExpired(&newest, m.n.now())
		return newest, exists, nil
	case newest.Stamp.Compare(t.Stamp) >= 0, !known && silent == 0 && (t.Removed || m.outlived(t)),
		!known && m.Region.Merge().Everywhere(t.Stamp): // so it was removed since, and that is forgotten by now
		return cache.Element{}, false, nil
	}
	have := "nothing"
	if known {
		have = "something older, of " + newest.Stamp.String()
	}
	return cache.Element{}, false, fmt.Errorf("%w: region %s, key %q: a write of %s is to be seen; this node and its peers have %s, %d peers did not answer",
		cache.ErrNotCurrent, m.Region.Name(), key, t.Stamp, have, silent)
}

// keep merges what a peer answered with; e is what has become of it.
func (m *cacheEngine) keep(e *cache.Element) {
	m.Region.NoteAuxHit()
	m.fill(cache.Command{Origin: cache.FromLateral, Key: e.Key, Value: e.Value, Attr: e.Attr, Stamp: e.Stamp, Accessed: e.Accessed}, 0, m.Region.Ticket(e.Key))
	if newer, ok := m.Region.Merge().Common(m.n.now(), e.Key); ok && newer.Stamp.Compare(e.Stamp) > 0 {
		*e = newer
	}
}

// outlived reports whether what was written with a token is over by now, as far as the
// region's own lifetimes say: then no node is expected to have it.
func (m *cacheEngine) outlived(t cache.Token) bool {
	age := time.Duration(m.n.now()-t.UnixMilli()) * time.Millisecond
	over := func(limit time.Duration) bool { return limit > 0 && age > limit }
	return !m.attr.Eternal && (over(m.attr.MaxLife) || over(m.attr.MaxIdle))
}

// A source loads a value, and returns it with its version there (0: none).
type source = func(context.Context) (cache.Value, uint64, error)

// loadShared asks the auxiliaries and then the source, once for all callers that ask at the same time.
func (m *cacheEngine) loadShared(ctx context.Context, key string, from source) (cache.Element, error) {
	k := m.flightKey(key, true)
	t := k.t
	e, _, err := m.flights.join(ctx, m.n.done, k, m.peek(key), func(ctx context.Context) (cache.Element, bool, error) {
		// A peer that does not answer is no reason not to ask the source.
		if e, ok, _ := m.ask(ctx, key, t); ok {
			return e, true, nil
		}
		c := cache.Command{Key: key}
		if m.offers() {
			c.Origin, c.Stamp = cache.FromRemote, loadStamp(m.n)
		}
		val, version, err := from(ctx)
		if err != nil {
			return cache.Element{}, false, err
		}
		c.Value = val
		kept, err := m.fill(c, version, t)
		e := cache.Element{Key: key, Value: val, Attr: m.attr, Stamp: c.Stamp, Accessed: c.Stamp.UnixMilli()}
		if kept && version == 0 && !c.Stamp.IsZero() {
			m.offer(e)
		}
		return e, err == nil, err
	})
	return e, err
}
