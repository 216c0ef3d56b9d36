// SPDX-License-Identifier: Apache-2.0

package command

import (
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

// Regions returns the set used, extended by the regions that a request may read or write in the
// given session.
func (cmd *Command) Regions(used keyspace.Regions, ks *keyspace.Session, args [][]byte) keyspace.Regions {
	keyless, forwarded := true, false
	for key := range cmd.Keys.In(args) {
		r := ks.Key(key).Region
		used = used.With(r)
		keyless = false
		forwarded = forwarded || r.Forwarded
	}
	// Some commands also use regions that their key arguments do not reveal.
	space, db := ks.Keyspace(), ks.Database()
	switch {
	case cmd.UsesAllDatabases():
		space.OpenUsed()
		return used.With(space.Regions()...)
	case cmd.Has(Swaps):
		return withSwapped(used, space, args)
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

// withSwapped adds the regions of the databases that SWAPDB exchanges, if both exist.
func withSwapped(used keyspace.Regions, space *keyspace.Keyspace, args [][]byte) keyspace.Regions {
	first, second, err := swappedDatabases(space, args)
	if err != nil {
		return used
	}
	return used.With(first.Base, second.Base)
}

// withDestination adds the region of the key that COPY or MOVE writes in another database, if that
// database exists.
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

// withComputedKeys adds the regions that a script or a SORT pattern may reach through keys that are
// not among the arguments.
func withComputedKeys(used keyspace.Regions, db *keyspace.Database, keyless bool) keyspace.Regions {
	if keyless {
		used = used.With(db.Base)
	}
	for _, r := range db.Regions {
		// Skip exact regions. A script or pattern can reach such a region only if one of the
		// request's key arguments is in it.
		if !r.Forwarded {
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

// Preview calls f for each request of a transaction without running it. During each call the
// session has selected the database in which that request would run. Preview stops at the first
// error, and restores the original selection.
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
