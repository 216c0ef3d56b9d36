// SPDX-License-Identifier: Apache-2.0

package node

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
	"lateral/internal/cluster/mesh"
	"lateral/internal/cluster/rawsock"
	"lateral/internal/regions/exact"
	"lateral/internal/regions/exact/consensus"
	"lateral/internal/regions/merge"
	"lateral/internal/regions/region"
	"lateral/internal/storage/store"
)

// An exactEngine is the engine of a region with Mode=exact. Its elements are in package exact, and
// the mesh only carries the messages of its Raft group (group.go). The change log and syncs
// see the region only while its mode is changed (change.go).
type exactEngine struct {
	// These fields do not change after openExact.
	set       *exactSet
	n         *process
	e         *netEndpoint // carries the group's messages
	name      string
	attr      *cache.Attributes
	automatic bool // Founders is not set
	witness   bool // this member votes, and holds no elements
	persists  bool // Raft's state is on the disk (disk.go)
	state     *exact.Region
	group     *consensus.Group // that of state

	watchers store.Watchers
	sampler  store.Sampler
	writes   store.Sampler
	change   modeChange

	links    atomic.Pointer[[]mesh.ExactLink] // as of the last call of peers; never nil
	leaving  atomic.Bool                      // the node is stopping, and leaves the group
	held     atomic.Bool                      // by an import
	refusing atomic.Bool                      // clients are refused until whyRefusing returns ""
}

func (s *exactSet) openExact(c *ccf.Region, candidates []*netEndpoint) (*exactEngine, error) {
	i := slices.IndexFunc(candidates, func(e *netEndpoint) bool { return slices.Contains(exactNames(e), c.Name) })
	if i < 0 {
		return nil, fmt.Errorf("%w: an exact region must be declared by name and have an endpoint, and %s is not", cache.ErrNoRegion, c.Name)
	}
	if err := region.CheckName(c.Name); err != nil {
		return nil, err
	}
	x := &exactEngine{set: s, n: s.n, e: candidates[i], name: c.Name, attr: &c.Attr, automatic: c.Founders == 0, witness: c.Witness,
		persists: c.Persist}
	x.links.Store(new([]mesh.ExactLink))
	group, err := x.groupConfig(c.Founders)
	if err != nil {
		return nil, err
	}
	if c.Persist {
		group.Disk = &consensus.Disk{FS: s.n.fs, Dir: x.dir(), Places: x.places}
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
		Grown:      s.n.limiter.budget.Add,
		Room:       s.n.limiter.roomForCopy,
		Group:      group,
		Transport:  x,
		Log:        s.n.log.With("region", c.Name),
	})
	x.group = x.state.Group
	if err := x.group.Open(); err != nil {
		return nil, fmt.Errorf("exact region %s: %w", x.name, err)
	}
	s.list = append(s.list, x)
	slices.SortFunc(s.list, func(a, b *exactEngine) int { return cmp.Compare(a.name, b.name) })
	return x, nil
}

// groupConfig also opens the node's roster, if this is its first exact region.
func (x *exactEngine) groupConfig(founders int) (consensus.Config, error) {
	n := x.n
	c := consensus.Config{
		Addr:       consensus.AddrOf(n.clock.Node),
		Host:       n.host,
		Service:    n.service,
		Founders:   founders,
		Witness:    x.witness,
		Standalone: x.e.c.Standalone,
		Wall:       func() int64 { return n.now() - x.set.commonAhead() },
		Peers:      x.peers,
		Expect:     rawsock.ExpectAnswer,
	}
	if n.stateDir != "" && x.set.roster == nil {
		var err error
		x.set.roster, err = openRoster(n.fs, n.stateDir, n.service, n.log)
		if err != nil && x.automatic { // with Founders the record only serves to warn of a loss
			return c, err
		}
	}
	if x.set.roster != nil {
		c.Former, c.Existed = x.set.roster.members[x.name]
		c.Remember = func(names []string) { x.set.roster.set(x.name, names) }
		c.Ended = x.set.roster.ids.byRegion[x.name]
		c.Enter = func(id uint64) { x.set.roster.setID(x.name, id) }
	}
	return c, nil
}

func (x *exactEngine) Name() string                  { return x.name }
func (x *exactEngine) Mode() coherence.Mode          { return coherence.Exact }
func (x *exactEngine) Attributes() *cache.Attributes { return x.attr }
func (x *exactEngine) Exact() *exact.Region          { return x.state }

func (x *exactEngine) do(ctx context.Context, c cache.Command, await bool) (cache.Reply, error) {
	if await && !x.n.closed.Load() {
		if err := x.set.awaitLoaded(ctx, x); err != nil {
			return cache.Reply{}, err
		}
	}
	if x.n.closed.Load() {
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
func (x *exactEngine) checkAcks(want cache.Acks) error {
	if want <= 0 && want != cache.AllAcks {
		return nil
	}
	voters := 0
	for _, m := range x.group.Status().Members {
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

func (x *exactEngine) execute(ctx context.Context, c *cache.Command) (cache.Reply, error) {
	if c.Op == cache.Get {
		x.sampler.Note(c.Key)
		token, err := tokenOf(ctx, c.Token) // a read with a token ignores LocalReads
		if err != nil {
			return cache.Reply{}, err
		}
		c.Token = token
	}
	return x.state.Do(ctx, c)
}

// Every get is a Find, which also sees the write of a token.

func (x *exactEngine) Asks() bool     { return true }
func (x *exactEngine) Timeless() bool { return true }

func (x *exactEngine) Find(ctx context.Context, key string) (cache.Element, bool, error) {
	rep, err := x.execute(ctx, &cache.Command{Op: cache.Get, Key: key})
	return rep.Element, rep.Found, err
}

func (x *exactEngine) Current(context.Context, string) (e cache.Element, asked, ok bool, err error) {
	return e, false, false, nil
}

func (x *exactEngine) Len() int { return x.state.Local().Len() }

func (x *exactEngine) Scan(_ int64, from uint64, n int) (keys []string, next uint64) {
	return x.state.Local().Scan(from, n)
}

func (x *exactEngine) ScanAll(now int64, from uint64, n int) (keys []string, next uint64) {
	return x.Scan(now, from, n)
}

// Every write goes through the Raft log, and returns when a majority has it. So no two writes are
// concurrent, no key has to be held, and nothing is left to send or to wait for.

func (x *exactEngine) PutText(key, value string) bool          { return false }
func (x *exactEngine) Writable() bool                          { return !x.n.closed.Load() }
func (x *exactEngine) SetMerger(merge.Merger)                  {}
func (x *exactEngine) CheckWrite(c cache.Command) error        { return x.check(c) }
func (x *exactEngine) CheckAtomic() error                      { return nil }
func (x *exactEngine) Strict() bool                            { return false }
func (x *exactEngine) Awaits() bool                            { return false }
func (x *exactEngine) AwaitSince(context.Context, int64) error { return nil }
func (x *exactEngine) Tell()                                   {}

func (x *exactEngine) hold(context.Context, string) (release func(), err error) {
	return func() {}, nil
}

func (x *exactEngine) check(c cache.Command) error {
	if err := region.Check(x.name, c); err != nil {
		return err
	}
	if x.n.closed.Load() {
		return cache.ErrClosed
	}
	return nil
}

func (x *exactEngine) invalidate(ctx context.Context, removal cache.Command) error {
	_, err := x.do(ctx, removal, false)
	return err
}

func (x *exactEngine) Changes(key string) (changed <-chan struct{}, stop func(), err error) {
	changed, stop = x.state.Changes(key)
	return changed, stop, nil
}

// Acked returns at once how many other members hold every answered write, at least.
func (x *exactEngine) Acked(context.Context, int) int {
	voters, copies := 0, 0
	for _, member := range x.group.Status().Members {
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
func (x *exactEngine) Loaded(int64) bool {
	return !x.refusing.Load() && !x.held.Load() && x.group.Unready() == ""
}

func (x *exactEngine) LoadedNow() bool {
	if x.refusing.Load() && x.whyRefusing() == "" {
		x.refusing.Store(false)
	}
	return x.Loaded(0)
}

func (x *exactEngine) whyRefusing() string {
	if why := x.modeRefusal(); why != "" {
		return why
	}
	return x.set.whySeparated()
}

func (x *exactEngine) loadSignal() <-chan struct{} { return nil }

func (x *exactEngine) whyLoading() string {
	why := x.unready()
	if why == "" && x.refusing.Load() {
		return x.whyRefusing()
	}
	return why
}

func (x *exactEngine) unready() string { return cmp.Or(x.carrierUnready(), x.group.Unready()) }

func (x *exactEngine) unwritable() string {
	st := x.group.Status()
	if st.Joining { // the node is unready, and the group works
		return ""
	}
	return st.Problem
}

func (x *exactEngine) Status() cache.RegionStatus { return x.Counters() }

func (x *exactEngine) Counters() cache.RegionStatus {
	st := cache.RegionStatus{Region: x.name, Auxiliaries: []string{x.e.name}}
	x.state.Describe(&st)
	if warning := x.rosterWarning(len(st.Exact.Members)); warning != "" {
		st.Exact.Warnings = append(slices.Clip(st.Exact.Warnings), warning)
	}
	return st
}

// rosterWarning says why the roster may fail to prevent a second group, or returns "".
func (x *exactEngine) rosterWarning(members int) string {
	r := x.set.roster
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

func (x *exactEngine) Memory() (data, tombstones int64) { return x.state.Memory(), 0 }
func (x *exactEngine) Expiring() int                    { return x.state.Expiring() }
func (x *exactEngine) CheckMemory() error               { return x.n.limiter.check(true) }

func (x *exactEngine) Outdated() string { return x.state.Outdated() }

func (x *exactEngine) FieldStats() (hashes int, expired uint64) { return x.state.FieldStats() }

func (x *exactEngine) Gone() (expired, evicted uint64) { return x.watchers.Gone() }
func (x *exactEngine) Watch(room int) *store.Watcher   { return x.watchers.Watch(room) }

func (x *exactEngine) SampleReads() (stop func() (keys []string, weight int)) {
	return x.sampler.Start()
}

func (x *exactEngine) SampleWrites() (stop func() (keys []string, weight int)) {
	return x.writes.Start()
}

// The copies are equal by construction, nothing is evicted, and Java nodes do not share the
// region. So there is no digest.

func (x *exactEngine) Checksum() string                    { return "" }
func (x *exactEngine) describeReplica(*cache.RegionStatus) {}
func (x *exactEngine) Fronted()                            {}

func (x *exactEngine) Load(context.Context, string, source) (cache.Element, error) {
	if x.n.closed.Load() {
		return cache.Element{}, cache.ErrClosed
	}
	return cache.Element{}, x.unsupported("GetOrLoad")
}

func (x *exactEngine) explain(context.Context, string, *cache.Explanation) error {
	return x.unsupported("explaining a key")
}

func (x *exactEngine) verify(context.Context, bool) ([]cache.RegionVerdict, error) {
	return nil, x.unsupported("comparing replicas")
}

// unsupported is the error of what compares or fills the copies of single members.
func (x *exactEngine) unsupported(what string) error {
	return fmt.Errorf("%w: %s in region %s, which has Mode=exact", errors.ErrUnsupported, what, x.name)
}

func (x *exactEngine) housekeep(now time.Time) {
	x.checkMode()
	if carrier := x.change.carrier.Load(); carrier != nil {
		carrier.Region.Merge().Settle()
		carrier.shrinkIfDue(now)
	}
}
