// SPDX-License-Identifier: Apache-2.0

package command

import (
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

var copyCommands = []Command{
	{Name: "RENAME", Arity: 3, Flags: Write | Atomic, Keys: twoKeys, Run: runRename,
		Usage: "key new", Summary: "renames a key"},
	{Name: "RENAMENX", Arity: 3, Flags: Write | Atomic, Keys: twoKeys, Run: runRenameNX,
		Usage: "key new", Summary: "renames a key if the new name does not exist"},
	{Name: "COPY", Arity: -3, Flags: Write | DenyOOM | Atomic | OtherDatabases, Keys: twoKeys, Run: runCopy, Destination: copyDestination,
		Usage: "source destination [DB n] [REPLACE]", Summary: "copies a key with its TTL"},
	{Name: "MOVE", Arity: 3, Flags: Write | Atomic | OtherDatabases, Keys: oneKey, Run: runMove, Destination: moveDestination,
		Usage: "key database", Summary: "moves a key to another database"},
}

const errSameKey = wire.Error("ERR source and destination objects are the same")

// A keyTransfer describes how RENAME, MOVE or COPY transfers a value from one key to another.
type keyTransfer struct {
	// to is the name of the keyspace event for the destination key, such as "rename_to".
	to string
	// from is the name of the keyspace event for the removed source key, or "" if the source is
	// kept.
	from string

	needsSource bool // a missing source is an error
}

var (
	renaming = keyTransfer{to: "rename_to", from: "rename_from", needsSource: true}
	moving   = keyTransfer{to: "move_to", from: "move_from"}
	copying  = keyTransfer{to: "copy_to"}
)

// apply stores v at the destination, and then removes the source unless this is a copy. It writes
// first, so that a failed write loses no data.
func (t keyTransfer) apply(ks *keyspace.Session, v *keyspace.Value, from, to keyspace.Key) error {
	stored := 0
	if t.from == "" {
		stored = len(v.Raw().Bytes)
	}
	// Even a move needs working memory if the string is stored and logged again.
	work := len(v.Raw().Bytes) + stored
	if v.CopiesByName(to.Region) {
		work = 0
	}
	if err := ks.ReserveToStore(work, stored); err != nil {
		return err
	}
	err := ks.Copy(v, to, t.to, t.from == "")
	if err != nil || t.from == "" {
		return err
	}
	return ks.DeleteMoved(from, t.from)
}

// applyIf applies the transfer if the source exists, and the destination is absent or replace is
// set. It replies 1 if the transfer was applied, and 0 otherwise.
func (t keyTransfer) applyIf(ks *keyspace.Session, w *wire.Writer, from, to keyspace.Key, replace bool) error {
	end := ks.PrepareCopy(from, to, replace)
	defer end()
	source, destination := ks.Lookup(from), ks.Lookup(to)
	if !source.Found() && t.needsSource {
		return errNoKey
	}
	if !source.Found() || (destination.Found() && !replace) {
		w.Int(0)
		return nil
	}
	w.Int(1)
	return t.apply(ks, &source, from, to)
}

func runRename(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	from, to := ks.Key(args[1]), ks.Key(args[2])
	end := ks.PrepareCopy(from, to, true)
	defer end()
	source := ks.Lookup(from)
	if !source.Found() {
		return errNoKey
	}
	w.OK()
	if from == to {
		return nil
	}
	return renaming.apply(ks, &source, from, to)
}

func runRenameNX(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	return renaming.applyIf(ks, w, ks.Key(args[1]), ks.Key(args[2]), false)
}

func copyDestination(args [][]byte) (number, key []byte) {
	for i := 3; i+1 < len(args); i++ {
		if isWord(args[i], "db") {
			number = args[i+1]
		}
	}
	return number, args[2]
}

func runCopy(ks *keyspace.Session, w *wire.Writer, args [][]byte) (err error) {
	from, to := ks.Key(args[1]), ks.Key(args[2])
	replace := false
	for i := 3; i < len(args); i++ {
		switch {
		case isWord(args[i], "db") && i+1 < len(args):
			i++
			to, err = keyInDatabase(ks, args[i], args[2])
		case isWord(args[i], "replace"):
			replace = true
		default:
			err = ErrSyntax
		}
		if err != nil {
			return err
		}
	}
	if from == to {
		return errSameKey
	}
	return copying.applyIf(ks, w, from, to, replace)
}

func moveDestination(args [][]byte) (number, key []byte) { return args[2], args[1] }

func runMove(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	from := ks.Key(args[1])
	to, err := keyInDatabase(ks, args[2], args[1])
	if err != nil {
		return err
	}
	if from == to {
		return errSameKey
	}
	return moving.applyIf(ks, w, from, to, false)
}

func keyInDatabase(ks *keyspace.Session, number, key []byte) (keyspace.Key, error) {
	n, err := parseDatabase(number)
	if err != nil {
		return keyspace.Key{}, err
	}
	return ks.KeyIn(n, key)
}
