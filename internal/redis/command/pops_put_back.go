// SPDX-License-Identifier: Apache-2.0

package command

import (
	"slices"

	"lateral/internal/storage/collection"
)

// This file has the functions for Command.PutBack. Moves and consumer group reads need none,
// because their items are still stored.

// pushBack returns the command that adds popped items to this end again. It reorders items.
func (p popEnd) pushBack(key []byte, items [][]byte) [][]byte {
	// Push the first popped item last. Reversing also puts each score before its member, as ZADD
	// needs.
	slices.Reverse(items)
	switch {
	case p.kind == collection.SortedSet:
		return append([][]byte{[]byte("ZADD"), key, []byte("NX")}, items...)
	case p.end == collection.Head:
		return append([][]byte{[]byte("LPUSH"), key}, items...)
	}
	return append([][]byte{[]byte("RPUSH"), key}, items...)
}

// putBack undoes LPOP, RPOP, ZPOPMIN or ZPOPMAX, whose reply has only the items.
func (p popEnd) putBack(args, reply [][]byte) [][]byte { return p.pushBack(args[1], reply) }

// putBackBlocking undoes BLPOP, BRPOP, BZPOPMIN or BZPOPMAX, whose reply starts with the key.
func (p popEnd) putBackBlocking(_, reply [][]byte) [][]byte { return p.pushBack(reply[0], reply[1:]) }

// putBackMany undoes LMPOP or ZMPOP, whose reply starts with the key.
func (e popEnds) putBackMany(args, reply [][]byte) [][]byte {
	p := e.head
	if pop, _ := e.parseMany(0, args); pop.End == collection.Tail { // The pop has run, so it is valid.
		p = e.tail
	}
	return p.pushBack(reply[0], reply[1:])
}

// putBackManyBlocking undoes BLMPOP or BZMPOP.
func (e popEnds) putBackManyBlocking(args, reply [][]byte) [][]byte {
	return e.putBackMany(args[1:], reply)
}

// putBackMembers undoes SPOP.
func putBackMembers(args, reply [][]byte) [][]byte {
	return append([][]byte{[]byte("SADD"), args[1]}, reply...)
}
