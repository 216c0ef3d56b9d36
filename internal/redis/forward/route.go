// SPDX-License-Identifier: Apache-2.0

package forward

import (
	"maps"
	"slices"
	"strconv"

	"lateral/internal/base/valuecodec"
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
)

// A Route is the Path to the leader of one exact region, plus access to this host's replica of the
// region.
type Route interface {
	Path

	// Joined reports whether this host has obtained a replica of the region since it started.
	Joined() bool
	// ReadsLocally reports whether reads should currently use this host's replica.
	ReadsLocally() bool
	// Changes returns a channel that receives when any of the named keys changes in this host's
	// replica.
	Changes(names ...string) (changed <-chan struct{}, stop func())
	// Count adds to the region's hit and miss counters.
	Count(hits, misses uint64)
}

// A Router finds the Target for a request that uses an exact region, whose commands run on its Raft
// leader. It is immutable.
type Router struct {
	targets map[*keyspace.Region]*leaderTarget
}

// NewRouter returns a Router for the exact regions of a Keyspace.
func NewRouter(space *keyspace.Keyspace, routeOf func(*keyspace.Region) Route) *Router {
	router := &Router{targets: map[*keyspace.Region]*leaderTarget{}}
	for _, r := range space.Regions() {
		if r.Forwarded {
			router.targets[r] = &leaderTarget{Route: routeOf(r), region: r, mapping: encodeMapping(space, r)}
		}
	}
	return router
}

// Forwards reports whether there is any exact region to forward commands to.
func (r *Router) Forwards() bool { return len(r.targets) > 0 }

func encodeMapping(space *keyspace.Keyspace, r *keyspace.Region) (b []byte) {
	for _, p := range space.Prefixes() {
		kind := byte(foreignPrefix)
		if p.Region == r {
			kind = ownPrefix
		}
		b = append(valuecodec.AppendText(b, p.Text), kind)
	}
	databases := space.Databases()
	for _, index := range slices.Sorted(maps.Keys(databases)) {
		if databases[index].Base == r {
			b = append(valuecodec.AppendText(b, strconv.Itoa(index)), ownDatabase)
		}
	}
	return b
}

// A Reach summarizes the regions that a request uses.
type Reach struct {
	region *keyspace.Region // the first exact region; nil if the request uses none
	others bool             // the request uses, or may use, another region too
}

// Forwarded reports whether the request uses an exact region, whose commands run on its Raft
// leader.
func (r Reach) Forwarded() bool { return r.region != nil }

func (r *Reach) add(region *keyspace.Region) {
	if r.region == nil && region.Forwarded {
		r.region = region
	}
	r.others = r.others || region != r.region
}

func (r *Reach) addRequest(ks *keyspace.Session, cmd *command.Command, args [][]byte) {
	keyless := true
	for key := range cmd.Keys.In(args) {
		keyless = false
		r.add(ks.Key(key).Region)
	}
	db := ks.Database()
	switch {
	case leavesDatabase(cmd, args):
		r.others = true
	case !keyless || !cmd.TouchesData():
	case len(db.Regions) == 1 || cmd.Has(command.Write|command.Script):
		r.add(db.Base)
	// A listing such as KEYS that covers several regions is not forwarded, and reads this host's
	// replicas.
	default:
		r.others = true
	}
}

func leavesDatabase(cmd *command.Command, args [][]byte) bool {
	if cmd.Destination != nil {
		number, _ := cmd.Destination(args)
		return number != nil
	}
	return cmd.Has(command.Selects | command.OtherDatabases)
}

// ReachOf returns the regions of a request.
func ReachOf(ks *keyspace.Session, cmd *command.Command, args [][]byte) (r Reach) {
	r.addRequest(ks, cmd, args)
	return r
}

// ReachOfTransaction returns the regions of a transaction and of the keys that it watches.
func ReachOfTransaction(ks *keyspace.Session, watched *keyspace.Watchlist, queued []command.Request) (r Reach) {
	for key := range watched.All() {
		r.add(key.Region)
	}
	command.Preview(ks, queued, func(q command.Request) error {
		r.addRequest(ks, q.Command, q.Args)
		return nil
	})
	return r
}

// RunsHere reports whether a request runs on this host: it uses no exact region, or it is a plain
// read that the local replica may answer.
func (r *Router) RunsHere(reach Reach, cmd *command.Command) bool {
	if !reach.Forwarded() {
		return true
	}
	plainRead := cmd.Has(command.ReadOnly) && !cmd.Has(command.Script|command.Linearizable)
	return plainRead && !reach.others && r.targets[reach.region].ReadsLocally()
}

// canForward reports whether cmd can run on the leader of an exact region.
func canForward(cmd *command.Command) bool {
	return !cmd.Has(command.Connection|command.Selects|command.Swaps) && !cmd.UsesAllDatabases()
}
