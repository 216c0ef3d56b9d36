// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"sync/atomic"

	"github.com/zeebo/xxh3"
)

const keySlots = 4096

// keyTickets remembers the log position (as a ticket; see Log) of the last change of each key, in a
// fixed amount of memory. A lookup may return a later position than the key's own, but never an
// earlier one. Changes are serialized by Log.mu, and lookups take no lock.
type keyTickets [keySlots]keySlot

// A keySlot is shared by all keys with the same hash modulo keySlots. It keeps the key that changed last apart from the
// others, so that a read does not wait for the commit of an unrelated key.
type keySlot struct {
	lastKey    atomic.Uint64 // the full hash of the key that changed last
	lastTicket atomic.Uint64 // the log position of that change, as a ticket
	otherKeys  atomic.Uint64 // the latest ticket of any other key in this slot
}

func (t *keyTickets) store(key string, ticket uint64) {
	hash := xxh3.HashString(key)
	slot := &t[hash%keySlots]
	if slot.lastKey.Load() != hash {
		// Save the previous key's ticket before replacing lastKey. A concurrent lookup of that key
		// then finds the ticket whether it sees the old or the new lastKey.
		slot.otherKeys.Store(slot.lastTicket.Load())
		slot.lastKey.Store(hash)
	}
	slot.lastTicket.Store(ticket)
}

func (t *keyTickets) load(key string) (ticket uint64) {
	hash := xxh3.HashString(key)
	slot := &t[hash%keySlots]
	if slot.lastKey.Load() == hash {
		return slot.lastTicket.Load()
	}
	return slot.otherKeys.Load()
}

func (t *keyTickets) clear() {
	for i := range t {
		t[i].lastTicket.Store(0)
		t[i].otherKeys.Store(0)
	}
}
