// SPDX-License-Identifier: Apache-2.0

package redis

import (
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
)

// A Place says on which member a request runs, as far as ordered regions decide that.
type Place uint8

// The places.
const (
	Anywhere  Place = iota // it writes to no ordered region
	OnPrimary              // it is forwarded unless this member is the primary
	Bound                  // the same, but it needs this member too; see BoundRequest
)

// A footprint is what decides the Place of a request.
type footprint struct {
	writes bool // to an ordered region
	bound  bool // to this member, by a region of another mode or its connection
}

func (f *footprint) place() Place {
	switch {
	case !f.writes:
		return Anywhere
	case f.bound:
		return Bound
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
		f.bound = f.bound || !r.Ordered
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
			f.writes = true // should it be slow, it could not start again on the primary
		}
		return nil
	})
	return f.place()
}

// usesOnlyDatabases reports whether a request uses ordered regions alone.
func usesOnlyDatabases(ks *keyspace.Session, cmd *command.Command, args [][]byte) bool {
	var f footprint
	f.add(ks, cmd, args)
	return !f.bound
}

// Relayable reports whether the primary can answer a request from its words alone.
func Relayable(ks *keyspace.Session, cmd *command.Command, args [][]byte) bool {
	return !cmd.Has(command.Watches) && usesOnlyDatabases(ks, cmd, args)
}

// RelayableTransaction is Relayable for a transaction.
func RelayableTransaction(ks *keyspace.Session, watched *keyspace.Watchlist, queued []command.Request) bool {
	relayable := true
	for key := range watched.All() {
		relayable = relayable && key.Region.HasCommonVersions()
	}
	command.Preview(ks, queued, func(q command.Request) error {
		relayable = relayable && Relayable(ks, q.Command, q.Args)
		return nil
	})
	return relayable
}

// JoinsPending reports whether a read is to travel with the pending commands, which spares a pipeline of
// reads and writes a round trip for each change between them.
func JoinsPending(ks *keyspace.Session, cmd *command.Command, args [][]byte) bool {
	if !cmd.Has(command.ReadOnly) || cmd.Has(command.Blocking|command.Script) || cmd.IsSlow(args) {
		return false
	}
	return cmd.Keys.Any() && usesOnlyDatabases(ks, cmd, args)
}

// CheckReplicas refuses a write to an ordered region while there are fewer replicas than min-replicas-to-write.
// As in Redis, a script fails only when it calls one.
func CheckReplicas(ks *keyspace.Session, cmd *command.Command, args [][]byte) error {
	if !ks.WritePermit.NeedsReplicas() || cmd.Has(command.Script) || PlaceOf(ks, cmd, args) == Anywhere {
		return nil
	}
	return ks.WritePermit.CheckReplicas()
}

// CheckReplicasOfAll is CheckReplicas for the commands of a transaction.
func CheckReplicasOfAll(ks *keyspace.Session, queued []command.Request) error {
	if !ks.WritePermit.NeedsReplicas() {
		return nil
	}
	return command.Preview(ks, queued, func(q command.Request) error { return CheckReplicas(ks, q.Command, q.Args) })
}
