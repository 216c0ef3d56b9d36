// SPDX-License-Identifier: Apache-2.0

package discovery

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"time"

	"lateral/beacon"
	"lateral/cache"
	"lateral/internal/base/sleep"
)

// Heard is an endpoint from which packets arrived on an interface.
type Heard struct {
	ID        cache.NodeID
	Interface string
	Addr      netip.Addr // source of its packets
	Packets   int
}

// A listenSession counts the received packets by Heard, with Packets 0, while it is active.
type listenSession struct{ heard map[Heard]int }

// note counts a packet. There cannot be more endpoints than members, and interfaces are few:
// beyond that the ids are forged.
func (l *listenSession) note(id cache.NodeID, from beacon.Source) {
	h := Heard{ID: id, Interface: from.Interface, Addr: from.Addr.Addr().Unmap()}
	if _, known := l.heard[h]; known || len(l.heard) < 2*MaxMembers {
		l.heard[h]++
	}
}

// listenSolicits is how many times a Listen solicits, at equal intervals, before the last fifth of
// its time. Several members that listen at slightly different times thus all have a chance to
// receive more than one packet.
const listenSolicits = 4

// Listen makes all members announce themselves several times, this endpoint included, and
// returns the endpoints received from in that time, and on which interfaces; rejected packets
// do not count. Several calls may run at once.
func (d *Discoverer) Listen(ctx context.Context, long time.Duration) []Heard {
	l := &listenSession{heard: map[Heard]int{}}
	d.mu.Lock()
	d.listening = append(d.listening, l)
	d.mu.Unlock()
	for i := range listenSolicits + 1 {
		sleep.For(ctx, long/(listenSolicits+1))
		if i < listenSolicits {
			d.Solicit()
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.listening = slices.DeleteFunc(d.listening, func(o *listenSession) bool { return o == l })
	out := make([]Heard, 0, len(l.heard))
	for h, n := range l.heard {
		h.Packets = n
		out = append(out, h)
	}
	slices.SortFunc(out, func(a, b Heard) int {
		return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.Interface, b.Interface), a.Addr.Compare(b.Addr))
	})
	return out
}
