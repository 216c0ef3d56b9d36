// SPDX-License-Identifier: Apache-2.0

// Package groups runs the exact regions of a node. region.go passes each command to package exact, group.go carries
// Raft's messages over the mesh, and change.go and move.go change a region to or from that mode.
package groups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/ccf"
	"lateral/internal/base/coherence"
	"lateral/internal/cluster/endpoints"
	"lateral/internal/cluster/local"
	"lateral/internal/cluster/mesh"
	"lateral/internal/cluster/rawsock"
	"lateral/internal/regions/cached"
	"lateral/internal/regions/exact"
	"lateral/internal/regions/exact/consensus"
	"lateral/internal/regions/merge"
	"lateral/internal/regions/region"
	"lateral/internal/storage/store"
)

// A Region is the engine of a region with Mode=exact. Its elements are in package exact, and
// the mesh only carries the messages of its Raft group (group.go). The change log and syncs
// see the region only while its mode is changed (change.go).
type Region struct {
	// These fields do not change after Open.
	set       *Set
	process   *local.Process
	Endpoint  *endpoints.Endpoint // carries the group's messages
	name      string
	attr      *cache.Attributes
	automatic bool // Founders is not set
	witness   bool // this member votes, and holds no elements
	persists  bool // Raft's state is on the disk (disk.go)
	state     *exact.Region
	Group     *consensus.Group // that of state

	watchers store.Watchers
	sampler  store.Sampler
	writes   store.Sampler
	Change   modeChange

	links    atomic.Pointer[[]mesh.ExactLink] // as of the last call of peers; never nil
	leaving  atomic.Bool                      // the node is stopping, and leaves the group
	held     atomic.Bool                      // by an import
	refusing atomic.Bool                      // clients are refused until refusalReason returns ""
}

func (s *Set) Open(c *ccf.Region, candidates []*endpoints.Endpoint) (*Region, error) {
	i := slices.IndexFunc(candidates, func(e *endpoints.Endpoint) bool { return slices.Contains(Names(e), c.Name) })
	if i < 0 {
		return nil, fmt.Errorf("%w: an exact region must be declared by name and have an endpoint, and %s is not", cache.ErrNoRegion, c.Name)
	}
	if err := region.CheckName(c.Name); err != nil {
		return nil, err
	}
	x := &Region{set: s, process: s.Process, Endpoint: candidates[i], name: c.Name, attr: &c.Attr, automatic: c.Founders == 0, witness: c.Witness,
		persists: c.Persist}
	x.links.Store(new([]mesh.ExactLink))
	group, err := x.groupConfig(c.Founders)
	if err != nil {
		return nil, err
	}
	if c.Persist {
		group.Disk = &consensus.Disk{FS: s.Process.FS, Dir: x.dir(), Places: x.diskPlaces}
		group.Expect = nil // a sync lasts longer than a poll
	}
	x.state = exact.New(exact.Config{
		Name:       c.Name,
		MaxObjects: c.MaxObjects,
		MaxBytes:   cmp.Or(c.MaxBytes, ccf.MaxExactBytes),
		Attr:       x.attr,
		LocalReads: c.LocalReads,
		Check:      func(c cache.Command) error { return region.Check(x.name, c) },
		Notify:     x.watchers.Notify,
		Wrote:      x.writes.Note,
		Weigh:      func(e *cache.Element) int64 { return store.Weight(e.Key, &e.Value) },
		Grown:      s.Process.Limiter.Budget.Add,
		Room:       s.Process.Limiter.RoomForCopy,
		Group:      group,
		Transport:  x,
		Log:        s.Process.Log.With("region", c.Name),
	})
	x.Group = x.state.Group
	if err := x.Group.Open(); err != nil {
		return nil, fmt.Errorf("exact region %s: %w", x.name, err)
	}
	s.List = append(s.List, x)
	slices.SortFunc(s.List, func(a, b *Region) int { return cmp.Compare(a.name, b.name) })
	return x, nil
}

// groupConfig also opens the node's roster, if this is its first exact region.
func (x *Region) groupConfig(founders int) (consensus.Config, error) {
	n := x.process
	c := consensus.Config{
		Addr:       consensus.AddrOf(n.Clock.Node),
		Host:       n.Host,
		Service:    n.Service,
		Founders:   founders,
		Witness:    x.witness,
		Standalone: x.Endpoint.Config.Standalone,
		Wall:       func() int64 { return n.Now() - x.set.CommonAhead() },
		Peers:      x.peers,
		Expect:     rawsock.ExpectAnswer,
	}
	if n.StateDir != "" && x.set.memberList == nil {
		var err error
		x.set.memberList, err = openMemberList(n.FS, n.StateDir, n.Service, n.Log)
		if err != nil && x.automatic { // with Founders the record only serves to warn of a loss
			return c, err
		}
	}
	if x.set.memberList != nil {
		c.Former, c.Existed = x.set.memberList.members[x.name]
		c.Remember = func(names []string) { x.set.memberList.set(x.name, names) }
		c.Ended = x.set.memberList.ids.byRegion[x.name]
		c.Enter = func(id uint64) { x.set.memberList.setID(x.name, id) }
	}
	return c, nil
}

func (x *Region) Name() string                  { return x.name }
func (x *Region) Mode() coherence.Mode          { return coherence.Exact }
func (x *Region) Attributes() *cache.Attributes { return x.attr }
func (x *Region) Exact() *exact.Region          { return x.state }

func (x *Region) Execute(ctx context.Context, c cache.Command, await bool) (cache.Reply, error) {
	if await && !x.process.Closed.Load() {
		if err := x.set.AwaitLoaded(ctx, x); err != nil {
			return cache.Reply{}, err
		}
	}
	if x.process.Closed.Load() {
		return cache.Reply{}, cache.ErrClosed
	}
	if await && store.Stores(c.Op) {
		if err := x.CheckMemory(); err != nil {
			return cache.Reply{}, fmt.Errorf("%s in region %s: %w", c.Op, x.name, err)
		}
	}
	rep, err := x.execute(ctx, &c)
	if err == nil && store.Writes(c.Op) && c.Op != cache.Take { // the caller of a take must get the element
		err = x.checkAcks(c.Acks)
	}
	return rep, err
}

// checkAcks returns an error if a caller asks for more peers than a committed write is known to have
// reached, which are the others of a majority.
func (x *Region) checkAcks(want cache.Acks) error {
	if want <= 0 && want != cache.AllAcks {
		return nil
	}
	voters := 0
	for _, m := range x.Group.Status().Members {
		if m.Role == "leader" || m.Role == "voter" {
			voters++
		}
	}
	if need := max(int(want), 1); need > voters/2 {
		return fmt.Errorf("%w: region %s is exact, and a write waits for a majority of its %d voters; peers required: %d, in that majority: %d",
			cache.ErrNotReplicated, x.name, voters, need, voters/2)
	}
	return nil
}

func (x *Region) execute(ctx context.Context, c *cache.Command) (cache.Reply, error) {
	if c.Op == cache.Get {
		x.sampler.Note(c.Key)
		token, err := cached.TokenOf(ctx, c.Token) // a read with a token ignores LocalReads
		if err != nil {
			return cache.Reply{}, err
		}
		c.Token = token
	}
	return x.state.Do(ctx, c)
}

// Every get is a Find, which also sees the write of a token.

func (x *Region) Asks() bool     { return true }
func (x *Region) Timeless() bool { return true }

func (x *Region) Find(ctx context.Context, key string) (cache.Element, bool, error) {
	rep, err := x.execute(ctx, &cache.Command{Op: cache.Get, Key: key})
	return rep.Element, rep.Found, err
}

func (x *Region) Current(context.Context, string) (e cache.Element, asked, ok bool, err error) {
	return e, false, false, nil
}

func (x *Region) Len() int { return x.state.Local().Len() }

func (x *Region) Scan(_ int64, from uint64, n int) (keys []string, next uint64) {
	return x.state.Local().Scan(from, n)
}

func (x *Region) ScanAll(now int64, from uint64, n int) (keys []string, next uint64) {
	return x.Scan(now, from, n)
}

// Every write goes through the Raft log, and returns when a majority has it. So no two writes are
// concurrent, no key has to be held, and nothing is left to send or to wait for.

func (x *Region) PutText(key, value string) bool          { return false }
func (x *Region) Writable() bool                          { return !x.process.Closed.Load() }
func (x *Region) SetMerger(merge.Merger)                  {}
func (x *Region) CheckWrite(c cache.Command) error        { return x.Validate(c) }
func (x *Region) CheckAtomic() error                      { return nil }
func (x *Region) Strict() bool                            { return false }
func (x *Region) Awaits() bool                            { return false }
func (x *Region) AwaitSince(context.Context, int64) error { return nil }
func (x *Region) Tell()                                   {}

func (x *Region) HoldKey(context.Context, string) (release func(), err error) {
	return func() {}, nil
}

func (x *Region) Validate(c cache.Command) error {
	if err := region.Check(x.name, c); err != nil {
		return err
	}
	if x.process.Closed.Load() {
		return cache.ErrClosed
	}
	return nil
}

func (x *Region) Invalidate(ctx context.Context, removal cache.Command) error {
	_, err := x.Execute(ctx, removal, false)
	return err
}

func (x *Region) Changes(key string) (changed <-chan struct{}, stop func(), err error) {
	changed, stop = x.state.Changes(key)
	return changed, stop, nil
}

// Acked returns at once how many other members hold every answered write, at least.
func (x *Region) Acked(context.Context, int) int {
	voters, copies := 0, 0
	for _, member := range x.Group.Status().Members {
		if member.Role != "leader" && member.Role != "voter" {
			continue
		}
		voters++
		if !member.Witness {
			copies++
		}
	}
	return max(min(voters/2, copies-1), 0)
}

// Loaded asks the group every time, which costs one atomic load: a member can fall behind again.
func (x *Region) Loaded(int64) bool {
	return !x.refusing.Load() && !x.held.Load() && x.Group.Unready() == ""
}

func (x *Region) LoadedNow() bool {
	if x.refusing.Load() && x.refusalReason() == "" {
		x.refusing.Store(false)
	}
	return x.Loaded(0)
}

func (x *Region) refusalReason() string {
	if why := x.ModeRefusal(); why != "" {
		return why
	}
	return x.set.WhySeparated()
}

func (x *Region) LoadSignal() <-chan struct{} { return nil }

func (x *Region) WhyLoading() string {
	why := x.Unready()
	if why == "" && x.refusing.Load() {
		return x.refusalReason()
	}
	return why
}

func (x *Region) Unready() string { return cmp.Or(x.tempReplicaUnready(), x.Group.Unready()) }

func (x *Region) Unwritable() string {
	st := x.Group.Status()
	if st.Joining { // the node is unready, and the group works
		return ""
	}
	return st.Problem
}

func (x *Region) Status() cache.RegionStatus { return x.Counters() }

func (x *Region) Counters() cache.RegionStatus {
	st := cache.RegionStatus{Region: x.name, Auxiliaries: []string{x.Endpoint.Name}}
	x.state.Describe(&st)
	if warning := x.memberListWarning(len(st.Exact.Members)); warning != "" {
		st.Exact.Warnings = append(slices.Clip(st.Exact.Warnings), warning)
	}
	return st
}

// memberListWarning says why the roster may fail to prevent a second group, or returns "".
func (x *Region) memberListWarning(members int) string {
	r := x.set.memberList
	if r == nil || !x.automatic {
		return ""
	}
	if err := r.problem(); err != nil {
		return "a restart behind a partition could found a second group, as the members cannot be recorded: " + err.Error()
	}
	if r.volatile && members > 2 {
		return "hosts that reboot behind a partition could found a second group, as " + r.path +
			" is in memory; choose a state directory on a disk, or set Founders"
	}
	return ""
}

func (x *Region) Memory() (data, tombstones int64) { return x.state.Memory(), 0 }
func (x *Region) Expiring() int                    { return x.state.Expiring() }
func (x *Region) CheckMemory() error               { return x.process.Limiter.Check(true) }

func (x *Region) Outdated() string { return x.state.Outdated() }

func (x *Region) FieldStats() (hashes int, expired uint64) { return x.state.FieldStats() }

func (x *Region) Gone() (expired, evicted uint64) { return x.watchers.Gone() }
func (x *Region) Watch(room int) *store.Watcher   { return x.watchers.Watch(room) }

func (x *Region) SampleReads() (stop func() (keys []string, weight int)) {
	return x.sampler.Start()
}

func (x *Region) SampleWrites() (stop func() (keys []string, weight int)) {
	return x.writes.Start()
}

// The copies are equal by construction, nothing is evicted, and Java nodes do not share the
// region. So there is no digest.

func (x *Region) Checksum() string                    { return "" }
func (x *Region) DescribeReplica(*cache.RegionStatus) {}
func (x *Region) Fronted()                            {}

func (x *Region) Load(context.Context, string, cached.Source) (cache.Element, error) {
	if x.process.Closed.Load() {
		return cache.Element{}, cache.ErrClosed
	}
	return cache.Element{}, x.unsupported("GetOrLoad")
}

func (x *Region) Explain(context.Context, string, *cache.Explanation) error {
	return x.unsupported("explaining a key")
}

func (x *Region) Verify(context.Context, bool) ([]cache.RegionVerdict, error) {
	return nil, x.unsupported("comparing replicas")
}

// unsupported is the error of what compares or fills the copies of single members.
func (x *Region) unsupported(what string) error {
	return fmt.Errorf("%w: %s in region %s, which has Mode=exact", errors.ErrUnsupported, what, x.name)
}

func (x *Region) Housekeep(now time.Time) {
	x.checkMode()
	if tempReplica := x.Change.TempReplica.Load(); tempReplica != nil {
		tempReplica.Region.Merge().Settle()
		tempReplica.ShrinkIfDue(now)
	}
}
