// SPDX-License-Identifier: Apache-2.0

package order

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"lateral/cache"
	"lateral/internal/db/order/view"
)

// A HostState is a host as this member sees it.
type HostState struct {
	view.Host
	Self       bool
	Primary    bool
	Listed     bool          // else it is joining, or is this host after its removal
	Linked     bool          // true of Self
	Silent     bool          // see view.Machine.Misses; the link of a follower takes longer to time out
	Restarted  bool          // the view lists an earlier process of it
	CannotVote bool          // see view.Output
	Refused    string        // why it takes no copy
	Position   view.Position // as it has last announced it
}

// Hosts returns those of the view, and then the newcomers.
func (o *Order) Hosts() (list []HostState) {
	o.mu.Lock()
	defer o.mu.Unlock()
	v := o.View()
	if v == nil {
		return nil
	}
	for _, h := range v.Hosts {
		list = append(list, HostState{Host: h, Listed: true, Primary: h.ID == v.Primary, Silent: o.views.machine.Misses(h.ID)})
	}
	linked := func(who view.Identity, addrs []string, refused string, p view.Position) *HostState {
		i := slices.IndexFunc(list, func(h HostState) bool { return h.ID == who.ID })
		if i < 0 {
			i, list = len(list), append(list, HostState{Host: view.Host{Identity: who, Addrs: addrs}})
		}
		list[i].Linked, list[i].Refused, list[i].Position = true, refused, p
		list[i].Restarted = list[i].Process != who.Process
		if list[i].Restarted && len(addrs) > 0 {
			list[i].Addrs = addrs
		}
		return &list[i]
	}
	for _, id := range slices.Sorted(maps.Keys(o.members)) {
		m := o.members[id]
		if m.link != nil && m.received.ID != 0 && !o.isOutsider(m) {
			linked(m.received.Identity, m.addrs, m.state.Refused, m.received.Position).CannotVote = m.received.CannotVote
		}
	}
	position, _ := o.log.Position()
	self := view.Identity{ID: o.views.self, Process: o.config.Node, Name: o.host.Name, Witness: o.host.Witness, Ephemeral: o.host.Ephemeral}
	own := linked(self, nil, o.state.Refused, position)
	own.Self, own.CannotVote = true, o.views.out.CannotVote
	return list
}

// isOutsider reports whether a member will not become a host of this cluster by itself.
func (o *Order) isOutsider(m *member) bool {
	v, theirs := o.View(), m.received.View
	return v.HasRemoved(m.received.ID) || (v != nil && theirs != nil && !v.IsRelated(theirs))
}

// RecordProblem says why the view is not on disk, or returns "".
func (o *Order) RecordProblem() string { return *cmp.Or(o.views.recorder.problem.Load(), new(string)) }

// Replicas returns the number of current copies beside the primary.
func (o *Order) Replicas() (n int) {
	v := o.View()
	if v == nil {
		return 0
	}
	for i := range v.Hosts {
		n += int(bit(v.Hosts[i].Current))
	}
	return n - 1
}

// Transferred returns a number that changes while a refill gets on.
func (o *Order) Transferred() uint64 { return o.transferred.Load() }

// Unready says why this member has no lease, or returns "". A witness only has to be listed.
func (o *Order) Unready() string {
	if o.Current() {
		return ""
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	v := o.View()
	own := v.Host(o.views.self)
	switch {
	case v == nil:
		return cmp.Or(o.awaited(), "this host has not reached its cluster yet")
	case v.HasRemoved(o.views.self):
		return "this host has been removed from its cluster; lateral join --again brings it back"
	case o.views.out.Apart:
		return apartText
	case o.state.Refused != "":
		return "this host cannot take a copy: " + o.state.Refused
	case o.primaryActs() && o.host.Witness && own.Process == o.config.Node:
		return ""
	case o.primaryActs() && o.following.unfinished:
		return "copying the data from " + o.primary.received.Name
	case o.primaryActs():
		return "catching up with " + o.primary.received.Name
	case !own.Current && !own.Witness:
		return "this host lacks the latest writes, and waits for " + o.nameOf(v.Host(v.Primary))
	}
	var missing []string
	for _, h := range v.Hosts {
		linked := o.find(func(m *member) bool { return m.link != nil && m.received.ID == h.ID }) != nil
		if h.ID != own.ID && !linked {
			missing = append(missing, o.nameOf(h))
		}
	}
	waiting := "waiting for " + strings.Join(missing, ", ")
	switch {
	case len(missing) == 0:
		return "the hosts are choosing the primary"
	case o.views.out.Refused:
		return waiting + ", whose address answers but refuses this host, as with another secret"
	case o.views.out.LacksWrites:
		return waiting + ", which may have the writes that the files of this host lack"
	}
	return waiting + ", which may have gone on without this host"
}

const apartText = "this host has met a larger cluster of the same name that has other data; lateral join --again joins that one"

// nameOf adds the address to the name of a host that has this one's, as a cloned machine does.
func (o *Order) nameOf(h view.Host) string {
	if h.Name != o.host.Name || len(h.Addrs) == 0 {
		return h.Name
	}
	return h.Name + " at " + h.Addrs[0]
}

// update changes the input of the rules.
func (o *Order) update(change func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	change()
	o.wake()
}

// awaitView returns when a condition holds, which is tested under Order.mu after each review.
func (o *Order) awaitView(ctx context.Context, limit time.Duration, holds func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		changed := o.Changed()
		o.mu.Lock()
		done := holds()
		o.mu.Unlock()
		if done {
			return nil
		}
		select {
		case <-changed:
		case <-o.life.Done():
			return cache.ErrClosed
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// Why a request of the operator is refused.
var (
	ErrLastCopy   = errors.New("no other host has the latest writes")
	ErrNoPrimary  = errors.New("this host reaches no primary that has the votes")
	ErrHasPrimary = errors.New("this host has a primary")
	ErrNoCopy     = errors.New("this host has no whole copy in memory; if its refill has broken off, a restart brings back the earlier one")
)

// Remove takes a listed host off the list for good.
func (o *Order) Remove(ctx context.Context, id view.HostID) error {
	v := &o.views
	if o.View().Host(id).Current && o.Replicas() == 0 {
		return ErrLastCopy
	}
	o.update(func() { v.removals = append(slices.Clip(v.removals), id) })
	defer o.update(func() {
		v.removals = slices.DeleteFunc(slices.Clone(v.removals), func(r view.HostID) bool { return r == id })
	})
	err := o.awaitView(ctx, o.config.LinkTimeout, func() bool { return o.View().Host(id).ID == 0 })
	if err != nil && ctx.Err() == nil {
		return ErrNoPrimary
	}
	return err
}

// Takeover makes this host the primary, with the data that it has and without a vote.
func (o *Order) Takeover(ctx context.Context) error {
	_, partial := o.log.Position()
	switch {
	case (o.Current() || o.Relays()) && !isDeadlocked(o.Hosts()):
		return ErrHasPrimary
	case o.host.Witness || (partial && !o.host.Ephemeral):
		return ErrNoCopy
	}
	o.update(func() { o.views.takeover = true })
	defer o.update(func() { o.views.takeover = false })
	return o.awaitView(ctx, o.config.LinkTimeout, func() bool { return !o.views.takeover && o.Current() })
}

// AwaitSuccessor waits while this is the only copy and another is on its way. It gives up after patience
// without progress, and then returns the name of that host.
func (o *Order) AwaitSuccessor(ctx context.Context, patience time.Duration) (lacking string) {
	settled := func() bool {
		m := o.find(func(m *member) bool {
			return m.stays() && !m.received.Witness && m.state.Refused == "" && !o.isOutsider(m)
		})
		if m == nil || !o.leading.Load() || o.Replicas() > 0 {
			return true
		}
		lacking = m.peer.Name()
		return false
	}
	for range maxSuccessorRounds {
		before := o.Transferred()
		err := o.awaitView(ctx, patience, settled)
		if err == nil {
			return ""
		}
		if ctx.Err() != nil || o.Transferred() == before {
			break
		}
	}
	return lacking
}

// maxSuccessorRounds ends the wait for a refill that starts over again and again.
const maxSuccessorRounds = 60

func (m *member) stays() bool { return m.votes() && !m.received.Stopping }

// Stop has the others go on without this member, and waits briefly until they do.
func (o *Order) Stop(ctx context.Context) {
	o.update(func() { o.views.stopping = true })
	o.awaitView(ctx, o.config.Silence*5/4, func() bool {
		v := o.View()
		heir := o.find(func(m *member) bool { return m.stays() && v.IsCurrent(m.process) })
		return heir == nil || v.Host(o.views.self).ID == 0 || o.views.out.Spared
	})
}

// Self returns the id of this host.
func (o *Order) Self() view.HostID {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.views.self
}

// Succeeded returns the members of the mesh without a link whose host is listed and linked with another process.
func (o *Order) Succeeded() (list []cache.NodeID) {
	hosts := slices.DeleteFunc(o.Hosts(), func(h HostState) bool { return !h.Listed || !h.Linked || h.Restarted })
	o.mu.Lock()
	defer o.mu.Unlock()
	for id, m := range o.members {
		succeeds := func(h HostState) bool { return h.ID == m.received.ID && h.Process != m.received.Process }
		if m.link == nil && slices.ContainsFunc(hosts, succeeds) {
			list = append(list, id)
		}
	}
	slices.Sort(list)
	return list
}
