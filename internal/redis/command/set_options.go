// SPDX-License-Identifier: Apache-2.0

package command

import (
	"lateral/cache"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

const (
	ttlUsage = "[EX s|PX ms|EXAT s|PXAT ms|KEEPTTL]"
	setUsage = "[NX|XX|IFEQ value] [GET] " + ttlUsage
)

// setOptions are the options of SET.
type setOptions struct {
	nx, xx, compares bool   // at most one
	expected         []byte // by IFEQ
	get              bool
	keepTTL          bool // never with an expiry
	expiry           expiry
}

func parseSetOptions(args [][]byte) (o setOptions, err error) {
	for len(args) > 0 {
		used := o.expiry.parse(args)
		switch {
		case used > 0:
			args = args[used:]
			continue
		case isWord(args[0], "nx"):
			o.nx = true
		case isWord(args[0], "xx"):
			o.xx = true
		case isWord(args[0], "get"):
			o.get = true
		case isWord(args[0], "keepttl"):
			o.keepTTL = true
		case isWord(args[0], "ifeq") && len(args) > 1 && !o.compares:
			o.compares, o.expected = true, args[1]
			args = args[1:]
		default:
			return o, ErrSyntax
		}
		args = args[1:]
	}
	switch {
	case o.nx && o.xx, o.compares && (o.nx || o.xx), o.keepTTL && o.expiry.given():
		return o, ErrSyntax
	}
	return o, nil
}

// allows reports whether NX and XX allow the write. IFEQ needs a key too.
func (o *setOptions) allows(exists bool) bool {
	if exists {
		return !o.nx
	}
	return !o.xx && !o.compares
}

// change returns the write that the options ask for. deadline is that of their expiry.
func (o *setOptions) change(old *keyspace.Value, value cache.Value, deadline int64) (change keyspace.Change) {
	switch {
	case o.keepTTL:
		change = old.Overwrite(value)
	case o.expiry.given():
		change = old.ReplaceUntil(value, deadline)
	default:
		change = old.Replace(value)
	}
	if o.nx || o.compares {
		return change.Depending(cache.Locks)
	}
	return change
}

// onlyTTL returns the lifetime in ms if the options are an ordinary one and nothing else. Such
// a write does not need the old value.
func (o *setOptions) onlyTTL() (ms int64, ok bool) {
	conditional := o.nx || o.xx || o.compares || o.get
	if conditional {
		return 0, false
	}
	return o.expiry.relativeTTL()
}

// onlyComparison reports whether the options are IFEQ and at most an ordinary lifetime. ms is 0 without one.
func (o *setOptions) onlyComparison() (ms int64, ok bool) {
	if !o.compares || o.get || o.keepTTL {
		return 0, false
	}
	if !o.expiry.given() {
		return 0, true
	}
	return o.expiry.relativeTTL()
}

func parseGetEXOptions(args [][]byte) (e expiry, persist bool, err error) {
	for len(args) > 0 {
		used := e.parse(args)
		switch {
		case used > 0:
			args = args[used:]
		case isWord(args[0], "persist"):
			persist = true
			args = args[1:]
		default:
			return e, false, ErrSyntax
		}
	}
	if persist && e.given() {
		return e, false, ErrSyntax
	}
	return e, persist, nil
}

// An expiry is one of the options EX, PX, EXAT and PXAT. The zero value is none.
type expiry struct {
	number []byte // not checked yet, since Redis reports errors of syntax first
	expire
}

func (e *expiry) given() bool { return e.unit != 0 }

// relativeTTL returns the ms of a valid lifetime that counts from now.
func (e *expiry) relativeTTL() (ms int64, ok bool) {
	if !e.given() || e.absolute {
		return 0, false
	}
	n, _ := wire.ParseInt(e.number)
	return n * e.unit, n > 0 && n <= keyspace.MaxTTL/seconds
}

// parse reads the option at the start of args, and returns how many of them it has used. That is 0
// for any other word, and for a second expiry of another kind.
func (e *expiry) parse(args [][]byte) (used int) {
	if len(args) < 2 {
		return 0
	}
	form, ok := expireOption(args[0])
	if !ok {
		return 0
	}
	if e.given() && e.expire != form {
		return 0
	}
	*e = expiry{args[1], form}
	return 2
}

// deadline returns when a key is to expire, on its region's clock; 0 if no expiry is given.
func (e *expiry) deadline(ks *keyspace.Session, key []byte) (int64, error) {
	if !e.given() {
		return 0, nil
	}
	n, err := ParseInt(e.number)
	if err != nil {
		return 0, err
	}
	if n <= 0 {
		return 0, errExpireTime
	}
	return deadlineOf(ks.RegionOf(key), n, e.unit, e.absolute)
}
