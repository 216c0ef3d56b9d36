// SPDX-License-Identifier: Apache-2.0

package command

import (
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

// Regions adds to used the regions that a request may read or write in a session.
func (cmd *Command) Regions(used keyspace.Regions, ks *keyspace.Session, args [][]byte) keyspace.Regions {
	keyless, forwarded := true, false
	for key := range cmd.Keys.In(args) {
		r := ks.Key(key).Region
		used = used.With(r)
		keyless = false
		forwarded = forwarded || r.Forwarded
	}
	space, db := ks.Keyspace(), ks.Database()
	switch {
	case cmd.UsesAllDatabases():
		space.OpenUsed()
		return used.With(space.Regions()...)
	case cmd.Has(OtherDatabases):
		return withDestination(used, space, cmd, args)
	case cmd.Has(Script|Indirect) && !forwarded:
		return withComputedKeys(used, db, keyless)
	case !keyless:
		return used
	case cmd.Has(Write | Probe):
		return used.With(db.Base)
	}
	return used.With(db.Regions...)
}

func withDestination(used keyspace.Regions, space *keyspace.Keyspace, cmd *Command, args [][]byte) keyspace.Regions {
	number, key := cmd.Destination(args)
	n, ok := wire.ParseInt(number)
	if !ok {
		return used
	}
	db := space.Database(n)
	if db == nil {
		return used
	}
	return used.With(space.RegionOf(db, text(key)))
}

// withComputedKeys adds the regions in which a script or a pattern may name keys.
func withComputedKeys(used keyspace.Regions, db *keyspace.Database, keyless bool) keyspace.Regions {
	if keyless {
		used = used.With(db.Base)
	}
	for _, r := range db.Regions {
		if !r.Forwarded { // that cannot be reached without a key that names it
			used = used.With(r)
		}
	}
	return used
}

// A Request is a command with its arguments.
type Request struct {
	Command *Command
	Args    [][]byte
}

// Preview calls f with each request of a transaction, while the session has the database selected
// that it will have then. It carries nothing out, and stops at the first error.
func Preview(ks *keyspace.Session, requests []Request, f func(Request) error) error {
	defer ks.Restore(ks.Selection())
	for _, r := range requests {
		if err := f(r); err != nil {
			return err
		}
		if !r.Command.Has(Selects) {
			continue
		}
		if n, ok := wire.ParseInt(r.Args[1]); ok {
			ks.TrySelect(n)
		}
	}
	return nil
}
