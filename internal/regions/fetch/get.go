// SPDX-License-Identifier: Apache-2.0

package fetch

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/cluster/mesh"
	"lateral/internal/regions/supervisor"
	"lateral/internal/storage/changelog"
)

// The frames, in the notation of package mesh:
//
//	 9 get       uint64 number of the request; text region; text key
//	10 reply     uint64 number of the request; a record: a put if the element is in memory, a removal if one is known
//	25 touches   text region; (text key, uvarint ms ago) …: elements that were read recently
const (
	frameGet     mesh.FrameType = 9  // requests an element
	frameReply   mesh.FrameType = 10 // the element, or a miss
	frameTouches mesh.FrameType = 25 // elements that were read recently
)

// Config configures a Fetcher.
type Config struct {
	// how long to wait for the answers to a get (JCS: SocketTimeOut); 0 means 1 s
	Timeout time.Duration
	// Unmerged reports whether a member has restored elements from its files that have not been
	// merged here yet. They may have been removed meanwhile, so its answers count as misses.
	Unmerged func(*mesh.Member) bool
}

// A Fetcher reads from the peers of a mesh, and answers their reads.
type Fetcher struct {
	mesh       *mesh.Mesh
	supervisor *supervisor.Supervisor
	c          *mesh.Config
	memberList *mesh.MemberList

	timeout  time.Duration
	unmerged func(*mesh.Member) bool
	requests *mesh.Requests[getReply]
	touches  touchQueue
}

// New registers gets and touches with a mesh that is not running yet.
func New(m *mesh.Mesh, s *supervisor.Supervisor, c Config) *Fetcher {
	f := &Fetcher{mesh: m, supervisor: s, c: m.Config(), memberList: m.MemberList(),
		timeout: cmp.Or(c.Timeout, time.Second), unmerged: c.Unmerged, requests: mesh.NewRequests[getReply](m)}
	f.touches.wake = make(chan struct{}, 1)
	m.Handle(
		mesh.Frame{Type: frameGet, Name: "get", Needs: cache.AnyPeer, Limit: mesh.MaxKeyFrame, Receive: f.receiveGet},
		mesh.Frame{Type: frameReply, Name: "reply", Needs: cache.AnyPeer, Limit: mesh.MaxDataFrame, Receive: f.receiveReply},
		mesh.Frame{Type: frameTouches, Name: "touches", Needs: cache.AnyPeer, Limit: mesh.MaxKeyFrame, Receive: f.receiveTouches},
		mesh.Frame{Type: frameUses, Name: "uses", Needs: cache.FullPeer, Limit: maxUsesFrame, Receive: f.receiveUses},
	)
	m.AddTask(f.publishTouches)
	m.On.Status.Add(f.touches.export)
	return f
}

// A getReply is one peer's answer to a get: a live element (found is true), a tombstone, or
// nothing.
type getReply struct {
	found   bool
	element cache.Element
}

// A Common is a region that can return the version of a key that it shares with its peers. A
// replicated region that does not implement it answers gets with whatever it holds.
type Common interface {
	// Common returns the key's live element if it is replicated. Otherwise it returns a Tombstone
	// for the newest known removal of the key, or of a range that includes it. ok is false if there
	// is neither.
	Common(now int64, key string) (e cache.Element, ok bool)
}

// Newest asks all linked peers at once for a key of a replicated region and returns the newest
// version of all answers, which may be a Tombstone. known is false if no peer has an element
// or a tombstone. It waits for every answer, at most Config.Timeout; silent is the number of
// missing answers.
func (f *Fetcher) Newest(ctx context.Context, region, key string) (e cache.Element, known bool, silent int) {
	return f.newest(ctx, f.memberList.Linked(), region, key)
}

// NewestOfHealthy returns the newest version of a key among the healthy peers, which may be a
// Tombstone. It serves cache misses, which must not wait for an excluded peer. With Acks=linked it
// also skips peers without a full replica, since writes do not wait for those either.
func (f *Fetcher) NewestOfHealthy(ctx context.Context, region, key string) (e cache.Element, known bool) {
	peers := f.healthyPeers()
	if f.supervisor.AwaitsLinked() {
		peers = slices.DeleteFunc(peers, func(p *mesh.Member) bool { return !f.supervisor.HasCopy(p, region) })
	}
	e, known, _ = f.newest(ctx, peers, region, key)
	return e, known
}

// healthyPeers returns the linked peers that have not been excluded for being slow or unresponsive.
func (f *Fetcher) healthyPeers() []*mesh.Member {
	return slices.DeleteFunc(f.memberList.Linked(), f.supervisor.Excluded)
}

func (f *Fetcher) newest(ctx context.Context, peers []*mesh.Member, region, key string) (e cache.Element, known bool, silent int) {
	silent = f.askPeers(ctx, peers, region, key, true, func(a getReply) bool {
		if s := a.element.Stamp; !s.IsZero() && s.Compare(e.Stamp) > 0 {
			e, known = a.element, true
		}
		return false
	})
	return e, known, silent
}

// replyOf returns the answer to a peer's get.
func replyOf(r mesh.Region, now int64, key string) (c cache.Change, ok bool) {
	e, ok := r.Get(now, key) // this counts as an access
	if common, can := r.(Common); can && r.Mode().Replicated() {
		e, ok = common.Common(now, key)
	}
	c = cache.Change{Op: cache.Put, Element: e}
	if e.State == cache.Tombstone {
		c.Op = cache.Remove
	}
	return c, ok && e.Value.Size() <= cache.MaxValue
}

// Fetch asks all linked peers at once for an element and returns the first one found. It waits
// at most Config.Timeout. Peers also answer when they do not have it, so a miss everywhere costs
// one round trip.
func (f *Fetcher) Fetch(ctx context.Context, region, key string) (cache.Element, bool, error) {
	var found getReply
	f.askPeers(ctx, f.healthyPeers(), region, key, false, func(a getReply) bool {
		if a.found {
			found = a
		}
		return a.found
	})
	return found.element, found.found, nil
}

// askPeers sends a get to the peers in parallel, and passes each reply to the callback. It returns
// when the callback returns true, all peers have answered, or Config.Timeout has passed. silent is
// the number of peers that had not answered by the timeout.
//
// If retry is true, a request whose link closes without a goodbye is repeated on the peer's next
// link, if that comes up in time. This happens when two nodes dial each other simultaneously: one
// link is closed, and its requests are never answered.
func (f *Fetcher) askPeers(caller context.Context, peers []*mesh.Member, region, key string, retry bool, enough func(getReply) bool) (silent int) {
	ctx, cancel := context.WithTimeout(caller, f.timeout)
	defer cancel()
	answers := make(chan mesh.Response[getReply], len(peers))
	number := f.requests.Open(answers)
	defer f.requests.Close(number)
	open := 0
	frame := binary.BigEndian.AppendUint64(nil, number)
	frame = mesh.AppendFrame(nil, frameGet, valuecodec.AppendText(valuecodec.AppendText(frame, region), key))
	for _, p := range peers {
		// Skip peers that do not apply changes, because their elements may be stale.
		switch l := p.Link(); {
		case l == nil || !l.Receives() || l.Forbids(f.mesh.ExistingRegion(region)):
			continue
		case f.requests.Expect(l, number):
			l.Out.Queue(frame)
		default:
			answers <- mesh.Response[getReply]{Lost: l} // the link has just ended, and another is about to replace it
		}
		open++
	}
	for ; open > 0; open-- {
		select {
		case response := <-answers:
			a := response.Value
			if retry && response.Lost != nil && f.retryOnNextLink(ctx, response.Lost, number, frame) {
				open++
				continue
			}
			if a.element.Key != key {
				a = getReply{} // a miss, or an answer for another key
			}
			if enough(a) {
				return 0
			}
		case <-ctx.Done():
			// If our own timeout expired, exclude the silent peers so that the next miss does not
			// wait for them.
			if caller.Err() == nil {
				f.supervisor.ExcludeSilent(f.requests.Unanswered(number), len(peers), f.timeout)
			}
			return open // Missing answers count as misses, as in JCS.
		}
	}
	return 0
}

// retryOnNextLink repeats a request on the link that replaces l. It returns false if no link
// replaces l, for example because the peer said goodbye.
func (f *Fetcher) retryOnNextLink(ctx context.Context, l *mesh.Link, number uint64, frame []byte) bool {
	next := l.Successor(ctx)
	if next == nil || !next.Receives() || !f.requests.Expect(next, number) {
		return false
	}
	next.Out.Queue(frame)
	return true
}

// receiveGet handles a peer's get from memory only, as in JCS.
func (f *Fetcher) receiveGet(l *mesh.Link, s *mesh.Payload) error {
	number, name, key := s.Uint64(), s.TextUpTo(cache.MaxRegion), s.TextUpTo(cache.MaxKey)
	if err := s.Err(); err != nil {
		return err
	}
	l.Out.HoldFrontier()
	defer l.Out.ReleaseFrontier()
	reply := binary.BigEndian.AppendUint64(nil, number)
	if r := f.mesh.ExistingRegion(name); r != nil && f.mayAnswer(r) { // a get creates no region
		if c, ok := replyOf(r, f.c.Now().UnixMilli(), key); ok && !l.Forbids(r) {
			reply = mesh.AppendRecord(reply, &c)
		}
	}
	l.Out.Queue(mesh.AppendFrame(nil, frameReply, reply))
	return nil
}

// mayAnswer reports whether this node may answer a peer's get with an element. In an invalidated
// region it must not while there is a member that it was never linked with. A removal by that
// member may have reached the peers but not this node, and the answer would bring the element back.
func (f *Fetcher) mayAnswer(r mesh.Region) bool {
	return r.Mode().Replicated() || !f.mesh.HasNeverLinkedPeer()
}

func (f *Fetcher) receiveReply(l *mesh.Link, s *mesh.Payload) error {
	number := s.Uint64()
	if err := s.Err(); err != nil {
		return err
	}
	var a getReply
	// If the peer has restored elements from its files that are not merged here yet, treat its
	// reply as a miss. The element may have been removed while the peer was down.
	if s.Rest != "" && !f.unmerged(l.Member()) {
		c, _, _, err := changelog.Decode(s.Rest, 0, nil)
		if err != nil {
			return fmt.Errorf("%w: a reply: %w", mesh.ErrProtocol, err)
		}
		a = getReply{found: c.Op == cache.Put, element: c.Element}
	}
	f.requests.Deliver(l, number, a)
	return nil
}
