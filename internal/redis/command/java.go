// SPDX-License-Identifier: Apache-2.0

package command

import (
	"strings"

	"lateral/internal/cluster/jcs"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/collection"
)

// Values shared with Java nodes can have types that Redis does not know. Redis clients read them as
// strings. SET always writes a string, commands that compute a new value from the old value keep
// its type, and LATERAL.SET can write any type.
var javaCommands = []Command{
	{Name: "LATERAL.SET", Arity: -4, Flags: Write, Keys: oneKey, Run: runJavaSet,
		Usage: "key type value " + setUsage, Summary: "stores a value with a Java type"},
	{Name: "LATERAL.TYPE", Arity: 2, Flags: ReadOnly, Keys: oneKey, Run: runJavaType,
		Usage: "key", Summary: "returns the type of a value, or the name of its Java class"},
	{Name: "LATERAL.TREE", Arity: 2, Flags: ReadOnly, Keys: oneKey, Run: runJavaTree,
		Usage: "key", Summary: "returns any value in a human-readable form"},
}

func runJavaSet(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	o, err := parseSetOptions(args[4:])
	if err != nil {
		return err
	}
	value, err := jcs.Parse(strings.ToLower(string(prefix(args[2], 16))), string(args[3]))
	if err != nil {
		return wire.Error("ERR " + wire.Excerpt(err.Error()))
	}
	return setValue(ks, w, args[1], keyspace.OwnedValue{Value: value}, &o)
}

func runJavaType(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	v := ks.Get(args[1])
	if !v.Found() {
		w.Null()
		return nil
	}
	w.Bulk(jcs.TypeOf(v.Raw()))
	return nil
}

func runJavaTree(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	v := ks.Get(args[1])
	switch {
	case !v.Found():
		w.Null()
	case v.Kind() != collection.None:
		return keyspace.ErrWrongType
	default:
		w.Bulk(jcs.Tree(v.Raw()))
	}
	return nil
}
