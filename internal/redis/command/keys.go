// SPDX-License-Identifier: Apache-2.0

package command

import (
	"lateral/internal/base/cache"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/collection"
)

// keyOfSubcommand locates the key that follows a subcommand name, as in OBJECT ENCODING key.
var keyOfSubcommand = Keys{Find: func([][]byte) (first, last int) { return 2, 2 }}

var keyCommands = []Command{
	{Name: "DEL", Arity: -2, Flags: Write, Keys: allKeys, Run: runDel,
		Usage: "key [key …]", Summary: "removes keys"},
	{Name: "UNLINK", Arity: -2, Flags: Write, Keys: allKeys, Run: runDel,
		Usage: "key [key …]", Summary: "removes keys, like DEL"},
	{Name: "EXISTS", Arity: -2, Flags: ReadOnly | Determined, Keys: allKeys, Run: runExists,
		Usage: "key [key …]", Summary: "returns how many of the keys exist"},
	{Name: "TOUCH", Arity: -2, Flags: ReadOnly | Determined, Keys: allKeys, Run: runExists,
		Usage: "key [key …]", Summary: "marks keys as used, and returns how many of them exist"},
	{Name: "TYPE", Arity: 2, Flags: ReadOnly | Determined, Keys: oneKey, Run: runType,
		Usage: "key", Summary: "returns the type of a value"},
	{Name: "OBJECT", Arity: -2, Flags: ReadOnly | Container, Keys: keyOfSubcommand, Run: runObject,
		Usage: "ENCODING|IDLETIME|REFCOUNT|FREQ key", Summary: "describes how a value is stored"},
}

var memoryCommands = []Command{
	{Name: "MEMORY", Arity: -2, Flags: ReadOnly | Container, Keys: keyOfSubcommand, Run: runMemory,
		Usage: "USAGE|STATS|DOCTOR|MALLOC-STATS|PURGE …", Summary: "reports the memory used by a key or by this host"},
}

func runDel(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	if err := ks.Transaction().CheckWrites(cache.Remove, args[1:], 1); err != nil {
		return err
	}
	var n int64
	for _, key := range args[1:] {
		found, err := ks.Delete(key)
		if err != nil {
			return err
		}
		if found {
			n++
		}
	}
	w.Int(n)
	return nil
}

func runExists(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	inspect := func(k keyspace.Key) keyspace.Value { return keyspace.InspectWithoutUse(ks, k) }
	if isWord(args[0], "touch") {
		inspect = ks.Inspect
	}
	var n int64
	for _, key := range args[1:] {
		if v := inspect(ks.Key(key)); v.Found() {
			n++
		}
	}
	w.Int(n)
	return nil
}

func runType(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	v := keyspace.InspectWithoutUse(ks, ks.Key(args[1]))
	if !v.Found() {
		w.Simple("none")
		return nil
	}
	w.Simple(v.Kind().String())
	return nil
}

// encodings holds the reply of OBJECT ENCODING for each type: Redis's name for the type's general,
// non-compact encoding.
var encodings = [...]string{
	collection.None:      "raw",
	collection.Hash:      "hashtable",
	collection.Set:       "hashtable",
	collection.SortedSet: "skiplist",
	collection.List:      "quicklist",
	collection.Stream:    "stream",
}

func runObject(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	sub := args[1]
	known := isWord(sub, "encoding") || isWord(sub, "idletime") || isWord(sub, "refcount") || isWord(sub, "freq")
	if !known || len(args) != 3 {
		return ErrSubcommand
	}
	key := ks.Key(args[2])
	usage := keyspace.UsageOf(ks, key)
	v := keyspace.InspectWithoutUse(ks, key)
	switch {
	case !v.Found():
		w.Null()
	case isWord(sub, "encoding"):
		w.Bulk(encodings[v.Kind()])
	case isWord(sub, "idletime") && usage.Counted:
		return wire.Error("ERR An LFU maxmemory policy is selected, idle time not tracked.")
	case isWord(sub, "idletime"):
		w.Int(max(ks.Now()-max(v.Written(), usage.Last), 0) / seconds)
	case isWord(sub, "freq") && usage.Counted:
		w.Int(int64(usage.Frequency))
	case isWord(sub, "refcount"):
		w.Int(1)
	default:
		return wire.Error("ERR An LFU maxmemory policy is not selected, access frequency not tracked.")
	}
	return nil
}

func runMemory(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	if len(args) < 3 || !isWord(args[1], "usage") {
		return ErrSubcommand
	}
	if err := checkSamples(args[3:]); err != nil {
		return err
	}
	v := keyspace.LookupWithoutUse(ks, ks.Key(args[2]))
	if !v.Found() {
		w.Null()
		return nil
	}
	value := v.Raw()
	w.Int(int64(len(args[2]) + value.Size()))
	return nil
}

// checkSamples validates the [SAMPLES n] option of MEMORY USAGE. The option has no effect, because
// sizes are known without sampling.
func checkSamples(options [][]byte) error {
	if len(options) == 0 {
		return nil
	}
	if len(options) != 2 || !isWord(options[0], "samples") {
		return ErrSyntax
	}
	n, err := ParseInt(options[1])
	if n < 0 {
		return ErrSyntax
	}
	return err
}
