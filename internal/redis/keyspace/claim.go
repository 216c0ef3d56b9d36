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

// A claim is the memory that the running command is about to allocate, so that commands beside it do not count on it.
type claim struct {
	lasts bool // EndClaims will follow; otherwise a claim is only a check
	bytes int64
}

// BeginClaims precedes a command, and EndClaims follows it.
func (s *Session) BeginClaims() { s.claim.lasts = true }

// EndClaims releases what the command has claimed.
func (s *Session) EndClaims() {
	s.claim.lasts = false
	if s.claim.bytes > 0 {
		s.releaseClaim()
	}
}

func (s *Session) releaseClaim() {
	s.space.Budget().Release(s.claim.bytes)
	s.claim.bytes = 0
}

// Claim returns why there is no room for bytes that the command is about to allocate. It replaces the command's earlier
// claim. A large claim measures the heap, so a loop makes one only now and then.
func (s *Session) Claim(bytes int) error {
	if bytes < store.LeastWork {
		return nil
	}
	s.releaseClaim()
	granted := bytes <= s.Room() && s.space.Budget().Claim(int64(bytes))
	if !granted {
		return wire.NoRoomToWork(bytes)
	}
	s.claim.bytes = int64(bytes)
	if !s.claim.lasts {
		s.releaseClaim()
	}
	return nil
}

const errCannotStore = wire.LimitError("OOM the command would store more than 'maxmemory' has room for: store less, delete keys, or raise maxmemory")

// ClaimToStore is Claim for a command that keeps some of the bytes as data.
func (s *Session) ClaimToStore(bytes, stored int) error {
	if stored > store.LeastWork && !s.space.Budget().CanStore(int64(stored)) {
		return errCannotStore
	}
	return s.Claim(bytes)
}

// checkRoom returns why a transaction may not go on. Other hosts receive all its writes before they apply the first.
func (t Transaction) checkRoom() error {
	s, d, bytes := t.s, t.s.draft, t.bytes()
	switch {
	case bytes <= store.LeastWork:
		return nil
	case d.grown()+int64(d.stored) > store.LeastWork && !s.space.Budget().CanStore(int64(d.stored)):
		return errCannotStore
	}
	atCommit := (draftCopies-1)*d.bytes + d.tx.RecordBytes()
	fits := bytes <= s.Room() && s.Claim(max(atCommit, store.LeastWork)) == nil
	if !fits {
		return wire.NoRoomToWork(bytes)
	}
	return nil
}
