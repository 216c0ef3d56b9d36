// SPDX-License-Identifier: Apache-2.0

package discovery

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/cluster/beacon"
)

// Heard is an endpoint from which packets arrived on an interface.
type Heard struct {
	ID        cache.NodeID
	Interface string
	Addr      netip.Addr // source of its packets
	Packets   int
}

// A listenSession counts the packets received during one call of Listen. The Packets field of its
// keys is always 0.
type listenSession struct{ heard map[Heard]int }

// note counts a packet. It limits the number of distinct senders to twice MaxMembers: real
// endpoints and interfaces are fewer, so more would mean forged IDs.
func (l *listenSession) note(id cache.NodeID, from beacon.Source) {
	h := Heard{ID: id, Interface: from.Interface, Addr: from.Addr.Addr().Unmap()}
	if _, known := l.heard[h]; known || len(l.heard) < 2*MaxMembers {
		l.heard[h]++
	}
}

// listenSolicits is how many solicitations Listen sends, at equal intervals, leaving the last fifth
// of its time for answers. Members that start listening at slightly different times can then each
// receive more than one packet.
const listenSolicits = 4

// Listen asks all members, including this endpoint, to announce themselves several times during the
// given period. It returns the endpoints that it heard, and on which interfaces. Packets that fail
// authentication or come from another cluster are not counted. Calls may run concurrently.
func (d *Discoverer) Listen(ctx context.Context, period time.Duration) []Heard {
	l := &listenSession{heard: map[Heard]int{}}
	d.mu.Lock()
	d.listening = append(d.listening, l)
	d.mu.Unlock()
	for i := range listenSolicits + 1 {
		sleep.For(ctx, period/(listenSolicits+1))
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
