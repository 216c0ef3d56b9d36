// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"lateral/cache"
	"lateral/ccf"
	"lateral/internal/busypoll"
	"lateral/internal/coherence"
	"lateral/internal/consensus"
	"lateral/internal/exact"
	"lateral/internal/mesh"
	"lateral/internal/region"
)

// The elements of an exact region are in package exact. Its region.Region stays empty and has no
// endpoints: it checks commands and serves watchers, and every read of it is a miss that Find
// answers. So hits in other regions pay nothing, and the mesh's log and syncs never see it.
type exactRegion struct {
	*exact.Region
	name      string
	automatic bool // Founders is not set
	e         *endpoint
	leaving   atomic.Bool
	change    modeChange
	links     atomic.Pointer[[]mesh.ExactLink]
}

func (n *Node) makeExact(c *ccf.Region) (b *Region, err error) {
	x := &exactRegion{name: c.Name, automatic: c.Founders == 0}
	for _, e := range n.endpoints {
		if slices.Contains(e.exactNames(), c.Name) {
			x.e = e
		}
	}
	if x.e == nil {
		return nil, fmt.Errorf("%w: an exact region must be declared by name and have an endpoint, and %s is not", cache.ErrNoRegion, c.Name)
	}
	x.links.Store(new([]mesh.ExactLink))
	b = &Region{n: n, attr: &c.Attr, acks: cache.NoAcks, shrink: defaultShrink, flights: flights{failed: n.loaderFailed}, exact: x}
	if b.Region, err = region.New(region.Settings{Name: c.Name, Attr: c.Attr}, &n.clock, nil); err != nil {
		return nil, err
	}
	group := consensus.Config{Addr: consensus.AddrOf(n.clock.Node), Host: n.host, Service: n.service, Founders: c.Founders, Witness: c.Witness,
		Wall: func() int64 { return n.now() - n.Ahead() }, Peers: x.peers, Expect: busypoll.Expect}
	if n.stateDir != "" && n.roster == nil {
		n.roster, err = openRoster(n.stateDir, n.service, n.log)
		if err != nil && x.automatic { // with Founders the record only serves to warn of a loss
			return nil, err
		}
	}
	if n.roster != nil {
		group.Former, group.Existed = n.roster.members[c.Name]
		group.Remember = func(names []string) { n.roster.set(c.Name, names) }
	}
	x.Region = exact.New(exact.Config{Name: c.Name, MaxObjects: c.MaxObjects, MaxBytes: cmp.Or(c.MaxBytes, ccf.MaxExactBytes), Attr: b.attr, LocalReads: c.LocalReads,
		Check: b.Check, Notify: b.Notify, Transport: x, Log: n.log.With("region", c.Name), Group: group})
	return b, nil
}

func (e *endpoint) exactNames() (names []string) {
	for _, r := range e.n.ccf.Regions {
		if coherence.Mode(r.Mode).Consensus() && slices.Contains(r.Auxiliaries, e.name) {
			names = append(names, r.Name)
		}
	}
	return names
}

func (e *endpoint) receiveExact(name string, from cache.NodeID, message []byte) error {
	return (*e.n.regions.byName.Load())[name].exact.Group.Receive(consensus.AddrOf(from), message)
}

func (x *exactRegion) peers() (linked []consensus.Addr, unlinked string) {
	links := x.e.mesh.ExactLinks(x.name)
	x.links.Store(&links)
	for _, l := range links {
		linked = append(linked, consensus.AddrOf(l.Node))
	}
	if x.leaving.Load() {
		return linked, x.e.mesh.Unlinked(false)
	}
	if x.Group.Status().Group != "" { // only founders and leavers need to know
		return linked, ""
	}
	if x.automatic {
		unlinked = x.e.disc.Unanswered()
	}
	return linked, cmp.Or(unlinked, x.e.mesh.Unlinked(x.automatic))
}

func (x *exactRegion) link(to consensus.Addr) (mesh.ExactLink, bool) {
	for _, l := range *x.links.Load() {
		if consensus.AddrOf(l.Node) == to {
			return l, true
		}
	}
	return mesh.ExactLink{}, false
}

// Send and Stream are those of consensus.Transport.
func (x *exactRegion) Send(to consensus.Addr, message []byte) bool {
	l, ok := x.link(to)
	return !ok || l.Send(message)
}

func (x *exactRegion) Stream(ctx context.Context, to consensus.Addr, message []byte) bool {
	l, ok := x.link(to)
	return ok && l.Stream(ctx, message)
}

func (n *Node) exactRegions() (all []*exactRegion) {
	for _, b := range n.regions.all() {
		if b.exact != nil {
			all = append(all, b.exact)
		}
	}
	return all
}

// eachExact calls f for all exact regions at once, and waits.
func (n *Node) eachExact(ctx context.Context, f func(*consensus.Group, context.Context)) {
	var all sync.WaitGroup
	for _, x := range n.exactRegions() {
		all.Go(func() { f(x.Group, ctx) })
	}
	all.Wait()
}

// leaveExact hands all exact regions over. It waits for as long as their successors make
// progress; an error wraps cache.ErrNotReplicated.
func (n *Node) leaveExact() error {
	exported := n.exportExact()
	regions := n.exactRegions()
	errs := make([]error, len(regions))
	var all sync.WaitGroup
	for i, x := range regions {
		all.Go(func() { errs[i] = x.leave(n.log.With("region", x.name)) })
	}
	all.Wait()
	return errors.Join(exported, errors.Join(errs...))
}

func (x *exactRegion) leave(log *slog.Logger) error {
	x.leaving.Store(true)
	last, err := x.Group.Leave()
	keys := x.Local().Len()
	if err != nil {
		log.Error("exact region was not handed over", "keys", keys, "error", err)
		return fmt.Errorf("exact region %s: %w", x.name, err)
	}
	if !last || keys == 0 || x.change.carrier.Load() != nil { // a carrier is handed over next
		return nil
	}
	missing := slices.ContainsFunc(x.Group.Status().Members, func(m cache.ExactMember) bool { return !m.Reachable && !m.Witness })
	if missing {
		log.Warn("exact region ends with this node, unless an unreachable one still runs: its keys, locks and queues are lost", "keys", keys)
	} else {
		log.Warn("exact region ends with this node, as no other is there to take it over: its keys, locks and queues are lost", "keys", keys)
	}
	return nil
}

// exactProgress is the part of Progress that exact regions have.
func (n *Node) exactProgress() (sum uint64) {
	for _, x := range n.exactRegions() {
		sum += x.Group.Progress()
	}
	return sum
}

// forgetExact tells the groups of exact regions about members that have ended for good: the one
// that an operator has named, and those that the meshes have found by that name. It returns gone,
// or if that is empty the members that only a group still counted.
func (n *Node) forgetExact(member string, gone []cache.SilentMember) []cache.SilentMember {
	names := []string{member}
	for _, s := range gone {
		names = append(names, s.Name)
	}
	var counted []cache.SilentMember
	for _, x := range n.exactRegions() {
		for _, name := range names {
			name = strings.TrimSuffix(name, "."+x.e.name)
			ids, _ := x.Group.Forget(n.life, name) // fails only if the member has stopped
			for _, id := range ids {
				counted = append(counted, cache.SilentMember{Endpoint: x.e.name, Name: name + "." + x.e.name, ID: cache.NodeID(id).String()})
			}
		}
	}
	if len(gone) > 0 {
		return gone
	}
	return slices.Compact(counted)
}

// Exact returns the replicated state of a region with Mode=exact, else nil.
func (b *Region) Exact() *exact.Region {
	if b.exact == nil {
		return nil
	}
	return b.exact.Region
}

// Recover lets an exact region go on without a majority. See package lateral.
func (n *Node) Recover(ctx context.Context, name string, confirm bool) (risk string, err error) {
	b := (*n.regions.byName.Load())[name]
	if b == nil || b.exact == nil {
		return "", fmt.Errorf("%w: %.100q with Mode=exact", cache.ErrNoRegion, name)
	}
	return b.exact.Group.Recover(ctx, confirm)
}

// Asks reports whether a miss in memory may be found elsewhere.
func (b *Region) Asks() bool { return b.exact != nil || b.Region.Asks() }

// Len counts the elements in this node's memory.
func (b *Region) Len() int {
	if b.exact != nil {
		return b.exact.Local().Len()
	}
	return b.Region.Len()
}

// Scan returns about n keys in this node's memory from a cursor on, and the next cursor.
func (b *Region) Scan(now int64, from uint64, n int) (keys []string, next uint64) {
	if b.exact != nil {
		return b.exact.Local().Scan(from, n)
	}
	return b.Region.Scan(now, from, n)
}

func (x *exactRegion) do(ctx context.Context, c cache.Command) (rep cache.Reply, err error) {
	if c.Op == cache.Get {
		if c.Token, err = tokenOf(ctx, c.Token); err != nil {
			return rep, err
		}
	}
	return x.Do(ctx, &c)
}

// unsupported is the error of what compares or fills the copies of single members.
func (x *exactRegion) unsupported(what string) error {
	return fmt.Errorf("%w: %s in region %s, which has Mode=exact", errors.ErrUnsupported, what, x.name)
}

// unready says why the member lags, or does not vote although it should. It costs one atomic load
// and can turn from "" to a reason at any time, so its result must not be cached.
func (x *exactRegion) unready() string { return x.Group.Unready() }

// acked returns how many other members hold every answered write, at least.
func (x *exactRegion) acked() int {
	voters, copies := 0, 0
	for _, m := range x.Group.Status().Members {
		if m.Role == "leader" || m.Role == "voter" {
			if voters++; !m.Witness {
				copies++
			}
		}
	}
	return max(min(voters/2, copies-1), 0)
}

func (x *exactRegion) describe(st *cache.RegionStatus) {
	x.Describe(st)
	st.Auxiliaries = []string{x.e.name}
	if r := x.e.n.roster; r != nil && x.automatic {
		if err := r.problem(); err != nil {
			st.Exact.Warnings = append(slices.Clip(st.Exact.Warnings), "a restart behind a partition could found a second group, as the members cannot be recorded: "+err.Error())
		} else if r.volatile && len(st.Exact.Members) > 2 {
			st.Exact.Warnings = append(slices.Clip(st.Exact.Warnings), "hosts that reboot behind a partition could found a second group, as "+r.path+" is in memory; choose a state directory on a disk, or set Founders")
		}
	}
}
