// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"lateral/cache"
	"lateral/internal/changelog"
	"lateral/internal/valuecodec"
)

// A Common is a Region that can tell which of its elements its peers have as well. A
// replicated region without this method answers with whatever it holds.
type Common interface {
	// Common returns the live element of a key if peers have it too; otherwise, as a
	// Tombstone, the newest known removal of the key, whether of the single key or of a range;
	// otherwise false.
	Common(now int64, key string) (e cache.Element, ok bool)
}

// Newest asks all linked peers at once for a key of a replicated region and returns the newest
// version of all answers, which may be a Tombstone. known is false if no peer has an element
// or a tombstone. It waits for every answer, at most GetTimeout; silent is the number of
// missing answers.
func (m *Mesh) Newest(ctx context.Context, region, key string) (e cache.Element, known bool, silent int) {
	return m.newest(ctx, m.roster.Linked(), region, key)
}

// NewestOfHealthy is Newest for a miss, which must not wait for a sick peer. With Acks=linked
// it does not ask peers that writes do not wait for either.
func (m *Mesh) NewestOfHealthy(ctx context.Context, region, key string) (e cache.Element, known bool) {
	peers := m.keepingUp()
	if m.hasLinked.Load() {
		peers = slices.DeleteFunc(peers, func(p *Member) bool { return !p.hasCopy(region) })
	}
	e, known, _ = m.newest(ctx, peers, region, key)
	return e, known
}

// keepingUp returns the linked peers that are not excluded.
func (m *Mesh) keepingUp() []*Member {
	return slices.DeleteFunc(m.roster.Linked(), (*Member).skips)
}

func (m *Mesh) newest(ctx context.Context, peers []*Member, region, key string) (e cache.Element, known bool, silent int) {
	silent = m.inquire(ctx, peers, region, key, true, func(a got) bool {
		if s := a.element.Stamp; !s.IsZero() && s.Compare(e.Stamp) > 0 {
			e, known = a.element, true
		}
		return false
	})
	return e, known, silent
}

// replyOf returns the answer to a peer's get.
func replyOf(r Region, now int64, key string) (c cache.Change, ok bool) {
	e, ok := r.Get(now, key) // this counts as an access
	if common, can := r.(Common); can && r.Digest() != nil {
		e, ok = common.Common(now, key)
	}
	c = cache.Change{Op: cache.Put, Element: e}
	if e.State == cache.Tombstone {
		c.Op = cache.Remove
	}
	return c, ok && e.Value.Size() <= cache.MaxValue
}

// gets are the pending requests to peers.
type gets struct {
	mu      sync.Mutex // guards what follows
	next    uint64
	waiting map[uint64]chan<- got
	asked   map[*Link]map[uint64]bool // so that the end of a link ends its pending requests
}

// got is one peer's answer: a live element, or possibly a tombstone.
type got struct {
	found   bool
	element cache.Element
	vote    Vote // answer to a take
	saw     *inspectResponse
	lost    *Link // set instead of an answer: the link of the request has ended
}

// Fetch asks all linked peers at once for an element and returns the first one found. It waits
// at most GetTimeout. Peers also answer when they do not have it, so a miss everywhere costs
// one round trip.
func (m *Mesh) Fetch(ctx context.Context, region, key string) (cache.Element, bool, error) {
	var found got
	m.inquire(ctx, m.keepingUp(), region, key, false, func(a got) bool {
		if a.found {
			found = a
		}
		return a.found
	})
	return found.element, found.found, nil
}

// inquire asks the peers at once and passes each answer about the key to enough, until
// that returns true, all have answered or GetTimeout is over. It returns the number of missing
// answers. With again, a peer whose link ended without a goodbye is asked once more on its
// next link, if that is up in time: when two links are dialled at once one of them ends, and
// requests on it get no answer.
func (m *Mesh) inquire(caller context.Context, peers []*Member, region, key string, again bool, enough func(got) bool) (silent int) {
	ctx, cancel := context.WithTimeout(caller, m.c.GetTimeout)
	defer cancel()
	answers := make(chan got, len(peers))
	number := m.gets.ask(answers)
	defer m.gets.forget(number)
	open := 0
	frame := binary.BigEndian.AppendUint64(nil, number)
	frame = AppendFrame(nil, frameGet, valuecodec.AppendText(valuecodec.AppendText(frame, region), key))
	for _, p := range peers {
		// a peer that applies no changes might answer with stale elements
		switch l := p.Link(); {
		case l == nil || !l.peerHello.Receive:
			continue
		case m.gets.on(l, number):
			l.Queue(frame)
		default:
			answers <- got{lost: l} // the link has just ended, and another is about to replace it
		}
		open++
	}
	for ; open > 0; open-- {
		select {
		case a := <-answers:
			if again && a.lost != nil && m.askNext(ctx, a.lost, number, frame) {
				open++
				continue
			}
			if a.element.Key != key {
				a = got{} // a miss, or an answer for another key
			}
			if enough(a) {
				return 0
			}
		case <-ctx.Done():
			if caller.Err() == nil {
				m.excludeSilent(number, len(peers))
			}
			return open // counted as misses, as in JCS
		}
	}
	return 0
}

// excludeSilent excludes the peers that have let a get time out, so that the next miss does not
// wait for them. A peer that is sending a large answer is not silent.
func (m *Mesh) excludeSilent(number uint64, asked int) {
	if !m.hasLinked.Load() || m.pausedWithin(m.c.GetTimeout) {
		return
	}
	var silent []*Member
	for _, l := range m.gets.unanswered(number) {
		if time.Since(time.Unix(0, l.fragmentHeard.Load())) >= m.c.GetTimeout {
			silent = append(silent, l.peer)
		}
	}
	if len(silent) == asked && unpausedHosts(silent).several() {
		return // this node is the sick one
	}
	for _, p := range silent {
		p.exclude(fmt.Sprintf("it has not answered a request within %v", m.c.GetTimeout), 0)
	}
}

func (g *gets) unanswered(number uint64) (links []*Link) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for l, numbers := range g.asked {
		if numbers[number] {
			links = append(links, l)
		}
	}
	return links
}

// askNext repeats a request on the link that follows an ended one. It returns false if none
// follows, or if the peer sent a goodbye.
func (m *Mesh) askNext(ctx context.Context, l *Link, number uint64, frame []byte) bool {
	if bye := (errGoodbye{}); errors.As(l.why(), &bye) && !bye.Duplicate {
		return false
	}
	next := l.peer.after(ctx, l)
	if next == nil || !next.peerHello.Receive || !m.gets.on(next, number) {
		return false
	}
	next.Queue(frame)
	return true
}

func (g *gets) ask(answers chan<- got) uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.next++
	g.waiting[g.next] = answers
	return g.next
}

func (g *gets) on(l *Link, number uint64) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	select {
	case <-l.done:
		return false
	default:
	}
	if g.asked == nil {
		g.asked = map[*Link]map[uint64]bool{}
	}
	if g.asked[l] == nil {
		g.asked[l] = map[uint64]bool{}
	}
	g.asked[l][number] = true
	return true
}

func (g *gets) forget(number uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.waiting, number)
	for l, numbers := range g.asked {
		delete(numbers, number)
		if len(numbers) == 0 {
			delete(g.asked, l)
		}
	}
}

// deliver passes an answer on; the channel has capacity for one answer of each peer.
func (g *gets) deliver(l *Link, number uint64, a got) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.asked[l][number] {
		return // too late, or never asked
	}
	delete(g.asked[l], number)
	if c := g.waiting[number]; c != nil {
		c <- a
	}
}

// lost answers the pending requests of a link that has ended.
func (g *gets) lost(l *Link) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for number := range g.asked[l] {
		if c := g.waiting[number]; c != nil {
			c <- got{lost: l}
		}
	}
	delete(g.asked, l)
}

// answer handles a peer's get from memory only, as in JCS.
func (l *Link) answer(s *Payload) error {
	number, name, key := s.Uint64(), s.TextUpTo(cache.MaxRegion), s.TextUpTo(cache.MaxKey)
	if err := s.Err(); err != nil {
		return err
	}
	l.lent.Add(1)
	defer l.lent.Add(-1)
	reply := binary.BigEndian.AppendUint64(nil, number)
	if r := l.m.Held(name); r != nil && l.m.mayAnswer(r) { // a get creates no region
		if c, ok := replyOf(r, l.m.c.Now().UnixMilli(), key); ok && !l.hidesFromGet(r, &c.Element.Value) {
			reply = l.record(reply, &c)
		}
	}
	l.Queue(AppendFrame(nil, frameReply, reply))
	return nil
}

// mayAnswer reports whether peers may cache the answer to a get. In an invalidated region they
// may not while there is a member that this node was never linked with: a removal by that
// member may have reached the peers but not this node, and the answer would bring the element
// back.
func (m *Mesh) mayAnswer(r Region) bool { return r.Digest() != nil || !m.apart.Load() }

// Held returns an existing region, or nil.
func (m *Mesh) Held(name string) Region {
	for _, r := range m.c.Regions() {
		if r.Name() == name {
			return r
		}
	}
	return nil
}

func (g *gets) answered(l *Link, s *Payload) error {
	number := s.Uint64()
	if err := s.Err(); err != nil {
		return err
	}
	var a got
	if s.Rest != "" && !l.peer.isUnmerged() { // else it may be an element that was removed here
		c, _, _, err := changelog.Decode(s.Rest, 0, nil)
		if err != nil {
			return fmt.Errorf("%w: a reply: %w", ErrProtocol, err)
		}
		a = got{found: c.Op == cache.Put, element: c.Element}
	}
	g.deliver(l, number, a)
	return nil
}

func (l *Link) takeReply(s *Payload) error { return l.m.gets.answered(l, s) }
