// SPDX-License-Identifier: Apache-2.0

package command

import (
	"lateral/internal/base/cache"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

const (
	ttlUsage = "[EX s|PX ms|EXAT s|PXAT ms|KEEPTTL]"
	setUsage = "[NX|XX|" + comparisonUsage + "] [GET] " + ttlUsage
)

// setOptions are the options of SET.
type setOptions struct {
	nx, xx, compares bool // NX, XX and a comparison such as IFEQ; at most one is set
	comparison
	get     bool
	keepTTL bool // never set together with an expiry
	expiry  expiry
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
		case len(args) > 1 && !o.compares:
			o.comparison, o.compares = parseComparison(args[0], args[1])
			if !o.compares {
				return o, ErrSyntax
			}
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

// isConditional reports whether the options may prevent the write.
func (o *setOptions) isConditional() bool { return o.nx || o.xx || o.compares }

// readsValue reports whether the reply or the condition depends on the key's old value.
func (o *setOptions) readsValue() bool { return o.get || o.compares }

// ignoresOldValue reports whether the result is the same whatever the key held before.
func (o *setOptions) ignoresOldValue() bool { return !o.isConditional() && !o.get && !o.keepTTL }

func setIgnoresOldValue(args [][]byte) bool {
	o, err := parseSetOptions(args[3:])
	return err != nil || o.ignoresOldValue()
}

func setIsConditional(args [][]byte) bool {
	o, err := parseSetOptions(args[3:])
	return err == nil && o.isConditional()
}

// SetReadsValue reports whether a SET request reveals something about the key's old value, so that
// it needs the permission to read the key.
func SetReadsValue(args [][]byte) bool {
	o, _ := parseSetOptions(args[3:]) // A request with a syntax error reads nothing.
	return o.readsValue()
}

// allows reports whether the conditions permit the write, given whether the key exists. It does not
// compare the value of an existing key.
func (o *setOptions) allows(exists bool) bool {
	if exists {
		return !o.nx
	}
	return !o.xx && (!o.compares || o.negated)
}

// change returns the write that the options ask for. deadline is the result of o.expiry.deadline.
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

// onlyTTL reports whether the only option is a valid EX or PX, and returns that TTL in
// milliseconds. Such a write does not need the old value.
func (o *setOptions) onlyTTL() (ms int64, ok bool) {
	if !o.ignoresOldValue() {
		return 0, false
	}
	return o.expiry.relativeTTL()
}

// onlyComparison reports whether the only options are IFEQ and possibly a valid EX or PX. ms is the
// TTL in milliseconds, or 0 if there is none.
func (o *setOptions) onlyComparison() (ms int64, ok bool) {
	if !o.compares || o.negated || o.byDigest || o.get || o.keepTTL {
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

// An expiry holds one of the options EX, PX, EXAT and PXAT. The zero value means that none was
// given.
type expiry struct {
	// number is the unparsed argument. It is parsed later, because Redis reports syntax errors in
	// the options first.
	number []byte
	expire
}

func (e *expiry) given() bool { return e.unit != 0 }

// relativeTTL returns the TTL of an EX or PX option in milliseconds. ok is false for an absolute
// time, and for a number that is invalid or out of range.
func (e *expiry) relativeTTL() (ms int64, ok bool) {
	if !e.given() || e.absolute {
		return 0, false
	}
	n, _ := wire.ParseInt(e.number)
	return n * e.unit, n > 0 && n <= keyspace.MaxTTL/seconds
}

// parse parses an expiry option at the start of args, and returns how many arguments it consumed.
// It returns 0 if args starts with any other word, or with a different expiry option than an
// earlier one.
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

// deadline returns the expiry time for key on its region's clock, or 0 if no expiry was given.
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
