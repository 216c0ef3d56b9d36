// SPDX-License-Identifier: Apache-2.0

package command

import (
	"math"

	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

// Time units, in milliseconds.
const (
	milliseconds = 1
	seconds      = 1000
)

var expireCommands = []Command{
	{Name: "EXPIRE", Arity: -3, Flags: Write, Keys: oneKey, Run: expire{unit: seconds}.run,
		Usage: "key seconds [NX|XX|GT|LT]", Summary: "sets a key's TTL in seconds"},
	{Name: "PEXPIRE", Arity: -3, Flags: Write, Keys: oneKey, Run: expire{unit: milliseconds}.run,
		Usage: "key milliseconds [NX|XX|GT|LT]", Summary: "sets a key's TTL in milliseconds"},
	{Name: "EXPIREAT", Arity: -3, Flags: Write, Keys: oneKey, Run: expire{unit: seconds, absolute: true}.run,
		Usage: "key unix-seconds [NX|XX|GT|LT]", Summary: "sets a key's expiry as a Unix time in seconds"},
	{Name: "PEXPIREAT", Arity: -3, Flags: Write, Keys: oneKey, Run: expire{unit: milliseconds, absolute: true}.run,
		Usage: "key unix-milliseconds [NX|XX|GT|LT]", Summary: "sets a key's expiry as a Unix time in milliseconds"},
	{Name: "TTL", Arity: 2, Flags: ReadOnly, Keys: oneKey, Run: expire{unit: seconds}.report,
		Usage: "key", Summary: "returns a key's TTL in seconds; -1 if it has none, -2 if the key does not exist"},
	{Name: "PTTL", Arity: 2, Flags: ReadOnly, Keys: oneKey, Run: expire{unit: milliseconds}.report,
		Usage: "key", Summary: "returns a key's TTL in milliseconds"},
	{Name: "EXPIRETIME", Arity: 2, Flags: ReadOnly, Keys: oneKey, Run: expire{unit: seconds, absolute: true}.report,
		Usage: "key", Summary: "returns a key's expiry as a Unix time in seconds"},
	{Name: "PEXPIRETIME", Arity: 2, Flags: ReadOnly, Keys: oneKey, Run: expire{unit: milliseconds, absolute: true}.report,
		Usage: "key", Summary: "returns a key's expiry as a Unix time in milliseconds"},
	{Name: "PERSIST", Arity: 2, Flags: Write, Keys: oneKey, Run: runPersist,
		Usage: "key", Summary: "removes a key's TTL; a TTL configured for the region still applies"},
}

// deadlineOf converts a client's expiry argument n to Unix milliseconds on the region's clock. unit
// is the length of n's unit in milliseconds. n is a Unix time if absolute is set, and a TTL
// otherwise.
func deadlineOf(r keyspace.RegionAt, n, unit int64, absolute bool) (int64, error) {
	if n > math.MaxInt64/unit || n < math.MinInt64/unit {
		return 0, errExpireTime
	}
	ms := n * unit
	if !absolute {
		now := r.Now()
		if ms > math.MaxInt64-now {
			return 0, errExpireTime
		}
		return now + ms, nil
	}
	// An absolute time is on the client's clock, so it normally needs the offset to the region's
	// clock added. This far in the past or future, the offset makes no difference, and adding it
	// could overflow.
	if ms <= 0 || ms >= math.MaxInt64/2 {
		return ms, nil
	}
	return max(1, ms+r.Ahead()), nil
}

// An expire describes the format in which a command accepts or reports an expiry time.
type expire struct {
	// unit is seconds or milliseconds.
	unit     int64
	absolute bool // a Unix time instead of a TTL
}

// run implements EXPIRE, PEXPIRE, EXPIREAT and PEXPIREAT.
func (e expire) run(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	condition, err := parseExpireCondition(args[3:])
	if err != nil {
		return err
	}
	n, err := ParseInt(args[2])
	if err != nil {
		return err
	}
	deadline, err := deadlineOf(ks.RegionOf(args[1]), n, e.unit, e.absolute)
	if err != nil {
		return err
	}
	// Try the fast path for the common case, a positive TTL without conditions.
	if !e.absolute && n > 0 && condition == (expireCondition{}) {
		done := keyspace.TryExpire(ks, args[1], n*e.unit)
		if done {
			w.Int(1)
			return nil
		}
	}
	applied := false
	err = ks.Update(args[1], func(old keyspace.Value) (keyspace.Change, error) {
		applied = old.Found() && condition.allows(ownDeadline(&old), deadline)
		if !applied {
			return keyspace.Change{}, nil
		}
		return old.ExpireAt(deadline), nil
	})
	w.IntOf(applied)
	return err
}

// report implements TTL, PTTL, EXPIRETIME and PEXPIRETIME.
func (e expire) report(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	key := ks.Key(args[1])
	v := keyspace.InspectWithoutUse(ks, key)
	deadline, expires := v.Deadline()
	rounded := func(ms int64) int64 { return (ms + e.unit/2) / e.unit }
	switch {
	case !v.Found():
		w.Int(-2)
	case !expires:
		w.Int(-1)
	case e.absolute:
		w.Int(rounded(deadline - ks.AheadIn(key.Region)))
	default:
		w.Int(rounded(v.TimeLeft(deadline)))
	}
	return nil
}

// An expireCondition holds the options NX, XX, GT and LT of EXPIRE and related commands.
type expireCondition struct{ nx, xx, gt, lt bool }

func (c *expireCondition) parseOption(arg []byte) (known bool) {
	switch {
	case isWord(arg, "nx"):
		c.nx = true
	case isWord(arg, "xx"):
		c.xx = true
	case isWord(arg, "gt"):
		c.gt = true
	case isWord(arg, "lt"):
		c.lt = true
	default:
		return false
	}
	return true
}

func parseExpireCondition(args [][]byte) (c expireCondition, err error) {
	for _, arg := range args {
		known := c.parseOption(arg)
		if !known {
			return c, wire.Error("ERR Unsupported option " + string(prefix(arg, 64)))
		}
	}
	switch {
	case c.nx && (c.xx || c.gt || c.lt):
		return c, wire.Error("ERR NX and XX, GT or LT options at the same time are not compatible")
	case c.gt && c.lt:
		return c, wire.Error("ERR GT and LT options at the same time are not compatible")
	}
	return c, nil
}

// allows reports whether the condition permits changing the expiry time. current is the present
// expiry time, or 0 if there is no TTL, and next is the new expiry time.
func (c expireCondition) allows(current, next int64) bool {
	switch {
	case current == 0:
		return !c.xx && !c.gt // no TTL counts as an infinite TTL
	case c.gt:
		return next > current
	case c.lt:
		return next < current
	}
	return !c.nx
}

// ownDeadline returns the expiry time that was set explicitly for a value, or 0 if there is none.
// The region's default TTL does not count.
func ownDeadline(v *keyspace.Value) int64 {
	deadline, expires := v.Deadline()
	if !expires || !v.HasOwnTTL() {
		return 0
	}
	return deadline
}

func runPersist(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	applied := false
	err := ks.Update(args[1], func(old keyspace.Value) (keyspace.Change, error) {
		applied = old.Found() && old.HasOwnTTL()
		if !applied {
			return keyspace.Change{}, nil
		}
		return old.Persist(), nil
	})
	w.IntOf(applied)
	return err
}
