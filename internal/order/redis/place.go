// SPDX-License-Identifier: Apache-2.0

package redis

import (
	"lateral/internal/resp/command"
	"lateral/internal/resp/keyspace"
)

// A Place says on which member a request runs, as far as ordered regions decide that.
type Place uint8

// The places.
const (
	Anywhere  Place = iota // it writes to no ordered region
	OnPrimary              // it is forwarded unless this member is the primary
	AsPrimary              // it needs this member too, which has to become the primary
)

// A footprint is what decides the Place of a request.
type footprint struct {
	writes bool // to an ordered region
	bound  bool // to this member, by a region of another mode, a wait for its tier, or its connection
}

func (f *footprint) place() Place {
	switch {
	case !f.writes:
		return Anywhere
	case f.bound:
		return AsPrimary
	}
	return OnPrimary
}

func (f *footprint) add(ks *keyspace.Session, cmd *command.Command, args [][]byte) {
	if !cmd.TouchesData() {
		f.bound = f.bound || cmd.Has(command.Connection)
		return
	}
	note := func(r *keyspace.Region) {
		f.writes = f.writes || (r.Ordered && cmd.Has(command.Write))
		f.bound = f.bound || !r.Ordered || r.WritesThrough()
	}
	db := ks.Database()
	if len(db.Regions) == 1 && !cmd.Has(command.OtherDatabases) {
		note(db.Base)
		return
	}
	if !cmd.Has(command.Script) {
		var room [4]*keyspace.Region
		for _, r := range cmd.Regions(room[:0], ks, args) {
			note(r)
		}
		return
	}
	// A script that reaches beyond the regions of its keys starts again, if it can.
	keyless := true
	for key := range cmd.Keys.In(args) {
		keyless = false
		note(ks.Key(key).Region)
	}
	if keyless {
		note(db.Base)
	}
}

// PlaceOf returns the place of a request.
func PlaceOf(ks *keyspace.Session, cmd *command.Command, args [][]byte) Place {
	if !cmd.Has(command.Write) {
		return Anywhere
	}
	var f footprint
	f.add(ks, cmd, args)
	return f.place()
}

// PlaceOfTransaction returns the place of a transaction that watches some keys.
func PlaceOfTransaction(ks *keyspace.Session, watched *keyspace.Watchlist, queued []command.Request) Place {
	var f footprint
	for key := range watched.All() {
		f.bound = f.bound || !key.Region.HasCommonVersions()
	}
	repeatable := command.Repeatable(queued)
	command.Preview(ks, queued, func(q command.Request) error {
		f.add(ks, q.Command, q.Args)
		if !repeatable && q.Command.Has(command.Script) && ks.Database().Base.Ordered {
			f.writes = true // should it be slow, it could not start again as the primary
		}
		return nil
	})
	return f.place()
}

// ordersOnly reports whether a request uses ordered regions alone.
func ordersOnly(ks *keyspace.Session, cmd *command.Command, args [][]byte) bool {
	var f footprint
	f.add(ks, cmd, args)
	return !f.bound
}

// MayMove reports whether a request is a script that could be sent to the primary.
func MayMove(ks *keyspace.Session, cmd *command.Command, args [][]byte) bool {
	return cmd.Has(command.Script) && ordersOnly(ks, cmd, args)
}

// JoinsPending reports whether a read is to travel with the pending commands, which spares a pipeline of
// reads and writes a round trip for each change between them.
func JoinsPending(ks *keyspace.Session, cmd *command.Command, args [][]byte) bool {
	if !cmd.Has(command.ReadOnly) || cmd.Has(command.Blocking|command.Script) || cmd.IsSlow(args) {
		return false
	}
	return cmd.Keys.Any() && ordersOnly(ks, cmd, args) // the cursor of a SCAN is valid on one member
}
