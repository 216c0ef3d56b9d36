// SPDX-License-Identifier: Apache-2.0

package command

import (
	"strconv"
	"strings"

	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

var databaseCommands = []Command{
	{Name: "KEYS", Arity: 2, Flags: ReadOnly | Slow, Run: runKeys,
		Usage: "pattern", Summary: "returns the matching keys, whether in memory or on disk"},
	{Name: "SCAN", Arity: -2, Flags: ReadOnly, Run: runScan, SlowIf: scansManyKeys,
		Usage: "cursor [MATCH pattern] [COUNT n] [TYPE type]", Summary: "iterates over the matching keys"},
	{Name: "RANDOMKEY", Arity: 1, Flags: ReadOnly, Run: runRandomKey,
		Summary: "returns a random key"},
	{Name: "DBSIZE", Arity: 1, Flags: ReadOnly | Slow, Run: runDBSize,
		Summary: "returns the number of keys in the database"},
	{Name: "FLUSHDB", Arity: -1, Flags: Write | Atomic | Slow, Run: flush((*keyspace.Session).ClearDatabase),
		Usage: "[ASYNC|SYNC]", Summary: "removes all keys of the database on all hosts, except keys with a mapped prefix"},
	{Name: "FLUSHALL", Arity: -1, Flags: Write | Atomic | Slow | OtherDatabases, Run: flush((*keyspace.Session).ClearAll),
		Usage: "[ASYNC|SYNC]", Summary: "removes all keys of all databases and mapped regions on all hosts"},
	{Name: "SWAPDB", Arity: 3, Flags: Write | Atomic | Slow | OtherDatabases | Swaps, Run: runSwapDB,
		Usage: "index1 index2", Summary: "exchanges the keys of two databases"},
}

// maxKeys limits how many keys KEYS returns, because the whole result is collected in memory.
const maxKeys = 10_000_000

func runKeys(ks *keyspace.Session, w *wire.Writer, args [][]byte) (err error) {
	pattern, found := text(args[1]), 0
	keys := ks.Keys(func(key string) bool {
		matches := err == nil && found < maxKeys && matchName(pattern, key)
		if matches {
			found++
		}
		if matches && found%reserveEvery == 0 {
			err = ks.Reserve(found * keyBytes)
		}
		return matches
	})
	if err != nil {
		return wire.LimitError("OOM this host does not have enough free memory to list all matching keys: use SCAN")
	}
	writeImmutableStrings(w, keys)
	return nil
}

// writeImmutableStrings finishes a reply with an array of strings. A large reply is streamed after
// the command has returned, so the strings must not change.
func writeImmutableStrings(w *wire.Writer, words []string) {
	size := 0
	for _, word := range words {
		size += wire.BulkSize(len(word))
	}
	if !w.WouldStream(size) {
		// Tell the writer the size in advance, so that its buffer grows only once. The error can be
		// ignored: if the reply is too large, that is reported when the buffer grows.
		w.Allows(size)
		w.Bulks(words)
		return
	}
	w.Array(len(words))
	w.Stream(size, func(w *wire.Writer) error {
		for _, word := range words {
			w.Bulk(word)
		}
		return nil
	})
}

func runScan(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	cursor, err := parseCursor(args[1])
	if err != nil {
		return err
	}
	o, err := parseScanOptions(args[2:], true)
	if err != nil {
		return err
	}
	if o.count > keyspace.ManyKeys {
		err = ks.Reserve(min(o.count, ks.Len()) * listedBytes)
	}
	if err != nil {
		return err
	}
	keys, next := ks.Scan(cursor, o.count, o.kind, o.matches)
	writeScanned(w, next, keys)
	return nil
}

func scansManyKeys(args [][]byte) bool {
	o, err := parseScanOptions(args[2:], true)
	return err == nil && o.count > keyspace.ManyKeys
}

func parseCursor(arg []byte) (uint64, error) {
	cursor, ok := parseUnsigned(text(arg))
	if !ok {
		return 0, errCursor
	}
	return cursor, nil
}

func writeScanned(w *wire.Writer, cursor uint64, words []string) {
	w.Array(2)
	w.Bulk(strconv.FormatUint(cursor, 10))
	writeImmutableStrings(w, words)
}

// scanOptions holds the options of SCAN, HSCAN, SSCAN and ZSCAN.
type scanOptions struct {
	pattern string
	kind    string // the TYPE filter; "" matches any type
	noKind  bool   // TYPE was given as "", which matches no key
	count   int
}

const (
	defaultScanCount = 10
	maxScanCount     = 1 << 20
)

func parseScanOptions(args [][]byte, withType bool) (o scanOptions, err error) {
	o.pattern, o.count = "*", defaultScanCount
	for ; len(args) >= 2; args = args[2:] {
		switch word, value := args[0], args[1]; {
		case isWord(word, "count"):
			n, err := ParseInt(value)
			if err != nil {
				return o, err
			}
			if n < 1 {
				return o, ErrSyntax
			}
			o.count = int(min(n, maxScanCount))
		case isWord(word, "match"):
			o.pattern = text(value)
		case isWord(word, "type") && withType:
			o.kind, o.noKind = strings.ToLower(text(value)), len(value) == 0
		default:
			return o, ErrSyntax
		}
	}
	if len(args) > 0 {
		return o, ErrSyntax
	}
	return o, nil
}

func (o *scanOptions) matches(name string) bool { return !o.noKind && matchName(o.pattern, name) }

// matchName reports whether a name matches the pattern of KEYS or of a scan. Unlike in MatchGlob, a
// lone * also matches the empty name.
func matchName(pattern, name string) bool { return pattern == "*" || MatchGlob(pattern, name) }

func runRandomKey(ks *keyspace.Session, w *wire.Writer, _ [][]byte) error {
	w.BulkOrNull(ks.RandomKey())
	return nil
}

func runDBSize(ks *keyspace.Session, w *wire.Writer, _ [][]byte) error {
	w.Int(int64(ks.Len()))
	return nil
}

// flush returns the implementation of FLUSHDB or FLUSHALL, which calls clear.
func flush(clear func(*keyspace.Session) error) Func {
	return func(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
		if len(args) > 2 || (len(args) == 2 && !isFlushMode(args[1])) {
			return ErrSyntax
		}
		w.OK()
		return clear(ks)
	}
}

func isFlushMode(arg []byte) bool { return isWord(arg, "async") || isWord(arg, "sync") }

func swappedDatabases(space *keyspace.Keyspace, args [][]byte) (first, second *keyspace.Database, _ error) {
	i, err := parseDatabase(args[1])
	if err != nil {
		return nil, nil, wire.Error("ERR invalid first DB index")
	}
	j, err := parseDatabase(args[2])
	if err != nil {
		return nil, nil, wire.Error("ERR invalid second DB index")
	}
	first, second = space.Database(i), space.Database(j)
	if first == nil || second == nil {
		return nil, nil, keyspace.ErrDatabase
	}
	return first, second, nil
}

func runSwapDB(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	first, second, err := swappedDatabases(ks.Keyspace(), args)
	if err != nil {
		return err
	}
	w.OK()
	return keyspace.SwapDatabases(ks, first, second)
}
