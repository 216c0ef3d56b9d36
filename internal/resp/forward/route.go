// SPDX-License-Identifier: Apache-2.0

package forward

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"sync/atomic"

	"lateral/internal/order"
	"lateral/internal/resp/command"
	"lateral/internal/resp/keyspace"
	"lateral/internal/valuecodec"
)

// A Path leads to the member that runs some commands, which may be this one. Its methods may be called
// concurrently.
//
// A call that fails with cache.ErrNoMajority has had no effect; after cache.ErrInDoubt that is not known.
type Path interface {
	// Call has that member's executor handle a request, which it keeps. With slow, that does not happen
	// in a goroutine that others depend on. The reply must not be changed.
	Call(ctx context.Context, request []byte, slow bool) (reply []byte, err error)
	// Submit is one attempt of Call without waiting. The request leaves with the next Flush. done is
	// called once, by any goroutine, with the arguments for Result.
	Submit(request []byte, slow bool, done func(raw []byte, err error))
	Flush()
	// Result returns what Call would, or ErrNotRun.
	Result(raw []byte, err error) ([]byte, error)
}

// A Route is the Path of one forwarded region, with this member's copy of it.
type Route interface {
	Path

	// Joined reports whether this member has got a copy of the region since it started.
	Joined() bool
	// ReadsLocally reports whether reads are to use this member's copy now.
	ReadsLocally() bool
	// Changes returns a channel that receives when one of some keys has changed in that copy.
	Changes(names ...string) (changed <-chan struct{}, stop func())
	// Count adds to the region's counters of reads.
	Count(hits, misses uint64)
}

// ErrNotRun is the result of an attempt that has had no effect, and that Call would repeat.
var ErrNotRun = errors.New("the request was not run")

// A Target is where commands are sent: the leader of a forwarded region, or the primary of all ordered ones.
type Target struct {
	Path

	// These are zero for the primary.
	route   Route
	region  *keyspace.Region
	mapping []byte      // which keys are the region's, as the end of a request's settings
	isQueue atomic.Bool // a client of this node has sent it a blocking pop; see Sender.fail
}

// A Router finds the Target of a request. It is immutable.
type Router struct {
	targets map[*keyspace.Region]*Target
	order   *order.Order // with primary, nil if no region is ordered
	primary *Target
}

// NewRouter returns a Router for the forwarded and the ordered regions of a Keyspace, or nil if there are
// none. o may be nil.
func NewRouter(space *keyspace.Keyspace, routeOf func(*keyspace.Region) Route, o *order.Order) *Router {
	router := &Router{targets: map[*keyspace.Region]*Target{}, order: o}
	for _, r := range space.Regions() {
		if r.Forwarded {
			route := routeOf(r)
			router.targets[r] = &Target{Path: route, route: route, region: r, mapping: encodeMapping(space, r)}
		}
	}
	if o != nil {
		router.primary = &Target{Path: orderPath{o}}
	}
	if !router.Forwards() && o == nil {
		return nil
	}
	return router
}

// Forwards reports whether a region is forwarded.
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

// A Reach is the regions that a request uses.
type Reach struct {
	region *keyspace.Region // the first forwarded one; nil: the request runs on this member
	others bool             // it uses another region too, or may
}

// Forwarded reports whether the request uses a forwarded region.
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
	default: // a listing of several regions reads this member's copies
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

// RunsHere reports whether a request is carried out on this member.
func (r *Router) RunsHere(reach Reach, cmd *command.Command) bool {
	if !reach.Forwarded() {
		return true
	}
	plainRead := cmd.Has(command.ReadOnly) && !cmd.Has(command.Script|command.Linearizable)
	return plainRead && !reach.others && r.targets[reach.region].route.ReadsLocally()
}

// canForward reports whether an Executor runs a command.
func canForward(cmd *command.Command) bool {
	return !cmd.Has(command.Connection|command.Selects) && !cmd.UsesAllDatabases()
}
