// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/mesh"
)

// The frames, in the notation of package mesh:
//
//	28 ask       uint64 age of the sender (ns) when it asks; uint64 length (ns) of the requested lease
//	29 lease     the same two numbers: the lease is granted
//	30 hold      uint64 number; text region; text key: keep it out of memory
//	31 held      uint64 number: done
//	32 release   uint64 number: ends the hold
const (
	frameAsk     mesh.FrameType = 28 // requests a lease
	frameLease   mesh.FrameType = 29 // grants a lease
	frameHold    mesh.FrameType = 30 // keep this key out of memory
	frameHeld    mesh.FrameType = 31 // the key is out of memory
	frameRelease mesh.FrameType = 32 // ends a hold
)

// A leaseLink holds the lease and hold state of one mesh.Link.
type leaseLink struct {
	Link   *mesh.Link
	leases *Leases

	askDue         atomic.Bool
	holdDue        atomic.Bool
	pendingRequest atomic.Pointer[leaseRequest] // the lease requested by the peer
	// numbers of our holds that the peer has been sent; used only by the write loop
	sentHolds map[uint64]bool
	// release functions of the peer's holds, by number; used only by the read loop
	held map[uint64]func()
}

// New registers the lease and hold protocol with a mesh that is not running yet. length is the
// lease length that this node requests. It is 0 if the node has no strict region, in which case it
// only answers its peers.
func New(m *mesh.Mesh, length time.Duration) *Leases {
	s := &Leases{mesh: m, c: m.Config(), memberList: m.MemberList(), frontier: m.Frontier(), ackers: m.Acknowledgements(),
		requestedLength: int64(length), members: map[cache.NodeID]*leaseMember{}, holds: map[uint64]*keyLock{}}
	of := mesh.PerLink(m, func(l *mesh.Link) *leaseLink {
		return &leaseLink{Link: l, leases: s, sentHolds: map[uint64]bool{}, held: map[uint64]func(){}}
	})
	s.linkOf = of
	m.Handle(
		mesh.Frame{Type: frameAsk, Name: "ask", Needs: cache.AnyPeer, Receive: mesh.With(of, (*leaseLink).receiveAsk)},
		mesh.Frame{Type: frameLease, Name: "lease", Needs: cache.AnyPeer, Receive: mesh.With(of, (*leaseLink).receiveLease)},
		mesh.Frame{Type: frameHold, Name: "hold", Needs: cache.AnyPeer, Limit: mesh.MaxKeyFrame, Receive: mesh.With(of, (*leaseLink).receiveHold)},
		mesh.Frame{Type: frameHeld, Name: "held", Needs: cache.AnyPeer, Receive: mesh.With(of, (*leaseLink).receiveHeld)},
		mesh.Frame{Type: frameRelease, Name: "release", Needs: cache.AnyPeer, Receive: mesh.With(of, (*leaseLink).receiveRelease)},
	)
	// Leases and holds are tied to links, so follow the life cycle of each link.
	m.On.Adopted.Add(func(l *mesh.Link) { s.setLink(l.Member().ID(), of(l), false) })
	m.On.LinkUp.Add(func(l *mesh.Link) { of(l).start() })
	m.On.Unlinked.Add(func(u mesh.Unlinking) { s.setLink(u.Member.ID(), nil, u.Left) })
	m.On.LinkReleased.Add(func(l *mesh.Link) { of(l).releaseAll() })
	m.On.Urgent.Add(func(w *mesh.Writer, buf []byte) []byte { return of(w.Link()).appendDue(buf) })
	m.On.AfterChanges.Add(func(w *mesh.Writer, buf []byte) []byte { return of(w.Link()).appendGrant(w, buf) })
	// Track changes of membership, and this node's own shutdown and rejoin.
	m.On.MembersReported.Add(s.refreshMembers)
	m.On.MembersEnded.Add(s.dropDeadMembers)
	m.On.Closing.Add(s.endHolds)
	m.On.Leaving.Add(s.stopServing)
	m.On.Rejoined.Add(s.restart)
	m.On.Status.Add(func(st *cache.EndpointStatus) { st.Leases = s.status() })
	m.SetLeases(s)
	if s.Strict() {
		m.AddTask(s.renew)
		s.refreshMembers()
	}
	return s
}

// Strict reports whether this node requests leases.
func (s *Leases) Strict() bool { return s.requestedLength != 0 }

func (l *leaseLink) start() {
	l.holdDue.Store(true)
	l.requestLease()
}

func (l *leaseLink) appendDue(buf []byte) []byte {
	if l.holdDue.Swap(false) {
		buf = l.appendHolds(buf)
	}
	if l.askDue.Swap(false) {
		buf = l.appendAsk(buf)
	}
	return buf
}
