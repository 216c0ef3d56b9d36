// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"slices"
	"sync"

	"lateral/cache"
)

func encodeIDs(ids []cache.NodeID) (out []byte) {
	for _, n := range ids {
		out = binary.BigEndian.AppendUint64(out, uint64(n))
	}
	return out
}

// An ownRow is this node's row, with its entries in the order of their last change. What a
// link has still to send is the end of that list, so the link stores only a number. The row is
// updated once for all links.
type ownRow struct {
	mu    sync.Mutex // guards what follows
	last  uint64     // number of the last change
	floor uint64     // number of the last entry dropped from the list
	up    map[cache.NodeID]*rowEntry
	down  map[string]*rowEntry
	order []*rowEntry // by number
}

// A rowEntry is a link that is up, or the reason why one is not.
type rowEntry struct {
	seq    uint64     // of its last change
	member memberInfo // for a link
	key    string     // for a reason: id, or address while no id is known
	reason string
	gone   bool
}

// maxGone bounds the entries kept of links and reasons that no longer exist. A link that has
// not sent them by then sends the whole row again.
const maxGone = 1024

// updateOwnRow updates this node's row.
func (m *Mesh) updateOwnRow() {
	up := map[cache.NodeID]memberInfo{}
	for _, p := range m.memberList.Linked() {
		if l := p.Link(); l != nil && len(up) < maxMembers {
			up[p.id] = l.memberInfo()
		}
	}
	down := map[string]string{}
	for k, why := range m.dialer.Failures() {
		if len(down) < maxMembers {
			down[Clean(k, MaxName)] = Clean(why, maxCause)
		}
	}
	m.row.update(up, down)
}

// memberInfo returns the row entry for the peer of a link.
func (l *Link) memberInfo() memberInfo {
	return memberInfo{identity: l.peerHello.identity, Addr: l.dialable()}
}

// linked adds a new link at once, because the first row on it is sent immediately and must
// contain it.
func (r *ownRow) linked(s memberInfo) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.put(s)
	r.sort()
}

// unlinked removes a link at once, so that the first row on the next link does not contain it.
func (r *ownRow) unlinked(n cache.NodeID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if e := r.up[n]; e != nil && !e.gone {
		r.changed(e, true)
		r.sort()
	}
}

func (r *ownRow) put(s memberInfo) {
	if r.up == nil {
		r.up, r.down = map[cache.NodeID]*rowEntry{}, map[string]*rowEntry{}
	}
	n := cache.NodeID(s.ID)
	e := r.up[n]
	if e == nil {
		if len(r.up) >= maxMembers+maxGone {
			return
		}
		e = &rowEntry{gone: true}
		r.up[n], r.order = e, append(r.order, e)
	}
	if e.gone || e.member != s {
		e.member = s
		r.changed(e, false)
	}
}

// sort restores the order of the entries, which are nearly sorted.
func (r *ownRow) sort() {
	byNumber := func(a, b *rowEntry) int { return cmp.Compare(a.seq, b.seq) }
	if !slices.IsSortedFunc(r.order, byNumber) {
		slices.SortFunc(r.order, byNumber)
	}
	r.pruneGone()
}

func (r *ownRow) update(up map[cache.NodeID]memberInfo, down map[string]string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.up == nil {
		r.up, r.down = map[cache.NodeID]*rowEntry{}, map[string]*rowEntry{}
	}
	before := r.last
	for _, s := range up {
		r.put(s)
	}
	for n, e := range r.up {
		if _, ok := up[n]; !ok && !e.gone {
			r.changed(e, true)
		}
	}
	for k, why := range down {
		e := r.down[k]
		if e == nil {
			e = &rowEntry{key: k, gone: true}
			r.down[k], r.order = e, append(r.order, e)
		}
		if e.gone || e.reason != why {
			e.reason = why
			r.changed(e, false)
		}
	}
	for k, e := range r.down {
		if _, ok := down[k]; !ok && !e.gone {
			r.changed(e, true)
		}
	}
	if r.last != before {
		r.sort()
	}
}

func (r *ownRow) changed(e *rowEntry, gone bool) {
	r.last++
	e.seq, e.gone = r.last, gone
}

// pruneGone drops the oldest entries of ended links beyond maxGone.
func (r *ownRow) pruneGone() {
	if len(r.order) <= maxGone {
		return
	}
	n := 0
	for _, e := range r.order {
		if e.gone {
			n++
		}
	}
	r.order = slices.DeleteFunc(r.order, func(e *rowEntry) bool {
		if !e.gone || n <= maxGone {
			return false
		}
		n--
		r.floor = e.seq
		if e.key != "" {
			delete(r.down, e.key)
		} else {
			delete(r.up, cache.NodeID(e.member.ID))
		}
		return true
	})
}

// nextFrame returns a frame with everything that a link has not sent yet, or nil if there is
// nothing, and the number of the last change in it. more is true if not everything fitted; the
// rest follows in the next frame.
func (r *ownRow) nextFrame(told uint64, to *Link) (f *rowFrame, now uint64, more bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f = &rowFrame{Down: map[string]string{}}
	if f.Whole = told == 0 || told < r.floor; f.Whole {
		told = 0
	}
	t := rowFrameBuilder{f: f, remote: !isLoopback(to.conn.RemoteAddr().String()), freeBytes: maxRow - 1024}
	who, asked := to.takeQueries()
	f.Who = encodeIDs(who)
	t.freeBytes -= 2 * len(f.Who)
	for _, n := range asked {
		if e := r.up[n]; e != nil && !e.gone && !t.addDetails(e) {
			break // the peer asks again
		}
	}
	first, _ := slices.BinarySearchFunc(r.order, told+1, func(e *rowEntry, n uint64) int { return cmp.Compare(e.seq, n) })
	for _, e := range r.order[first:] {
		if !to.hides(&e.member) && !t.addEntry(e) {
			more = true
			break
		}
		told = e.seq
	}
	if !more {
		told = r.last
	}
	f.IDs = encodeIDs(t.named)
	if !f.Whole && len(f.Up)+len(f.IDs)+len(f.Gone)+len(f.Down)+len(f.Who) == 0 {
		return nil, told, more
	}
	return f, max(told, 1), more // 0 would start over with a whole row
}

// takeQueries takes the queued questions to the peer, and those that the peer has asked.
func (l *Link) takeQueries() (who, asked []cache.NodeID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	who, asked = l.idsToQuery, l.idsQueried
	l.idsToQuery, l.idsQueried = nil, nil
	slices.Sort(asked) // a repeated question is answered once
	return who, slices.Compact(asked)
}

// A rowFrameBuilder fills a frame; its methods return false if the frame is full.
type rowFrameBuilder struct {
	f         *rowFrame
	named     []cache.NodeID
	remote    bool // the peer is on another host, where a loopback address is useless
	freeBytes int
}

// The size of an id in a frame, as text and as bytes in base64.
const (
	goneCost = 20
	idCost   = 11
)

func (t *rowFrameBuilder) fits(cost int) bool {
	if cost >= t.freeBytes {
		return false
	}
	t.freeBytes -= cost
	return true
}

func (t *rowFrameBuilder) addEntry(e *rowEntry) bool {
	switch {
	case e.key != "":
		why := e.reason
		if e.gone {
			if t.f.Whole {
				return true
			}
			why = ""
		}
		if !t.fits(6*(len(e.key)+len(why)) + 6) { // JSON needs at most six bytes for one byte of text
			return false
		}
		t.f.Down[e.key] = why
		return true
	case e.gone && t.f.Whole:
		return true
	case e.gone:
		if !t.fits(goneCost) {
			return false
		}
		t.f.Gone = append(t.f.Gone, e.member.ID)
		return true
	}
	if !t.fits(idCost) {
		return false
	}
	t.named = append(t.named, cache.NodeID(e.member.ID))
	return true
}

// addDetails adds the details of a linked peer.
func (t *rowFrameBuilder) addDetails(e *rowEntry) bool {
	s := e.member
	if t.remote && isLoopback(s.Addr) {
		s.Addr = ""
	}
	b, err := json.Marshal(s)
	if err != nil || !t.fits(len(b)+1) {
		return err != nil
	}
	t.f.Up = append(t.f.Up, s)
	return true
}
