// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/javaser"
	"lateral/internal/cluster/jcs"
)

const (
	// heldTime is the timeout for listing one node. It is long because the node has to check every
	// key.
	heldTime   = 10 * time.Second
	heldAtOnce = 8         // nodes asked concurrently
	maxHeld    = 256 << 20 // bytes of keys and values in one listing, for all nodes together
	costHeld   = 128       // bytes of overhead charged per element
)

// ListHeld lists the keys (cache.Keys) or elements (cache.GetMatching) that each Java node holds in
// a region. The result has one entry per node, with either its listing or the reason why there is
// none. An error is returned only for an invalid pattern. ListHeld queries up to heldAtOnce nodes
// in parallel, each with a timeout of heldTime. It stops when ctx is canceled, and does not delay
// changes.
//
// JCS has two suitable requests. GET_KEYSET (JCS 2 and later) returns all keys, and the pattern is
// applied locally. GET_MATCHING (1.3.3 and later) returns keys with their values, and the Java node
// matches the pattern against the text of its keys. To list the keys of a 1.3.3 node, ListHeld uses
// GET_MATCHING and drops the values. JCS 1.3 supports neither request.
func (l *Links) ListHeld(ctx context.Context, c cache.Command) ([]cache.JavaHeld, error) {
	match, err := cache.KeyPattern(c.Pattern)
	if err != nil {
		return nil, err
	}
	left := &memoryBudget{left: maxHeld}
	room := make(chan struct{}, heldAtOnce)
	var all sync.WaitGroup
	peers := l.receivers(c.Region)
	out := make([]cache.JavaHeld, len(peers))
	for i, p := range peers {
		h := &out[i]
		h.Addr, h.Generation, h.ID = p.addr, p.generation().Family, peerID(p.id())
		all.Add(1)
		begun := l.start(ctx, func(ctx context.Context) {
			defer all.Done()
			room <- struct{}{}
			defer func() { <-room }()
			p.queryHeld(ctx, &c, match, left, h)
		})
		if !begun {
			all.Done()
			h.Err = cache.ErrClosed.Error()
		}
	}
	all.Wait()
	return out, nil
}

// A memoryBudget limits the total size of the listings that one call of ListHeld collects.
type memoryBudget struct {
	mu   sync.Mutex
	left int
}

func (b *memoryBudget) take(n int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.left -= n
	return b.left >= 0
}

var errNoTimeLeft = errors.New("no time was left to ask it")

var errListingTooLarge = fmt.Errorf("it holds more than can be shown at once (%d MB of all nodes); ask for fewer with a pattern", maxHeld>>20)

// queryHeld fills in h with the peer's listing, or with the reason why there is none.
func (p *peer) queryHeld(ctx context.Context, c *cache.Command, match func(string) bool, left *memoryBudget, h *cache.JavaHeld) {
	ctx, cancel := context.WithTimeout(ctx, heldTime)
	defer cancel()
	if err := p.fetchHeld(ctx, c, match, left, h); err != nil {
		h.Keys, h.Elements, h.Err = nil, nil, err.Error()
	}
	p.l.rememberListed(c.Region, h)
}

func (p *peer) fetchHeld(ctx context.Context, c *cache.Command, match func(string) bool, left *memoryBudget, h *cache.JavaHeld) error {
	if _, why := p.status(); why != "" {
		return errors.New("it is not connected: " + why)
	}
	g := p.generation()
	m, err := listingRequest(g, c)
	if err != nil {
		return err
	}
	// Check the deadline last, so that a permanent problem is reported in preference to a timeout.
	if ctx.Err() != nil {
		return errNoTimeLeft
	}
	v, err := p.request(ctx, g, m)
	switch {
	case errors.Is(err, errNoReply) && g == jcs.JCS133:
		return errors.New("it has not answered: JCS before 1.3.3 does not support the request, but its connections look like those of 1.3.3")
	case err != nil:
		return err
	case m.Op == jcs.GetKeySet:
		h.Keys, err = heldKeys(v, match, left)
		return err
	}
	// The reply is a map of elements. Drop the values if only keys were requested.
	h.Elements, err = p.heldElements(v, left)
	if err == nil && c.Op == cache.Keys {
		for i := range h.Elements {
			h.Keys = append(h.Keys, h.Elements[i].Key)
		}
		h.Elements = nil
	}
	return err
}

// listingRequest returns the request that lists a region on a node of JCS version g.
func listingRequest(g *jcs.Generation, c *cache.Command) (m jcs.Message, err error) {
	m.Element.Region = c.Region
	switch {
	case g == jcs.JCS13:
		return m, errors.New("JCS 1.3 cannot be asked for its keys or elements; this needs 1.3.3")
	case c.Op == cache.Keys && g != jcs.JCS133:
		m.Op = jcs.GetKeySet
		return m, nil
	}
	pattern := c.Pattern
	if pattern == "" {
		pattern = "(?s).*"
	}
	m.Op, m.Key = jcs.GetMatching, &javaser.String{S: pattern}
	return m, nil
}

func heldKeys(v javaser.Value, match func(string) bool, left *memoryBudget) (keys []string, err error) {
	set, ok := javaser.Elements(v)
	if !ok {
		return nil, fmt.Errorf("%w: no set of keys", jcs.ErrProtocol)
	}
	for _, k := range set {
		key, whole, err := jcs.KeyOf(k)
		if err != nil {
			return nil, err
		}
		if whole || !match(key) {
			continue // JCS 1.3 also stores each group itself as a key
		}
		if !left.take(len(key) + costHeld) {
			return nil, errListingTooLarge
		}
		keys = append(keys, key)
	}
	slices.Sort(keys)
	return keys, nil
}

func (p *peer) heldElements(v javaser.Value, left *memoryBudget) (list []cache.Element, err error) {
	pairs, ok := javaser.Pairs(v)
	if !ok {
		return nil, fmt.Errorf("%w: no map of elements", jcs.ErrProtocol)
	}
	for i := 1; i < len(pairs); i += 2 {
		if pairs[i] == nil {
			continue // the element expired after its key matched
		}
		e, err := p.element(pairs[i])
		if err != nil {
			return nil, err
		}
		if !left.take(len(e.Key) + len(e.Value.Bytes) + costHeld) {
			return nil, errListingTooLarge
		}
		list = append(list, *e)
	}
	slices.SortFunc(list, func(a, b cache.Element) int { return strings.Compare(a.Key, b.Key) })
	return list, nil
}
