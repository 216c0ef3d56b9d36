// SPDX-License-Identifier: Apache-2.0

package remembered

import (
	"cmp"
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/mesh"
	"lateral/internal/cluster/netconn"
)

const (
	// keepLeft is how long a peer that has left is remembered.
	keepLeft = 7 * 24 * time.Hour
	// maxPeers bounds the book, and with it the rate of dials.
	maxPeers = 512

	// firstDialDelay gives discovery the first chance to find a peer. It is shorter than
	// mesh.SettleTime, after which a starting node assumes that it is alone.
	firstDialDelay = 300 * time.Millisecond
	// The pause between dials doubles up to restartPause. After restartPeriod, the peer is probably
	// not just restarting, and the pause is absencePause.
	restartPause  = 4 * time.Second
	restartPeriod = 10 * time.Minute
	absencePause  = 9 * time.Second
)

// A state says what is known about a peer's process; see the package comment.
type state string

const (
	linked state = "linked"
	lost   state = "lost"
	left   state = "left"
)

// A record is the part of a remembered peer that is stored in the file.
type record struct {
	Name  string    `json:"name"`         // host/service.endpoint, or the address of a Java node
	ID    mesh.Word `json:"id,omitempty"` // the member ID of its last link
	Addrs []string  `json:"addrs"`
	// Via holds this host's own IP address on the last link. If a file lacks it, it holds all the
	// addresses that the host had then. It is empty for a link over loopback.
	Via     []string  `json:"via,omitempty"`
	Java    string    `json:"java,omitempty"`    // the JCS version of a Java node
	Regions []string  `json:"regions,omitempty"` // the regions that a Java node has announced
	State   state     `json:"state"`
	Since   time.Time `json:"since"`             // when State began
	Heard   bool      `json:"heard,omitempty"`   // its multicast announcements have arrived at some time
	Unheard bool      `json:"unheard,omitempty"` // they had stopped during its last link
}

// A peer is a record, together with what the current process knows about the peer.
type peer struct {
	record
	up        bool // there is a link now
	inherited bool // only an earlier process has been linked with the peer
	survivor  bool // the peer's current process was also linked with the earlier process
	// unansweredSince is when dials began to get no answer at all; zero if the last dial got one.
	unansweredSince time.Time

	tried    bool // the first dial has finished, or was unnecessary
	dialling bool
	due      time.Time // the time of the next dial
	pause    time.Duration
	doubts   int // consecutive dials at which a Java node could not be recognized

	heardAt time.Time // the latest announcement that this process has received
}

// A book holds the remembered peers of one endpoint.
type book struct {
	peers []*peer
	dirty bool // a record has changed since the file was written
}

// inherit adds the records of an earlier process.
func (b *book) inherit(now time.Time, records []record) {
	for _, r := range records {
		if r.State == linked {
			r.Since = now
		}
		b.peers = append(b.peers, &peer{record: r, inherited: true, due: now.Add(firstDialDelay)})
	}
	b.expire(now)
}

// link records that the peer described by r has been linked, and returns its entry.
func (b *book) link(now time.Time, r record) *peer {
	r.State, r.Since = linked, now
	p := &peer{record: r, up: true, tried: true}
	b.remove(func(old *peer) bool {
		sameProcess := r.ID != 0 && old.ID == r.ID
		switch {
		case old.up && !sameProcess:
			// Two running peers may share a name, as clones do, or an address, as behind NAT.
			return false
		case sameProcess, old.Name == r.Name && shareHost(old.Addrs, r.Addrs):
			p.Heard, p.Unheard = p.Heard || old.Heard, old.Unheard
			p.survivor = p.survivor || sameProcess && (old.inherited || old.survivor)
			if sameProcess || old.Java != "" {
				p.heardAt = old.heardAt
			}
			return true
		case old.Name == r.Name:
			// The peer has probably moved. The old address may also be a clone's, so keep dialling it.
			p.Heard = p.Heard || old.Heard
			b.setState(now, old, left)
		}
		// A peer that has left is not coming back to an address that another peer has taken. It may have
		// been renamed, and multicast from that address has worked in any case.
		sameAddrs := slices.Equal(old.Addrs, r.Addrs)
		p.Heard = p.Heard || sameAddrs && old.Heard
		return old.State == left && sameAddrs
	})
	b.peers, b.dirty = append(b.peers, p), true
	b.trim()
	return p
}

// replace records that the processes with the given IDs have exited, because a later process of their state
// directory has been linked. The mesh draws that conclusion itself for the peers of the current process.
func (b *book) replace(now time.Time, predecessors []mesh.Word) {
	for _, p := range b.peers {
		if p.inherited && slices.Contains(predecessors, p.ID) {
			b.setState(now, p, left)
		}
	}
}

// shareHost reports whether two lists of addresses have a host in common, or are both empty.
func shareHost(a, b []string) bool {
	inB := func(x string) bool {
		return slices.ContainsFunc(b, func(y string) bool { return x == y || netconn.IP(x).IsValid() && netconn.IP(x) == netconn.IP(y) })
	}
	return len(a)+len(b) == 0 || slices.ContainsFunc(a, inB)
}

// trim makes room in a full book. It drops the peers that have left first, and the oldest of those first.
func (b *book) trim() {
	rank := func(p *peer) int { return slices.Index([]state{left, lost, linked}, p.State) }
	for len(b.peers) > maxPeers {
		oldest := slices.MinFunc(b.peers, func(p, q *peer) int { return cmp.Or(cmp.Compare(rank(p), rank(q)), p.Since.Compare(q.Since)) })
		b.drop(oldest)
	}
}

// unlink records that a peer's link has closed.
func (b *book) unlink(now time.Time, p *peer, s state) {
	p.up, p.pause, p.due = false, 0, now.Add(firstDialDelay)
	b.setState(now, p, s)
}

func (b *book) setState(now time.Time, p *peer, s state) {
	if p.State != s {
		p.State, p.Since, b.dirty = s, now, true
	}
}

func (b *book) find(match func(*peer) bool) *peer {
	if i := slices.IndexFunc(b.peers, match); i >= 0 {
		return b.peers[i]
	}
	return nil
}

func (b *book) remove(match func(*peer) bool) {
	before := len(b.peers)
	b.peers = slices.DeleteFunc(b.peers, match)
	b.dirty = b.dirty || len(b.peers) != before
}

func (b *book) drop(p *peer) { b.remove(func(other *peer) bool { return other == p }) }

// expire forgets the peers that left long ago, and those that have left and cannot be dialled.
func (b *book) expire(now time.Time) {
	b.remove(func(p *peer) bool { return p.State == left && (len(p.Addrs) == 0 || now.Sub(p.Since) > keepLeft) })
}

// An outcome is the result of dialling a remembered peer. For a peer with several addresses, the highest
// outcome counts.
type outcome int

const (
	// unrelated means that another program listens at the address, which each dial may disturb.
	unrelated outcome = iota
	// absent means that the address answers, but the peer does not listen there.
	absent
	// undecided means that the dial has shown nothing, for example because the peer was busy.
	undecided
	// unanswered means that the host is down, or behind a partition.
	unanswered
	reached
)

// dialled records the outcome of a dial that began at the given time, and schedules the next dial.
func (b *book) dialled(began time.Time, p *peer, o outcome) {
	p.tried, p.dialling = true, false
	p.pause = min(max(2*p.pause, firstDialDelay), restartPause)
	if began.Sub(p.Since) > restartPeriod {
		p.pause = absencePause
	}
	p.due = began.Add(p.pause)
	if !p.up {
		b.noteOutcome(began, p, o)
	}
}

func (b *book) noteOutcome(now time.Time, p *peer, o outcome) {
	switch o {
	case unanswered:
		p.unansweredSince = cmp.Or(p.unansweredSince, now)
	case absent, unrelated:
		// A lost peer stays lost, because a firewall can refuse connections too. Of any other peer,
		// nothing suggests more than a shutdown that this node has missed.
		p.unansweredSince = time.Time{}
		if p.State == linked {
			b.setState(now, p, left)
		}
		if o == unrelated {
			p.Addrs, b.dirty = nil, true
		}
	}
}

// isMissing reports whether the peer may be running behind a partition, and the mesh cannot know that.
func (p *peer) isMissing() bool {
	switch {
	case p.up || !p.inherited && p.Java == "":
		return false
	case p.State == lost:
		return p.tried
	}
	return p.State == linked && !p.unansweredSince.IsZero()
}

// missing lists the peers for which isMissing holds.
func (b *book) missing() (list []cache.MissingPeer) {
	for _, p := range b.peers {
		if p.isMissing() {
			since := p.Since
			if p.State == linked {
				since = p.unansweredSince
			}
			list = append(list, cache.MissingPeer{Name: p.Name, Java: p.Java != "", Since: since})
		}
	}
	return list
}

func (b *book) records() []record {
	list := make([]record, len(b.peers))
	for i, p := range b.peers {
		list[i] = p.record
	}
	return list
}
