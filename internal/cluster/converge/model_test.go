// SPDX-License-Identifier: Apache-2.0

package converge

import (
	"fmt"
	"maps"
	"slices"

	"lateral/internal/base/cache"
)

// The model is a few nodes with one key, the product's Frontier, and every order in which they
// can write, communicate, lose links, leave, crash, return and join (explore_test.go). The
// invariant: no tombstone is purged while a value that it removed still exists, in a memory or
// in a message.

const (
	slots = 3           // the maximum number of nodes that run at the same time
	ids   = slots*4 + 1 // a node's ID is 1 + its index + slots × its number of restarts
)

// budget is how often each event may still happen.
type budget struct {
	puts, removals, cuts, gaps, rounds, leaves, crashes, joins int
}

// A kind says whether a version is absent, a value or a tombstone.
type kind byte

const (
	nothing kind = iota
	value
	tombstone
)

type version struct {
	stamp int
	kind  kind
}

// newer reports whether v wins a merge with than: the larger stamp wins.
func (v version) newer(than version) bool { return than.kind == nothing || v.stamp > than.stamp }

type message struct {
	what    what
	v       version // for change and synced messages
	seq     int     // for change and gap messages: the position in the log
	round   uint64  // for synced messages
	t, f, s uint64  // for front messages: time sent up to, frontier and stable time
	set     []Member
}

type what byte

const (
	change what = iota + 1
	gap
	front
	synced // completes a sync, and carries the sender's version of the key
	bye
)

type mnode struct {
	id       int // 0: there is no node
	last     int // the ID of the latest process that ran as this node
	f        *Frontier
	v        version
	until    int // the tombstone is kept until the stable time reaches this
	log      []version
	received [ids]int  // by node: changes of its log that were applied
	met      [ids]bool // by node: whether any of its log has been received
	key      []byte    // unused, apart from being reset by model.at
}

type mlink struct {
	up   bool
	to   [2][]message // messages in flight to the node with the lower and the higher index
	told [2]struct{ t, f, s, version uint64 }
}

type model struct {
	n     [slots]*mnode
	l     [slots][slots]mlink // indexed by the lower node index, then the higher
	width int                 // the maximum number of nodes in this run
	apart bool
	clock int
	left  budget
}

// clone copies the model. Both models share each node until model.at copies it for a change.
func (m *model) clone() *model {
	c := *m
	for i := range c.l {
		for j := i + 1; j < slots; j++ {
			to := &c.l[i][j].to
			to[0], to[1] = slices.Clip(to[0]), slices.Clip(to[1])
		}
	}
	return &c
}

// at replaces node i with a private copy and returns it, so that changes do not affect clones of the model.
func (m *model) at(i int) *mnode {
	n := *m.n[i]
	n.log, n.key = slices.Clip(n.log), nil
	if n.f != nil {
		n.f = n.f.clone()
	}
	m.n[i] = &n
	return &n
}

func (f *Frontier) clone() *Frontier {
	c := &Frontier{self: f.self, tick: f.tick, version: f.version,
		members: make(map[cache.NodeID]*memberState, len(f.members)), gone: make(map[cache.NodeID]*formerMember, len(f.gone))}
	c.stable.Store(f.stable.Load())
	for id, m := range f.members {
		n := *m // m.set can be shared, because it is never modified in place
		n.rounds = maps.Clone(m.rounds)
		c.members[id] = &n
	}
	for id, d := range f.gone {
		n := *d
		c.gone[id] = &n
	}
	return c
}

func (n *mnode) node() cache.NodeID { return cache.NodeID(n.id) }

// link returns the link between nodes i and j, and the index of its queue towards j.
func (m *model) link(i, j int) (l *mlink, toward int) {
	if i < j {
		return &m.l[i][j], 1
	}
	return &m.l[j][i], 0
}

func (m *model) send(i, j int, msg message) {
	l, to := m.link(i, j)
	l.to[to] = append(l.to[to], msg)
}

// start runs node i as a new process, with a new ID and no data.
func (m *model) start(i int) {
	id := m.n[i].last + slots
	if m.n[i].last == 0 {
		id = 1 + i
	}
	m.n[i] = &mnode{id: id, last: id, f: NewFrontier(cache.NodeID(id))}
}

// connect links two nodes; lost means that the logs no longer have all missed changes. It
// returns false if one refuses the other.
func (m *model) connect(i, j int, lost bool) bool {
	a, b := m.at(i), m.at(j)
	for _, p := range [2][2]*mnode{{a, b}, {b, a}} {
		if p[1].id > slots { // the peer has restarted, which proves that its previous process has exited
			p[0].f.Died(cache.NodeID(p[1].id - slots))
		}
	}
	if !a.f.Linked(b.node(), true) || !b.f.Linked(a.node(), true) {
		return false
	}
	l, _ := m.link(i, j)
	*l = mlink{up: true}
	for _, p := range [2][2]int{{i, j}, {j, i}} {
		x, y := m.n[p[0]], m.n[p[1]]
		m.beat(p[0], p[1], 0) // nothing of the log is sent yet
		switch {
		case lost, !y.met[x.id]: // a log may have elements that another node has removed
			m.send(p[0], p[1], message{what: gap, seq: len(x.log)})
		default:
			for s := y.received[x.id]; s < len(x.log); s++ {
				m.send(p[0], p[1], message{what: change, v: x.log[s], seq: s + 1})
			}
		}
	}
	return true
}

// beat sends a heartbeat stating that node i has sent node j all its writes up to time t. It returns false
// instead if nothing has changed, or if the last queued message is already a heartbeat.
func (m *model) beat(i, j, t int) bool {
	l, to := m.link(i, j)
	if q := l.to[to]; len(q) > 0 && q[len(q)-1].what == front {
		return false
	}
	set, f, s, version := m.n[i].f.Set()
	msg, was := message{what: front, t: uint64(t), f: f, s: s}, &l.told[to]
	if was.t == msg.t && was.f == msg.f && was.s == msg.s && was.version == version {
		return false
	}
	if was.version != version {
		msg.set = set
	}
	was.t, was.f, was.s, was.version = msg.t, msg.f, msg.s, version
	m.send(i, j, msg)
	return true
}

// write puts or removes the key on node i, and sends the change to all linked nodes.
func (m *model) write(i int, k kind) {
	m.clock++
	n := m.at(i)
	n.v, n.until = version{m.clock, k}, m.clock
	n.log = append(n.log, n.v)
	for j := range m.n {
		if i == j {
			continue
		}
		if l, _ := m.link(i, j); l.up {
			m.send(i, j, message{what: change, v: n.v, seq: len(n.log)})
		}
	}
}

// take merges a version into a node's memory.
func (n *mnode) take(v version, clock *int) {
	late := v.kind == tombstone && uint64(v.stamp) <= n.f.Stable()
	if late && n.v.kind == nothing {
		return // every value that this tombstone removed is already deleted everywhere
	}
	if v.kind != nothing && v.newer(n.v) {
		if n.v, n.until = v, v.stamp; late {
			*clock++ // the sender was not counted, so keep the tombstone until all members have caught up to now
			n.until = *clock
		}
	}
}

// deliver lets j take the next message from i.
func (m *model) deliver(i, j int) {
	l, to := m.link(i, j)
	msg := l.to[to][0]
	l.to[to] = l.to[to][1:]
	x, y := m.n[i], m.at(j)
	id := cache.NodeID(x.last)
	switch msg.what {
	case change:
		y.met[x.last] = true
		if msg.seq > y.received[x.last] {
			y.received[x.last] = msg.seq
			y.take(msg.v, &m.clock)
		}
	case gap:
		y.met[x.last], y.received[x.last] = true, msg.seq
		y.f.Gap(id)
	case front:
		if msg.set != nil {
			y.f.SetMembersOf(id, msg.set)
		}
		y.f.RecordReport(id, msg.f, msg.s)
		y.f.Heard(id, msg.t)
	case synced:
		y.take(msg.v, &m.clock)
		y.f.Synced(id, msg.round)
	case bye:
		y.f.Died(id)
		m.cut(i, j)
		return
	}
	if !l.up && len(l.to[to]) == 0 {
		m.n[j].f.Unlinked(id) // the sender has exited, and this was its last message
	}
}

// cut ends a link; messages on their way are lost.
func (m *model) cut(i, j int) {
	l, _ := m.link(i, j)
	*l = mlink{}
	for _, p := range [2][2]int{{i, j}, {j, i}} {
		if m.n[p[0]].id != 0 {
			m.at(p[0]).f.Unlinked(cache.NodeID(m.n[p[1]].last))
		}
	}
}

// leave ends a node's process. What it had sent may still arrive.
func (m *model) leave(i int, clean bool) {
	for j := range m.n {
		if i == j {
			continue
		}
		l, to := m.link(i, j)
		l.to[1-to] = nil
		if l.up && clean {
			m.send(i, j, message{what: bye})
		}
		l.up = false
		if len(l.to[to]) == 0 && m.n[j].id != 0 {
			m.at(j).f.Unlinked(m.n[i].node())
		}
	}
	m.n[i] = &mnode{last: m.n[i].id}
}

// reap purges tombstones up to each node's stable time, and returns an error if one was still
// needed.
func (m *model) reap() error {
	for i, n := range m.n {
		if n.id == 0 || n.v.kind != tombstone || uint64(n.until) > n.f.Stable() {
			continue
		}
		if where := m.older(n.v.stamp); where != "" {
			return fmt.Errorf("node %d drops the tombstone %d, but %s", n.id, n.v.stamp, where)
		}
		m.at(i).v = version{}
	}
	return nil
}

// older says where a value from before a removal still exists.
func (m *model) older(than int) string {
	for i, n := range m.n {
		if n.id != 0 && n.v.kind == value && n.v.stamp < than {
			return fmt.Sprintf("node %d holds version %d", n.id, n.v.stamp)
		}
		for j, to := range m.n {
			if i == j || to.id == 0 {
				continue
			}
			l, way := m.link(i, j)
			for _, msg := range l.to[way] {
				fresh := msg.what == change && msg.seq > to.received[n.last] || msg.what == synced
				if fresh && msg.v.kind == value && msg.v.stamp < than && msg.v.newer(to.v) {
					return fmt.Sprintf("version %d is on its way from %d to %d", msg.v.stamp, n.last, to.id)
				}
			}
		}
	}
	return ""
}
