// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/zeebo/xxh3"
)

// keysOfOneSlot returns count keys that collide in bucket 0 of the keyTickets hash table.
func keysOfOneSlot(count int) (keys []string) {
	for i := 0; len(keys) < count; i++ {
		if key := strconv.Itoa(i); xxh3.HashString(key)%keySlots == 0 {
			keys = append(keys, key)
		}
	}
	return keys
}

func TestKeyIgnoresChangesOfItsNeighbour(t *testing.T) {
	keys, tickets := keysOfOneSlot(2), new(keyTickets)
	tickets.store(keys[0], 1)
	for ticket := uint64(2); ticket < 10; ticket++ {
		tickets.store(keys[1], ticket)
		if idle, busy := tickets.load(keys[0]), tickets.load(keys[1]); idle != 1 || busy != ticket {
			t.Fatalf("the idle key has ticket %d and the busy key %d, want 1 and %d", idle, busy, ticket)
		}
	}
}

func TestKeyTicketIsNeverTooEarly(t *testing.T) {
	keys, tickets, last := keysOfOneSlot(4), new(keyTickets), map[string]uint64{}
	random := rand.New(rand.NewPCG(1, 1))
	for ticket := uint64(1); ticket < 1000; ticket++ {
		changed := keys[random.IntN(len(keys))]
		tickets.store(changed, ticket)
		last[changed] = ticket
		for _, key := range keys {
			if got := tickets.load(key); got < last[key] {
				t.Fatalf("key %s has ticket %d, but was changed by %d", key, got, last[key])
			}
		}
	}
}
