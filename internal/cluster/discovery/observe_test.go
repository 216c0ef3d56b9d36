// SPDX-License-Identifier: Apache-2.0

package discovery

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"lateral/internal/cluster/beacon"
)

// A node with Config.Observe sends only JCS messages, solicits once, and passes received datagrams to the
// Alien callback. It lists no members, and other nodes do not list it.
func TestObserve(t *testing.T) {
	inBubble(t, func(b *bubble) {
		g, heard := tap(b, 9)
		var told atomic.Int64
		words := map[Kind]string{Announce: "announce", Solicit: "solicit", Withdraw: "withdraw"}
		o := b.start(1, anna, func(c *Config) {
			c.Observe = true
			c.JCSMessages = func(k Kind) (front, alone [][]byte) { return nil, [][]byte{[]byte(words[k])} }
			c.Alien = func(from beacon.Source, _ []byte) {
				if from.Addr.Addr() == host(2) {
					told.Add(1)
				}
			}
		})
		advanceTime(time.Minute)
		var said []string
		for _, d := range heard() {
			said = append(said, string(d))
		}
		if n := len(said); n < 6 || said[0] != "solicit" || slices.Contains(said[1:], "solicit") {
			t.Errorf("the observer sent %q, want at least 6 packets of which only the first solicits", said)
		}
		two := b.start(2, bert, nil)
		advanceTime(time.Minute)
		two.knows("")
		o.knows("")
		if told.Load() < 6 {
			t.Errorf("Alien received %d datagrams, want at least 6", told.Load())
		}
		end(o)
		if list := heard(); string(list[len(list)-1]) != "withdraw" {
			t.Errorf("the observer's last packet is %q, want withdraw", list[len(list)-1])
		}
		end(two)
		g.Close()
	})
}

// A node with Config.Observe sends no packets if JCSMessages is not set.
func TestObserveInSilence(t *testing.T) {
	inBubble(t, func(b *bubble) {
		g, heard := tap(b, 9)
		o := b.start(1, anna, func(c *Config) { c.Observe = true })
		advanceTime(time.Minute)
		end(o)
		if list := heard(); len(list) > 0 {
			t.Errorf("the observer sent %q, want nothing", list[0])
		}
		g.Close()
	})
}
