// SPDX-License-Identifier: Apache-2.0

package command

import (
	"slices"
	"strings"

	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/collection"
)

// This file implements the commands that read or write hash fields, and in the same step set their
// TTLs or delete them.

var fieldAccessCommands = []Command{
	{Name: "HSETEX", Arity: -6, Flags: Write | DenyOOM, Keys: oneKey, Run: runHSetEx,
		Usage:   "key [NX|XX] [FNX|FXX] [EX s|PX ms|EXAT t|PXAT t|KEEPTTL] FIELDS n field value [field value …]",
		Summary: "sets fields with a TTL"},
	{Name: "HGETEX", Arity: -5, Flags: Write, Keys: oneKey, Run: runHGetEx,
		Usage: "key [EX s|PX ms|EXAT t|PXAT t|PERSIST] " + fieldsUsage, Summary: "returns the values of fields, and changes their TTL"},
	{Name: "HGETDEL", Arity: -5, Flags: Write | Series, Keys: oneKey, Run: runHGetDel, Member: firstCountedField,
		Usage: "key " + fieldsUsage, Summary: "returns the values of fields, and removes the fields"},
}

// A fieldRequest holds the parsed arguments of HSETEX or HGETEX that follow the key.
type fieldRequest struct {
	sets   bool     // true for HSETEX, false for HGETEX
	fields [][]byte // field names for HGETEX; alternating names and values for HSETEX

	expiry        fieldExpiry
	hasExpiry     bool
	keepOrPersist bool // KEEPTTL (HSETEX) or PERSIST (HGETEX) was given

	// onKey is the condition on whether the key exists, from Valkey's options NX and XX. onFields
	// is the condition on whether the fields exist, from FNX and FXX.
	onKey, onFields presence
}

// A presence is a condition on whether a key or field exists.
type presence uint8

const (
	anyPresence presence = iota
	mustBeAbsent
	mustExist
)

func (p presence) allows(exists bool) bool { return p == anyPresence || exists == (p == mustExist) }

func (q *fieldRequest) parse(r keyspace.RegionAt, args [][]byte) (err error) {
	for len(args) > 0 && err == nil {
		args, err = q.parseOption(r, args[0], args[1:])
	}
	if err == nil && q.fields == nil {
		return errFieldsMissing
	}
	return err
}

// parseOption parses the option that starts with word, and returns the remaining arguments.
func (q *fieldRequest) parseOption(r keyspace.RegionAt, word []byte, args [][]byte) (rest [][]byte, err error) {
	words, without := 1, "PERSIST"
	if q.sets {
		words, without = 2, "KEEPTTL"
	}
	if isWord(word, "fields") {
		if q.fields != nil {
			return nil, errFieldsTwice
		}
		q.fields, rest, err = cutFields(args, words, wire.Error("ERR invalid number of fields"))
		return rest, err
	}
	// Any other word is an expiry option, KEEPTTL or PERSIST, or else a condition.
	form, isEnd := expireOption(word)
	switch {
	case !isEnd && !strings.EqualFold(text(word), without):
		return args, q.parseCondition(word)
	case q.hasExpiry || q.keepOrPersist:
		return nil, wire.Error("ERR Only one of EX, PX, EXAT, PXAT or " + without + " arguments can be specified")
	case !isEnd:
		q.keepOrPersist = true
		return args, nil
	case len(args) == 0:
		return nil, wire.Error("ERR missing expire time")
	}
	q.hasExpiry = true
	q.expiry, err = form.parseFieldExpiry(r, args[0])
	return args[1:], err
}

func expireOption(word []byte) (form expire, ok bool) {
	switch {
	case isWord(word, "ex"):
		return expire{unit: seconds}, true
	case isWord(word, "px"):
		return expire{unit: milliseconds}, true
	case isWord(word, "exat"):
		return expire{unit: seconds, absolute: true}, true
	case isWord(word, "pxat"):
		return expire{unit: milliseconds, absolute: true}, true
	}
	return form, false
}

func (q *fieldRequest) parseCondition(word []byte) error {
	const (
		errOnFields = wire.Error("ERR Only one of FXX or FNX arguments can be specified")
		errOnKey    = wire.Error("ERR Only one of XX or NX arguments can be specified")
	)
	switch {
	case !q.sets:
	case isWord(word, "fnx"):
		return q.onFields.set(mustBeAbsent, errOnFields)
	case isWord(word, "fxx"):
		return q.onFields.set(mustExist, errOnFields)
	case isWord(word, "nx"):
		return q.onKey.set(mustBeAbsent, errOnKey)
	case isWord(word, "xx"):
		return q.onKey.set(mustExist, errOnKey)
	}
	return errUnknownArgument(word)
}

func (p *presence) set(to presence, twice error) error {
	if *p != anyPresence {
		return twice
	}
	*p = to
	return nil
}

// allows reports whether the conditions of HSETEX hold.
func (q *fieldRequest) allows(e *collection.Edit) bool {
	for i := 0; i < len(q.fields) && q.onFields != anyPresence; i += 2 {
		if _, found := e.Get(text(q.fields[i])); !q.onFields.allows(found) {
			return false
		}
	}
	return q.onKey.allows(e.Len() > 0)
}

func (q *fieldRequest) set(e *collection.Edit, name, value string) {
	switch {
	case q.keepOrPersist:
		e.Rewrite(name, value)
	case q.expiry.past:
		// Set the field before removing it, so that the removal also covers a write of the field
		// that has not reached this host yet.
		e.Set(name, value)
		e.Remove(name)
	default:
		e.SetUntil(name, value, q.expiry.deadline)
	}
}

func runHSetEx(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	r, q := ks.RegionOf(args[1]), fieldRequest{sets: true}
	if err := q.parse(r, args[2:]); err != nil {
		return err
	}
	event := "hset"
	if q.expiry.past {
		event = "hset+hdel"
	} else if q.hasExpiry {
		event = "hset+hexpire"
	}
	return editAndCount(ks, w, args[1], collection.Hash, event, func(e *collection.Edit) int {
		if !q.allows(e) {
			return 0
		}
		for i := 0; i < len(q.fields); i += 2 {
			q.set(e, text(q.fields[i]), text(q.fields[i+1]))
		}
		return 1
	})
}

func runHGetEx(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	r, q := ks.RegionOf(args[1]), fieldRequest{}
	if err := q.parse(r, args[2:]); err != nil {
		return wrongTypeOr(ks, args[1], err)
	}
	if !q.hasExpiry {
		return getAndEdit(ks, w, args[1], "hpersist", q.fields, func(e *collection.Edit, name string) {
			if q.keepOrPersist {
				persistField(e, name)
			}
		})
	}
	return getAndEdit(ks, w, args[1], q.expiry.event(), q.fields, func(e *collection.Edit, name string) { q.expiry.apply(e, name) })
}

func runHGetDel(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	names, err := parseOnlyFields(args[2:])
	if err != nil {
		return wrongTypeOr(ks, args[1], err)
	}
	return getAndEdit(ks, w, args[1], "hdel", names, (*collection.Edit).Pop)
}

// getAndEdit replies with the values of the given fields, and calls f for each field that exists.
// If the reply would be too large, nothing is changed.
func getAndEdit(ks *keyspace.Session, w *wire.Writer, key []byte, event string, names [][]byte,
	f func(e *collection.Edit, name string)) error {
	type result struct {
		value string
		found bool
	}
	// The edit may run several times and must not write a reply, so it collects copies of the
	// values.
	results := slices.Grow(make([]result, 0, fewFields), len(names))[:len(names)]
	err := ks.Edit(key, collection.Hash, event, func(e *collection.Edit) error {
		size := 0
		for i, name := range names {
			value, found := e.Get(text(name))
			size += len(value)
			if err := w.Allows(size); err != nil {
				return err
			}
			results[i] = result{strings.Clone(value), found}
			if found {
				f(e, text(name))
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	w.Array(len(results))
	for _, r := range results {
		w.BulkOrNull(r.value, r.found)
	}
	return nil
}
