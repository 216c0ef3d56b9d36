// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"math"

	"lateral/internal/redis/wire"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/store"
)

// A command claims a large amount of memory before it allocates that, and before its first change. If the claim fails,
// the command is refused, and the writes of its transaction are undone.

// SharesValue reports whether the log and the queue for the disk refer to a value of a size, and do not copy it.
func SharesValue(size int64) bool { return size > changelog.PartSize }

// Budget returns that of the node, or one without a limit if no region is in its memory. It takes no lock.
func (k *Keyspace) Budget() *store.Budget {
	for _, r := range k.Regions() {
		if r.memory != nil {
			return r.memory.Region.Table().Budget()
		}
	}
	return store.NoBudget
}

// Room returns what a command may take in all. It takes no lock.
func (s *Session) Room() int {
	budget := s.space.Budget()
	room := int(min(budget.WorkRoom(), math.MaxInt))
	if unbounded := s.space.config.UnboundedRoom; unbounded != nil && !budget.Limited() {
		return min(room, unbounded())
	}
	return room
}

// A memoryReservation is the memory that the running command is about to allocate, so that commands beside it do not count on it.
type memoryReservation struct {
	active bool // EndReservations will follow; otherwise a claim is only a check
	bytes  int64
}

// BeginReservations precedes a command, and EndReservations follows it.
func (s *Session) BeginReservations() { s.reservation.active = true }

// EndReservations releases what the command has claimed.
func (s *Session) EndReservations() {
	s.reservation.active = false
	if s.reservation.bytes > 0 {
		s.releaseReservation()
	}
}

func (s *Session) releaseReservation() {
	s.space.Budget().Release(s.reservation.bytes)
	s.reservation.bytes = 0
}

// Reserve returns why there is no room for bytes that the command is about to allocate. It replaces the command's earlier
// claim. A large claim measures the heap, so a loop makes one only now and then.
func (s *Session) Reserve(bytes int) error {
	if bytes < store.LeastWork {
		return nil
	}
	s.releaseReservation()
	granted := bytes <= s.Room() && s.space.Budget().Reserve(int64(bytes))
	if !granted {
		return wire.NoRoomToWork(bytes)
	}
	s.reservation.bytes = int64(bytes)
	if !s.reservation.active {
		s.releaseReservation()
	}
	return nil
}

const errCannotStore = wire.LimitError("OOM the command would store more than 'maxmemory' has room for: store less, delete keys, or raise maxmemory")

// ReserveToStore is Claim for a command that keeps some of the bytes as data.
func (s *Session) ReserveToStore(bytes, stored int) error {
	if stored > store.LeastWork && !s.space.Budget().CanStore(int64(stored)) {
		return errCannotStore
	}
	return s.Reserve(bytes)
}

// checkMemory returns why a transaction may not go on. Other hosts receive all its writes before they apply the first.
func (t Transaction) checkMemory() error {
	s, d, bytes := t.s, t.s.writeBuffer, t.bytes()
	switch {
	case bytes <= store.LeastWork:
		return nil
	case d.inPlaceGrowth()+int64(d.stored) > store.LeastWork && !s.space.Budget().CanStore(int64(d.stored)):
		return errCannotStore
	}
	atCommit := (writeBufferCopies-1)*d.bytes + d.tx.RecordBytes()
	fits := bytes <= s.Room() && s.Reserve(max(atCommit, store.LeastWork)) == nil
	if !fits {
		return wire.NoRoomToWork(bytes)
	}
	return nil
}
