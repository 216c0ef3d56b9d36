// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"cmp"
	"math"

	"lateral/internal/db"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/store"
)

// A command claims the memory for a large result before it allocates that, and before its first change. If the claim
// fails, the owner of the session reserves the memory outside the gate, and runs the command again. The writes of a
// transaction are undone for that.

// Work is the memory that a command reserves.
type Work = store.Work

// SharesValue reports whether the log and the queue for the disk refer to a value of a size, and do not copy it.
func SharesValue(size int64) bool { return size > changelog.PartSize }

// TxBytes is that of package db.
func TxBytes(keys, size int, stores bool) int { return db.TxBytes(keys, size, stores) }

// Budget returns that of the node, or one without a limit if no region is in its memory. It takes no lock.
func (k *Keyspace) Budget() *store.Budget {
	for _, r := range k.Regions() {
		if r.memory != nil {
			return r.memory.Table().Budget()
		}
	}
	return store.NoBudget
}

// smallClaim is always granted.
const smallClaim = 1 << 20

// mayRepeat reports whether the current command would run again after a wire.Shortage.
func (s *Session) mayRepeat() bool { return s.Reserves && (!s.atomic || s.repeatable) }

// owner is that of the reservation which the current command may use.
func (s *Session) owner() uint64 { return cmp.Or(s.Origin, s.caller) }

// NextClaim returns what to reserve for a command that was Short.
func NextClaim(s *Session, short wire.Shortage) int64 {
	return s.space.Budget().NextClaim(s.owner(), int64(short.Bytes))
}

// Room returns what the current command may claim in all. It takes no lock.
func (s *Session) Room() int {
	budget := s.space.Budget()
	switch room := s.space.config.UnboundedRoom; {
	case budget.Bound() > 0 && s.mayRepeat():
		return int(min(max(budget.WorkRoom(s.owner(), s.claims.begin(budget)), smallClaim), math.MaxInt))
	case budget.Bound() > 0:
		return int(min(budget.UtmostRoom(s.owner()), math.MaxInt))
	case room != nil:
		return room()
	}
	return math.MaxInt
}

// claims is the place of a command among those that claim at the same time.
type claims struct {
	budget *store.Budget // nil unless it has one
	others int
}

func (c *claims) begin(budget *store.Budget) (others int) {
	if c.budget == nil {
		c.budget, c.others = budget, budget.BeginClaims()
	}
	return c.others
}

// EndClaims follows each command that has run while Reserves was set.
func (s *Session) EndClaims() {
	if s.claims.budget != nil {
		s.claims.budget.EndClaims()
		s.claims = claims{}
	}
}

// Claim returns a wire.Shortage unless there is room for so many bytes, beside the writes of the transaction so far.
func (s *Session) Claim(bytes int) error {
	if bytes <= smallClaim {
		return nil
	}
	if s.draft != nil {
		bytes += s.Transaction().bytes()
	}
	if bytes <= s.Room() {
		return nil
	}
	return wire.Short(bytes, "the command needs %d MiB to work in, for which maxmemory leaves no room: ask for less at once", bytes>>20)
}

// Outgrown returns the error for a script whose values have filled the heap, or nil if it may not reserve more. Their
// final size is unknown, and a script may never end, so only a part of the keys is evicted for them.
func (s *Session) Outgrown(refusal wire.LimitError) error {
	const mostPart = 4 // of the data's limit
	budget := s.space.Budget()
	reserved := budget.Claimable(s.owner())
	if reserved >= budget.Bound()/mostPart {
		return nil
	}
	return wire.Shortage{Bytes: int(min(reserved, math.MaxInt-1)) + 1, Refusal: refusal}
}

// noteShortage records the refusal of a command that can be repeated with more memory.
func (s *Session) noteShortage(why error) {
	short, ok := why.(wire.Shortage)
	if ok && short.Bytes > s.shortage.Bytes && s.mayRepeat() && s.space.Budget().Bound() > 0 {
		s.shortage = short
	}
}

// Short reports whether TakeShortage has one to return.
func (s *Session) Short() bool { return s.shortage.Bytes > 0 }

// TakeShortage returns what the commands since its last call have lacked, or a zero value. The owner of the session
// calls it before and after a request, which has had no effect if it is Short.
func (s *Session) TakeShortage() (short wire.Shortage) {
	short, s.shortage = s.shortage, wire.Shortage{}
	return short
}
