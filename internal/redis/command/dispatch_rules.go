// SPDX-License-Identifier: Apache-2.0

package command

import (
	"slices"
	"strings"

	"lateral/internal/redis/keyspace"
)

// This file has the rules that apply to a request on every path: from a local client, forwarded by
// another host, attempted on a replica, or called by a script.

// RowFor returns the table row that handles a request. That is cmd itself, except for a subcommand
// without a key, such as MEMORY STATS. cmd may be nil.
func (cmd *Command) RowFor(args [][]byte) *Command {
	if cmd != nil && cmd.Keyless != nil && len(args) == 2 {
		return cmd.Keyless
	}
	return cmd
}

// An Isolation says how a request must be kept apart from other requests, and from expiry and
// eviction.
type Isolation uint8

const (
	// NoIsolation is for a request that touches no data.
	NoIsolation Isolation = iota
	// PerKey means that the shared command lock is enough.
	PerKey
	// OneInstant is for a read of several keys, which must see them all at the same time. It may run
	// under the shared lock, if it is repeated under the exclusive lock when a key has changed or
	// expired meanwhile.
	OneInstant
	// Exclusive means that the request needs the exclusive command lock.
	Exclusive
	// OwnTransaction is for scripts, EXEC and SWAPDB, which take the lock themselves.
	OwnTransaction
)

// Isolation returns the isolation that a valid request needs. inDatabase is false if the request
// writes only to cache regions, where a command such as DEL treats each of its keys separately.
func (cmd *Command) Isolation(args [][]byte, inDatabase bool) Isolation {
	switch {
	case cmd.Has(Script | Executes | Swaps):
		return OwnTransaction
	case cmd.Has(Atomic):
		return Exclusive
	case !cmd.TouchesData():
		return NoIsolation
	case !cmd.UsesSeveralKeys(args):
		return PerKey
	case !cmd.Has(Write):
		return OneInstant
	case inDatabase:
		return Exclusive
	}
	return PerKey
}

// readsTTL reports whether a command is a read that lacks the flag Determined only because its reply depends on
// the clock.
func (cmd *Command) readsTTL() bool {
	return cmd.Has(ReadOnly) && (strings.HasSuffix(cmd.Name, "TTL") || strings.HasSuffix(cmd.Name, "EXPIRETIME"))
}

// onlyReadsItsKeys reports whether a request may be part of a transaction that shares the command lock. Such
// a request is brief, reads only the keys that it lists, and can be repeated without anyone noticing.
func (cmd *Command) onlyReadsItsKeys(args [][]byte) bool {
	return (cmd.Has(Determined) || cmd.readsTTL()) && cmd.isConfined() && !cmd.Has(Indirect) && !cmd.IsSlow(args)
}

// beforeSharedRead tells a transaction that shares the command lock which keys a request will read.
func (cmd *Command) beforeSharedRead(tx keyspace.Transaction, args [][]byte) {
	for key := range cmd.Keys.In(args) {
		tx.BeforeRead(key)
	}
}

// CheckMemory refuses a command that may need more memory while the memory is full.
func (cmd *Command) CheckMemory(ks *keyspace.Session) error {
	if !cmd.Has(DenyOOM) {
		return nil
	}
	return ks.CheckMemory()
}

// CheckMemoryOfAll refuses a transaction while the memory is full, if any of its commands may need
// more memory.
func CheckMemoryOfAll(ks *keyspace.Session, queued []Request) error {
	if !slices.ContainsFunc(queued, func(q Request) bool { return q.Command.Has(DenyOOM) }) {
		return nil
	}
	return ks.CheckMemory()
}
