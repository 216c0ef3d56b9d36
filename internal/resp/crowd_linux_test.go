// SPDX-License-Identifier: Apache-2.0

package resp

import "testing"

func TestLoopPausesOnceAndOnlyForManyClients(t *testing.T) {
	for clients, want := range map[int]bool{1: false, 8: false, 50: true} {
		c, socks := crowd{mayPause: true}, make([]sock, clients)
		for i := range 500 {
			c.served(&socks[i%clients])
		}
		if first, second := c.pause(true), c.pause(true); first != want || second {
			t.Errorf("%d clients: pauses %v, then %v", clients, first, second)
		}
	}
}
