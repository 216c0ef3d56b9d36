// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"math"

	"lateral/internal/redis/wire"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/store"
)

// Before a command allocates a large amount of memory, and before it changes anything, it reserves
// that amount. If the reservation fails, the command is refused and the writes of its transaction
// are undone.

// SharesValue reports whether a value of this size is large enough that the change log and the disk
// queue keep a reference to it instead of a copy.
func SharesValue(size int64) bool { return size > changelog.PartSize }

// Budget returns the node's memory budget, or an unlimited budget if no open region has direct
// memory access. It takes no lock.
func (k *Keyspace) Budget() *store.Budget {
	for _, r := range k.Regions() {
		if r.memory != nil {
			return r.memory.Table.Budget()
		}
	}
	return store.NoBudget
}

// WorkMemory returns the total number of bytes that one command may allocate. It takes no lock.
func (s *Session) WorkMemory() int {
	budget := s.space.Budget()
	room := int(min(budget.WorkMemory(), math.MaxInt))
	if unbounded := s.space.config.UnlimitedWorkMemory; unbounded != nil && !budget.Limited() {
		return min(room, unbounded())
	}
	return room
}

// A memoryReservation is the memory that the running command is about to allocate. Reserving it
// keeps concurrent commands from counting on the same free memory.
type memoryReservation struct {
	// active is true between BeginReservations and EndReservations. At other times Reserve only
	// checks, and releases at once.
	active bool
	bytes  int64
}

// BeginReservations makes later reservations last until EndReservations. Call it before running a
// command.
func (s *Session) BeginReservations() { s.reservation.active = true }

// EndReservations releases the memory that the command has reserved.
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

// Reserve reserves memory that the command is about to allocate, or returns an error if there is
// not enough. It replaces the command's earlier reservation. A large reservation measures the heap,
// so loops should not call Reserve on every iteration.
func (s *Session) Reserve(bytes int) error {
	if bytes < store.MinWorkMemory {
		return nil
	}
	s.releaseReservation()
	granted := bytes <= s.WorkMemory() && s.space.Budget().Reserve(int64(bytes))
	if !granted {
		return wire.NoWorkingMemory(bytes)
	}
	s.reservation.bytes = int64(bytes)
	if !s.reservation.active {
		s.releaseReservation()
	}
	return nil
}

const errCannotStore = wire.LimitError("OOM the command would store more than 'maxmemory' allows: store less, delete keys, or raise maxmemory")

// ReserveToStore reserves workBytes of working memory for a command that will add storedBytes to
// the data. It also fails if maxmemory does not allow that much more data.
func (s *Session) ReserveToStore(workBytes, storedBytes int) error {
	if storedBytes > store.MinWorkMemory && !s.space.Budget().CanStore(int64(storedBytes)) {
		return errCannotStore
	}
	return s.Reserve(workBytes)
}

// checkMemory returns an error if the transaction has grown too large to continue. The whole
// transaction must fit in memory, because other hosts receive all its writes before they apply the
// first.
func (t Transaction) checkMemory() error {
	s, d, bytes := t.s, t.s.writeBuffer, t.bytes()
	switch {
	case bytes <= store.MinWorkMemory:
		return nil
	case d.inPlaceGrowth()+int64(d.stored) > store.MinWorkMemory && !s.space.Budget().CanStore(int64(d.stored)):
		return errCannotStore
	}
	atCommit := (writeBufferCopies-1)*d.bytes + d.tx.RecordBytes()
	fits := bytes <= s.WorkMemory() && s.Reserve(max(atCommit, store.MinWorkMemory)) == nil
	if !fits {
		return wire.NoWorkingMemory(bytes)
	}
	return nil
}
