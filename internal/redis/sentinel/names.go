// SPDX-License-Identifier: Apache-2.0

package sentinel

import (
	"net/netip"
	"slices"
	"sync"
)

const (
	maxNamesPerAddress = 8
	maxNamedAddresses  = 1024
)

// A nameBook remembers the master names that each client address has asked for. Clients ignore a
// +switch-master that carries another name, but they subscribe on a separate connection that never
// mentions the name. The zero value is ready to use, and safe for concurrent use.
type nameBook struct {
	mu        sync.Mutex
	addresses map[netip.Addr]*askedNames
	clock     uint64 // counts the uses of entries
}

type askedNames struct {
	names       []string // the most recently used name is last
	usedAt      uint64
	subscribers int // an entry with subscribers is never evicted; the limit on connections bounds those
}

// add records that an address has asked for a name.
func (b *nameBook) add(ip netip.Addr, name string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	e := b.entry(ip)
	e.names = append(slices.DeleteFunc(e.names, func(other string) bool { return other == name }), name)
	if len(e.names) > maxNamesPerAddress {
		e.names = slices.Delete(e.names, 0, 1)
	}
}

// pin protects the names of an address from eviction until unpin is called.
func (b *nameBook) pin(ip netip.Addr) (unpin func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	e := b.entry(ip)
	e.subscribers++
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		e.subscribers--
	}
}

// namesOf returns the names that an address has asked for.
func (b *nameBook) namesOf(ip netip.Addr) []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.entry(ip).names)
}

// entry returns the entry of an address, and creates it if necessary. The caller holds b.mu.
func (b *nameBook) entry(ip netip.Addr) *askedNames {
	if b.addresses == nil {
		b.addresses = map[netip.Addr]*askedNames{}
	}
	if b.addresses[ip] == nil {
		if len(b.addresses) >= maxNamedAddresses {
			b.evictOldest()
		}
		b.addresses[ip] = new(askedNames)
	}
	b.clock++
	b.addresses[ip].usedAt = b.clock
	return b.addresses[ip]
}

func (b *nameBook) evictOldest() {
	var oldest netip.Addr
	oldestUse := b.clock + 1
	for ip, e := range b.addresses {
		if e.subscribers == 0 && e.usedAt < oldestUse {
			oldest, oldestUse = ip, e.usedAt
		}
	}
	delete(b.addresses, oldest)
}
