// SPDX-License-Identifier: Apache-2.0

package discovery

import (
	"slices"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/secret"
)

// listen listens for one second and returns the ids of the senders.
func (l *testNode) listen() (ids []cache.NodeID) {
	for _, h := range l.Listen(l.b.t.Context(), time.Second) {
		if h.Packets == 0 || h.Interface == "" || !h.Addr.IsValid() {
			l.b.t.Errorf("Listen returned %+v, want a packet count, an interface and an address", h)
		}
		ids = append(ids, h.ID)
	}
	return ids
}

// Listen reports this endpoint and all members, even those that rarely announce themselves, and
// sends few packets. It omits unreachable and unauthenticated senders.
func TestListen(t *testing.T) {
	inBubble(t, func(b *bubble) {
		var told refusals
		ring := func() func(*Config) { return with(secret.NewRing(nil, testSecret), &told) }
		a, o, c := b.start(1, 1, ring()), b.start(2, 2, ring()), b.start(3, 3, ring())
		stranger := b.start(4, 4, nil)
		advanceTime(25 * time.Second) // announcements are rare by now
		before := a.Heard().Sent
		if got := a.listen(); !slices.Equal(got, []cache.NodeID{1, 2, 3}) {
			t.Errorf("Listen = %x, want [1 2 3]", got)
		}
		if n := a.Heard().Sent - before; n > 10 {
			t.Errorf("Listen sent %d packets, want at most 10", n)
		}
		b.net.Block(host(3), host(1))
		if got := a.listen(); !slices.Equal(got, []cache.NodeID{1, 2}) {
			t.Errorf("Listen with node 3 blocked = %x, want [1 2]", got)
		}
		if n := len(a.listening); n != 0 {
			t.Errorf("%d listeners are left", n)
		}
		end(a, o, c, stranger)
	})
}

var testSecret = secret.New()
