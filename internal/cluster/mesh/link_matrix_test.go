// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/testutil/memnet"
)

// A member that is known only through a peer stays in the directory after a crash, but is removed after a
// clean shutdown.
func TestRetract(t *testing.T) {
	for _, killed := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			n := memnet.New()
			n.Partition(at(1), at(3))
			a, b, x := newStation(t, n, 1, 1), newStation(t, n, 2, 2), newStation(t, n, 3, 3)
			for _, s := range []*station{a, b, x} {
				s.run()
			}
			b.knows(a, x)
			settled(t, time.Second, a, b)
			settled(t, time.Second, b, x)
			time.Sleep(4 * directoryRefreshInterval)
			if _, ok := a.book.Peer(x.id); !ok {
				t.Error("a member that is linked with a peer is not in the directory")
			}
			if killed {
				x.kill()
			} else {
				x.close()
			}
			time.Sleep(4 * directoryRefreshInterval)
			if _, ok := a.book.Peer(x.id); ok != killed {
				t.Errorf("killed = %v: member in the directory = %v, want it kept only if killed", killed, ok)
			}
		})
	}
}
