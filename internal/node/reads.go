// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"fmt"
	"time"

	"lateral/cache"
	"lateral/internal/mutant"
	"lateral/internal/region"
)

// Get returns a live element from memory, if the region's memory may be looked
// at now. Peers that ask are answered by it, too.
func (b *Region) Get(now int64, key string) (cache.Element, bool) {
	if b.strict != nil {
		return b.strictGet(now, key)
	}
	if b.bypassAt(now) {
		b.outage.bypassed.Add(1)
		return cache.Element{}, false
	}
	return b.Region.Get(now, key)
}

// bypass reports whether memory must not be looked at now.
func (b *Region) bypass() bool { return b.bypassAt(b.n.now()) }

// bypassAt does so for a caller that knows the time. While no link is missed that
// costs a few atomic loads.
func (b *Region) bypassAt(now int64) bool {
	if b.strict != nil {
		return !b.strict.good(b.strict.take())
	}
	if b.outage == nil {
		return false
	}
	if len(b.outage.doubts) > 0 && now-b.n.regions.awake.Load() > b.outage.most {
		return true
	}
	b.dropLost()
	if mutant.Off(mutant.OutageBypassesMemory) {
		return false
	}
	for _, d := range b.outage.doubts {
		if since, ok := d.Since(); ok && time.Since(since) >= b.outage.staleMax {
			return true
		}
	}
	return false
}

// Find asks the region's auxiliaries for a key that memory does not have, by one
// goroutine for all callers that ask at once, and keeps what it finds.
func (b *Region) Find(ctx context.Context, key string) (cache.Element, bool, error) {
	if b.exact != nil {
		rep, err := b.exact.do(ctx, cache.Command{Op: cache.Get, Key: key})
		return rep.Element, rep.Found, err
	}
	if !b.Asks() || b.removed(key) {
		return cache.Element{}, false, nil
	}
	k := b.flightKey(key, false)
	return b.flights.join(ctx, b.n.done, k, b.peek(key), func(ctx context.Context) (cache.Element, bool, error) {
		return b.ask(ctx, key, k.t)
	})
}

// peek looks whether a flight that has just ended has left the key in memory.
func (b *Region) peek(key string) func() (cache.Element, bool) {
	return func() (cache.Element, bool) {
		if b.strict == nil {
			if b.bypass() {
				return cache.Element{}, false
			}
			return b.Peek(b.n.now(), key)
		}
		l := b.strict.take()
		e, ok := b.Peek(b.n.now(), key)
		return e, ok && b.strict.good(l)
	}
}

// ask asks the auxiliaries in order, and keeps what is found. Peers that may
// have missed a removal are not asked, nor may this node's memory be: then it
// is the remote tiers alone.
func (b *Region) ask(ctx context.Context, key string, t region.Ticket) (cache.Element, bool, error) {
	if !b.Asks() {
		return cache.Element{}, false, nil
	}
	if b.bypass() {
		return b.askTiers(ctx, key)
	}
	e, from, ok, err := b.Fetch(ctx, key)
	if ok && from == cache.FromDisk && b.bypass() { // what it holds is as old as memory
		return cache.Element{}, false, nil
	}
	expired := ok && !e.Stamp.IsZero() && e.Attr != nil && e.Attr.Expired(e.Stamp.UnixMilli(), b.n.now(), b.n.now())
	if expired && !mutant.Off(mutant.FetchedElementIsUnexpired) {
		return cache.Element{}, false, nil // it ended while the other peers were waited for
	}
	if ok {
		b.NoteAuxHit()
		_, err = b.fill(cache.Command{Origin: from, Key: e.Key, Value: e.Value, Attr: e.Attr, Stamp: e.Stamp, Accessed: e.Accessed}, 0, t)
		e, ok = b.settle(e)
	}
	return e, ok, err
}

// fill keeps what was loaded, where memory may be looked at now.
func (b *Region) fill(c cache.Command, version uint64, t region.Ticket) (kept bool, err error) {
	if b.bypass() || b.observed != "" {
		return false, nil
	}
	return b.Fill(b.n.now(), c, version, t)
}

// removed reports whether a session is known here to be gone: ids of sessions are not used
// twice, so no peer need be asked.
func (b *Region) removed(key string) bool {
	if !b.session {
		return false
	}
	e, _ := b.Lookup(key)
	return e.State == cache.Tombstone
}

// settle returns what has become of an element that peers answered with, once
// it is merged: something newer may have arrived meanwhile, be it a removal.
func (b *Region) settle(e cache.Element) (cache.Element, bool) {
	if !b.session {
		return e, true
	}
	now := b.n.now()
	if held, live := b.Peek(now, e.Key); live {
		return held, true
	}
	if c, ok := b.Common(now, e.Key); ok && c.State == cache.Tombstone && c.Stamp.Compare(e.Stamp) > 0 {
		return cache.Element{}, false
	}
	return e, true // there was no room for it
}

// A token names a write, for reads elsewhere that are to see it: a session
// whose next request goes to another node reads what it wrote (Terry et al.,
// PDIS 1994). docs/coherence.md, "Read your writes", says what that promises.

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

// HasToken reports whether Current may have anything to do.
func HasToken(ctx context.Context) bool { return ctx.Value(tokenKey{}) != nil }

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

// Current is a get that is to see the write of the token in ctx, if there is one (asked).
func (b *Region) Current(ctx context.Context, key string) (e cache.Element, asked, ok bool, err error) {
	t, err := tokenOf(ctx, cache.Token{})
	if err != nil || t.IsZero() {
		return e, err != nil, false, err
	}
	e, ok, err = b.current(ctx, key, t)
	return e, true, ok, err
}

// current is a get that is to see the write of a token, or a newer one. Where
// values do not travel there is no version in common, so it sees what is there.
func (b *Region) current(ctx context.Context, key string, t cache.Token) (cache.Element, bool, error) {
	if e, ok := b.Get(b.n.now(), key); ok && e.Stamp.Compare(t.Stamp) >= 0 {
		return e, true, nil
	}
	newest, known := b.Common(b.n.now(), key)
	silent := 0
	if newest.Stamp.Compare(t.Stamp) < 0 {
		for _, e := range b.endpoints {
			theirs, ok, quiet := e.mesh.Newest(ctx, b.Name(), key)
			silent += quiet
			if ok && theirs.Stamp.Compare(newest.Stamp) > 0 {
				newest, known = theirs, true
			}
		}
		if known && newest.State == cache.Live {
			b.keep(&newest)
		}
	}
	switch {
	case newest.Stamp.Compare(t.Stamp) >= 0 && newest.State == cache.Live:
		return newest, true, nil
	case newest.Stamp.Compare(t.Stamp) >= 0, !known && silent == 0 && (t.Removed || b.outlived(t)),
		!known && b.Everywhere(t.Stamp): // so it was removed since, and that is forgotten by now
		return cache.Element{}, false, nil
	}
	have := "nothing"
	if known {
		have = "something older, of " + newest.Stamp.String()
	}
	return cache.Element{}, false, fmt.Errorf("%w: region %s, key %q: a write of %s is to be seen; this node and its peers have %s, %d peers did not answer",
		cache.ErrNotCurrent, b.Name(), key, t.Stamp, have, silent)
}

// keep merges what a peer answered with; e is what has become of it.
func (b *Region) keep(e *cache.Element) {
	b.NoteAuxHit()
	b.fill(cache.Command{Origin: cache.FromLateral, Key: e.Key, Value: e.Value, Attr: e.Attr, Stamp: e.Stamp, Accessed: e.Accessed}, 0, b.Ticket(e.Key))
	if newer, ok := b.Common(b.n.now(), e.Key); ok && newer.Stamp.Compare(e.Stamp) > 0 {
		*e = newer
	}
}

// outlived reports whether what was written with a token is over by now, as far as the
// region's own lifetimes say: then no node is expected to have it.
func (b *Region) outlived(t cache.Token) bool {
	age := time.Duration(b.n.now()-t.UnixMilli()) * time.Millisecond
	return !b.attr.Eternal && (b.attr.MaxLife > 0 && age > b.attr.MaxLife || b.attr.MaxIdle > 0 && age > b.attr.MaxIdle)
}

// Read is region.Region.Read, if the region's memory may be looked at now.
func (b *Region) Read(now int64, key string) (bytes string, held any, result region.Lookup) {
	if b.strict != nil || b.outage != nil && b.bypassAt(now) {
		return "", nil, region.UseGet
	}
	return b.Region.Read(now, key)
}
