// SPDX-License-Identifier: Apache-2.0

package command

import (
	"math"

	"lateral/internal/base/cache"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

// These commands are newer than Redis 7.4, but current client libraries offer them.
var conditionalCommands = []Command{
	{Name: "DELIFEQ", Arity: 3, Flags: Write, Keys: oneKey, Run: runDelIfEq,
		Usage: "key value", Summary: "removes a key if it has the given value"},
	{Name: "DELEX", Arity: -2, Flags: Write, Keys: oneKey, Run: runDelEX,
		Usage: "key [" + comparisonUsage + "]", Summary: "removes a key if its value meets a condition"},
	{Name: "DIGEST", Arity: 2, Flags: ReadOnly | Determined, Keys: oneKey, Run: runDigest,
		Usage: "key", Summary: "returns the XXH3 hash of a string"},
	{Name: "MSETEX", Arity: -4, Flags: Write | DenyOOM | Atomic | Stores, Keys: Keys{NumKeys: 1, Pairs: true}, Run: runMSetEX,
		Overwrites: msetIgnoresOldValues,
		Usage:      "numkeys key value [key value …] [NX|XX] " + ttlUsage, Summary: "sets several keys with the same TTL"},
}

func runDelIfEq(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	return deleteIf(ks, w, args[1], func(old keyspace.Value) (bool, error) {
		value, err := old.Text()
		return value == text(args[2]), err
	})
}

func runDelEX(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	if len(args) == 2 {
		found, err := ks.Delete(args[1])
		w.IntOf(found)
		return err
	}
	if len(args) != 4 {
		return ErrArity
	}
	return deleteIf(ks, w, args[1], func(old keyspace.Value) (bool, error) {
		value, err := old.Text()
		if err != nil {
			return false, wire.Error("ERR Key should be of string type if conditions are specified")
		}
		condition, ok := parseComparison(args[2], args[3])
		if !ok {
			return false, wire.Error("ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE")
		}
		return condition.holds(value)
	})
}

// deleteIf removes a key if it exists and meets a condition, and replies whether it did.
func deleteIf(ks *keyspace.Session, w *wire.Writer, key []byte, condition func(old keyspace.Value) (bool, error)) error {
	removed := false
	err := ks.Update(key, func(old keyspace.Value) (_ keyspace.Change, err error) {
		removed = old.Found()
		if removed {
			removed, err = condition(old)
		}
		if err != nil || !removed {
			return keyspace.Change{}, err
		}
		return old.Remove(), nil
	})
	w.IntOf(removed)
	return err
}

func runDigest(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	found, err := ks.ReadText(args[1], func(value string) { w.Bulk(digestOf(value)) })
	if !found {
		w.Null()
	}
	return err
}

func parseMSetEX(args [][]byte) (pairs [][]byte, o setOptions, err error) {
	n, ok := wire.ParseInt(args[1])
	rest := args[2:]
	switch {
	case !ok || n < 1 || n > math.MaxInt32:
		return nil, o, wire.Error("ERR invalid numkeys value")
	case 2*n > int64(len(rest)):
		return nil, o, wire.Error("ERR wrong number of key-value pairs")
	}
	o, err = parseSetOptions(rest[2*n:])
	if o.get || o.compares {
		return nil, o, ErrSyntax
	}
	return rest[:2*n], o, err
}

func msetIgnoresOldValues(args [][]byte) bool {
	_, o, _ := parseMSetEX(args)
	return !o.nx && !o.xx && !o.keepTTL
}

func runMSetEX(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	pairs, o, err := parseMSetEX(args)
	if err != nil {
		return err
	}
	// Validate the expiry and check NX or XX for all keys, before writing any key.
	if _, err := o.expiry.deadline(ks, pairs[0]); err != nil {
		return err
	}
	ks.Warm(pairs, 2)
	conditional := o.nx || o.xx
	for i := 0; conditional && i < len(pairs); i += 2 {
		if v := ks.Get(pairs[i]); !o.allows(v.Found()) {
			w.Int(0)
			return nil
		}
	}
	w.Int(1)
	if !conditional && !o.keepTTL && !o.expiry.given() {
		return putAll(ks, pairs)
	}
	err = ks.Transaction().CheckWrites(cache.Put, pairs, 2)
	ms, plain := o.onlyTTL()
	for i := 0; i < len(pairs) && err == nil; i += 2 {
		if plain {
			err = ks.PutFor(pairs[i], pairs[i+1], ms)
		} else {
			err = storeWithOptions(ks, pairs[i], pairs[i+1], &o)
		}
	}
	return err
}

// storeWithOptions stores one value with the TTL options in o. The caller has already checked the
// conditions.
func storeWithOptions(ks *keyspace.Session, key, value []byte, o *setOptions) error {
	deadline, err := o.expiry.deadline(ks, key)
	if err != nil {
		return err
	}
	return ks.Update(key, func(old keyspace.Value) (keyspace.Change, error) {
		return o.change(&old, cache.Value{Bytes: string(value)}, deadline), nil
	})
}
