// SPDX-License-Identifier: Apache-2.0

package cached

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

// bypass reports whether memory must not be looked at now.
func (m *Region) bypass() bool { return m.BypassAt(m.Process.Now()) }

// BypassAt does so for a caller that knows the time. While no link is missed that
// costs a few atomic loads.
func (m *Region) BypassAt(now int64) bool {
	if m.Strict != nil {
		return !m.Strict.Good(m.Strict.Take())
	}
	if m.Outage == nil {
		return false
	}
	if len(m.Outage.sources) > 0 && now-m.Process.Awake.Load() > m.Outage.maxStaleMillis {
		return true
	}
	m.DropLost()
	for _, d := range m.Outage.sources {
		if since, ok := d.Since(); ok && time.Since(since) >= m.Outage.staleMax {
			return true
		}
	}
	return false
}

func (m *Region) FindOnce(ctx context.Context, key string, peers bool) (cache.Element, bool, error) {
	if !peers {
		return m.askWith(ctx, key, m.Region.Ticket(key), false)
	}
	k := m.flightKey(key, false)
	return m.Flights.join(ctx, m.Process.Done, k, m.Peeker(key), func(ctx context.Context) (cache.Element, bool, error) {
		return m.ask(ctx, key, k.t)
	})
}

// Peeker looks whether a flight that has just ended has left the key in memory.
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

// ask asks the auxiliaries in order, and keeps what is found. Peers that may
// have missed a removal are not asked, nor may this node's memory be: then it
// is the remote tiers alone.
func (m *Region) ask(ctx context.Context, key string, t region.Ticket) (cache.Element, bool, error) {
	return m.askWith(ctx, key, t, true)
}

func (m *Region) askWith(ctx context.Context, key string, t region.Ticket, peers bool) (cache.Element, bool, error) {
	e, ok, err := m.fetchAndFill(ctx, key, t, peers)
	if ok && !collection.DropExpired(&e, m.Process.Now()) {
		return cache.Element{}, false, err
	}
	return e, ok, err
}

func (m *Region) fetchAndFill(ctx context.Context, key string, t region.Ticket, peers bool) (cache.Element, bool, error) {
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
	expired := ok && !e.Stamp.IsZero() && e.Attr != nil && e.Attr.Expired(e.Stamp.UnixMilli(), m.Process.Now(), m.Process.Now())
	if expired {
		return cache.Element{}, false, nil // it ended while the other peers were waited for
	}
	if ok && collection.Over(&e.Value, m.Process.Now()) {
		return cache.Element{}, false, nil
	}
	if ok {
		m.Region.NoteAuxHit()
		m.Process.Clock.Observe(m.Process.Now(), e.Stamp) // a write that follows must be newer, even if memory does not keep it
		_, err = m.fill(cache.Command{Origin: from, Key: e.Key, Value: e.Value, Attr: e.Attr, Stamp: e.Stamp, Accessed: e.Accessed}, 0, t)
		e, ok = m.latestAfterMerge(e)
	}
	return e, ok, err
}

// fill keeps what was loaded, where memory may be looked at now.
func (m *Region) fill(c cache.Command, version uint64, t region.Ticket) (kept bool, err error) {
	if m.bypass() || m.Observed != "" {
		return false, nil
	}
	if c.Origin == cache.FromRemote && !c.Stamp.IsZero() && !m.Owner.MayKeepFetched() {
		return false, nil // the tier may be behind the log, whose next change would build on it
	}
	return m.Region.Fill(m.Process.Now(), c, version, t)
}

// Removed reports whether a session is known here to be gone: ids of sessions are not used
// twice, so no peer need be asked.
func (m *Region) Removed(key string) bool {
	if !m.Session {
		return false
	}
	e, _ := m.Region.Lookup(key)
	return e.State == cache.Tombstone
}

// latestAfterMerge returns what has become of an element that peers answered with, once
// it is merged: something newer may have arrived meanwhile, be it a removal.
func (m *Region) latestAfterMerge(e cache.Element) (cache.Element, bool) {
	if !m.Session {
		return e, true
	}
	now := m.Process.Now()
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

type parsedToken struct {
	cache.Token
	err error
}

// WithToken returns a context for reads that are to see the write of a token.
func WithToken(ctx context.Context, token string) context.Context {
	t, err := cache.ParseToken(token)
	return context.WithValue(ctx, tokenKey{}, &parsedToken{t, err})
}

// HasToken reports whether Current may have anything to do.
func HasToken(ctx context.Context) bool { return ctx.Value(tokenKey{}) != nil }

// TokenOf returns what a read is to see, the zero token if nothing.
func TokenOf(ctx context.Context, own cache.Token) (cache.Token, error) {
	if !own.IsZero() {
		return own, nil
	}
	if said, ok := ctx.Value(tokenKey{}).(*parsedToken); ok {
		return said.Token, said.err
	}
	return cache.Token{}, nil
}

func (m *Region) Current(ctx context.Context, key string) (e cache.Element, asked, ok bool, err error) {
	if m.Digest == nil { // without common versions a token means nothing
		return e, false, false, nil
	}
	t, err := TokenOf(ctx, cache.Token{})
	if err != nil || t.IsZero() {
		return e, err != nil, false, err
	}
	e, ok, err = m.CurrentAt(ctx, key, t)
	return e, true, ok, err
}

// CurrentAt is a get that is to see the write of a token, or a newer one. Where
// values do not travel there is no version in common, so it sees what is there.
func (m *Region) CurrentAt(ctx context.Context, key string, t cache.Token) (cache.Element, bool, error) {
	if e, ok := m.Get(m.Process.Now(), key); ok && e.Stamp.Compare(t.Stamp) >= 0 {
		return e, true, nil
	}
	newest, known := m.Region.Merge().Common(m.Process.Now(), key)
	silent := 0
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

// mergeFetched merges what a peer answered with; e is what has become of it.
func (m *Region) mergeFetched(e *cache.Element) {
	m.Region.NoteAuxHit()
	m.fill(cache.Command{Origin: cache.FromLateral, Key: e.Key, Value: e.Value, Attr: e.Attr, Stamp: e.Stamp, Accessed: e.Accessed}, 0, m.Region.Ticket(e.Key))
	if newer, ok := m.Region.Merge().Common(m.Process.Now(), e.Key); ok && newer.Stamp.Compare(e.Stamp) > 0 {
		*e = newer
	}
}

// tokenExpired reports whether what was written with a token is over by now, as far as the
// region's own lifetimes say: then no node is expected to have it.
func (m *Region) tokenExpired(t cache.Token) bool {
	age := time.Duration(m.Process.Now()-t.UnixMilli()) * time.Millisecond
	over := func(limit time.Duration) bool { return limit > 0 && age > limit }
	return !m.Attr.Eternal && (over(m.Attr.MaxLife) || over(m.Attr.MaxIdle))
}

// A Source loads a value, and returns it with its version there (0: none).
type Source = func(context.Context) (cache.Value, uint64, error)

// LoadShared asks the auxiliaries and then the source, once for all callers that ask at the same time.
func (m *Region) LoadShared(ctx context.Context, key string, from Source) (cache.Element, error) {
	k := m.flightKey(key, true)
	t := k.t
	e, _, err := m.Flights.join(ctx, m.Process.Done, k, m.Peeker(key), func(ctx context.Context) (cache.Element, bool, error) {
		// A peer that does not answer is no reason not to ask the source.
		if e, ok, _ := m.ask(ctx, key, t); ok {
			return e, true, nil
		}
		c := cache.Command{Key: key}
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
