// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/db/replication/view"
)

// A HostState describes a host of the cluster as this host sees it.
type HostState struct {
	view.Host
	Self    bool
	Primary bool
	// Listed means that the host is in the view's host list. It is false for a joining host, and
	// for this host after its removal.
	Listed   bool
	Linked   bool // the host has a link to this host, or is this host
	Loading  bool // it is loading its files; another host does not count as Linked until it is done
	Stopping bool // it has announced its shutdown, and may have exited since
	// Silent means that the host has stopped responding (view.Machine.Misses). It may still be
	// Linked, because a link between two replicas takes longer to time out.
	Silent      bool
	Restarted   bool          // the view lists an earlier process of the host
	Damaged     bool          // its files were damaged or missing, and it has no other data yet
	DataLost    bool          // see view.Machine.HasLostData
	CannotVote  bool          // its disk has failed to store its vote
	CannotStore bool          // its disk has failed, or its files lack writes
	Slow        bool          // it reports itself as slow, or the primary excludes it for its delays
	Refused     string        // why it cannot hold the data, or ""
	Position    view.Position // the last position that it announced
}

// Hosts returns the hosts of the current view, followed by the linked hosts that are not listed
// yet. It returns nil if there is no view.
func (v *Views) Hosts() (list []HostState) {
	v.core.mu.Lock()
	defer v.core.mu.Unlock()
	inForce := v.core.View()
	if inForce == nil {
		return nil
	}
	for _, h := range inForce.Hosts {
		state := HostState{Host: h, Listed: true, Primary: h.ID == inForce.Primary}
		if v.core.runsRules() {
			state.Silent, state.Stopping = v.machine.Misses(h.ID), v.machine.HasAnnouncedStop(h.ID)
			state.DataLost = v.machine.HasLostData(h)
		}
		list = append(list, state)
	}
	// linked marks a host as linked, and adds it to the list if the view does not have it.
	linked := func(who view.Identity, addrs []string, refused string, p view.Position) *HostState {
		i := slices.IndexFunc(list, func(h HostState) bool { return h.ID == who.ID })
		if i < 0 {
			i, list = len(list), append(list, HostState{Host: view.Host{Identity: who, Addrs: addrs}})
		}
		list[i].Linked, list[i].Refused, list[i].Position = true, refused, p
		list[i].Slow = v.memberList.isSlow(who.Process)
		list[i].Restarted = list[i].Process != who.Process
		if list[i].Restarted && len(addrs) > 0 {
			list[i].Addrs = addrs
		}
		return &list[i]
	}
	for _, id := range slices.Sorted(maps.Keys(v.memberList.members)) {
		m := v.memberList.members[id]
		switch i := slices.IndexFunc(list, func(h HostState) bool { return h.ID == m.received.ID }); {
		// A light host runs no state machine, so it relies on the host's last heartbeat.
		case v.core.IsLight() && m.link == nil && i >= 0 && !list[i].Linked && list[i].Process == m.received.Process:
			list[i].Stopping = m.received.Stopping
		case m.link == nil, m.received.ID == 0, m.state.Light, v.memberList.isOutsider(m):
		// The host has stopped responding, although its link has not timed out yet.
		case v.core.IsLight() && i >= 0 && !list[i].Current && m.link.Silence() > v.core.config.Silence*3/2:
		case !m.isLoading() || v.core.IsLight():
			// The host is up. A light host assumes that of every linked host, because the
			// heartbeats that it receives carry no time, so all senders would appear to be loading.
			h := linked(m.received.Identity, m.addrs, m.state.Refused, m.received.Position)
			h.CannotVote, h.Stopping, h.Damaged = m.received.CannotVote || m.state.FailsRehearsal, m.received.Stopping, m.received.Damaged
			h.CannotStore = m.state.Disk.Failed || m.received.Behind
			h.Silent = h.Silent || (m.suspect == m.process && !h.Current)
		case i >= 0:
			// The view state machine ignores a loading host, so only the link shows that it is
			// running.
			list[i].Loading = m.link.Silence() < v.core.config.Silence
		}
	}
	if v.core.IsLight() {
		return list
	}
	position, _ := v.core.log.Position()
	own := linked(v.identity(v.core.self), nil, v.core.state.Refused, position)
	own.Self, own.CannotVote, own.Loading, own.Stopping = true, v.out.CannotVote || v.core.state.FailsRehearsal, v.core.Loading(), v.stopping
	own.Damaged, own.CannotStore = v.core.IsDamaged(), v.core.state.Disk.Failed || v.machine.Behind
	return list
}

// addOutsiders adds the sorted names of the linked hosts that take no part in this host's cluster.
func (v *Views) addOutsiders(st *cache.OrderStatus) {
	v.core.mu.Lock()
	defer v.core.mu.Unlock()
	inForce := v.core.View()
	for _, m := range v.memberList.members {
		switch h := &m.received; {
		case m.link == nil, h.Stopping, m.state.Light:
		case h.Diverged:
			st.DivergedHosts = append(st.DivergedHosts, h.Name)
		case areRivals(inForce, h.View):
			st.RivalHosts = append(st.RivalHosts, h.Name)
		case inForce.HasRemoved(h.ID) && !(m.isLoading() && inForce.HasDismissed(h.ID)):
			st.RemovedHosts = append(st.RemovedHosts, h.Name)
		}
	}
	slices.Sort(st.DivergedHosts)
	slices.Sort(st.RivalHosts)
	slices.Sort(st.RemovedHosts)
}

// These errors reject an operator's request.
var (
	ErrLastInSyncHost = errors.New("no other host has the latest writes")
	ErrNoPrimary      = errors.New("this host cannot reach a primary that has a quorum")
	ErrElected        = errors.New("no takeover is needed, as the hosts have just elected a primary")
	ErrHasPrimary     = errors.New("this host has a primary")
	ErrNoCopy         = errors.New("this host has no complete data in memory; if a full sync was interrupted, a restart brings back the previous data")
)

// Remove permanently removes a host from the view's host list. If a takeover has already removed the
// host, Remove keeps it from rejoining by itself.
func (v *Views) Remove(ctx context.Context, id view.HostID) error {
	if v.core.View().Host(id).Current && !v.core.View().HasSuccessor(id) {
		return ErrLastInSyncHost
	}
	v.core.update(func() { v.removals = append(slices.Clip(v.removals), id) })
	defer v.core.update(func() {
		v.removals = slices.DeleteFunc(slices.Clone(v.removals), func(r view.HostID) bool { return r == id })
	})
	err := v.core.awaitView(ctx, v.core.config.LinkTimeout, func() bool { return v.core.View().Host(id).ID == 0 && !v.core.View().HasDismissed(id) })
	if err != nil && ctx.Err() == nil {
		return ErrNoPrimary
	}
	return err
}

// Takeover makes this host the primary without a vote, with whatever data it has, and removes the
// missing hosts. It returns ErrElected if the hosts have chosen a primary by themselves in the meantime.
func (v *Views) Takeover(ctx context.Context) error {
	_, partial := v.core.log.Position()
	switch {
	case (v.reads.HasLease() || v.reads.Relays()) && !v.output().ReadsInterim && !isDeadlocked(v.Hosts()):
		return ErrHasPrimary
	case v.core.host.Witness || v.core.IsLight() || (partial && !v.core.host.Ephemeral):
		return ErrNoCopy
	}
	var earlierTakeovers int
	v.core.update(func() { v.takeover, v.takeoverEpoch, earlierTakeovers = true, v.core.View().Epoch(), v.takeovers })
	defer v.core.update(func() { v.takeover = false })
	hasLapsed := false
	err := v.core.awaitView(ctx, v.fixedConfig().TakeoverPatience()+v.core.config.LinkTimeout, func() bool {
		hasLapsed = !v.takeover && v.takeovers == earlierTakeovers
		return hasLapsed || (!v.takeover && v.reads.HasLease())
	})
	if hasLapsed {
		return ErrElected
	}
	return err
}

// AwaitSuccessor waits while this host is the primary, no in-sync replica could replace it, and
// another host is catching up. It returns "" when there is no more reason to wait. If it gives up,
// normally after maxWait without progress, it returns the name of the host that is still behind.
func (v *Views) AwaitSuccessor(ctx context.Context, maxWait time.Duration) (lacking string) {
	settled := func() bool {
		m := v.memberList.find(func(m *member) bool {
			mayLead := !m.received.Witness && !m.received.CannotVote && v.core.View().MayLead(m.received.Identity)
			return m.isStayingHost() && mayLead && m.state.Refused == "" && !v.memberList.isOutsider(m)
		})
		if m == nil || !v.core.leading.Load() || v.core.View().HasSuccessor(v.core.self) {
			return true
		}
		lacking = m.peer.Name()
		return false
	}
	// Keep waiting for as long as a full sync makes progress.
	for range maxSuccessorRounds {
		before := v.core.Transferred()
		err := v.core.awaitView(ctx, maxWait, settled)
		if err == nil {
			return ""
		}
		if ctx.Err() != nil || v.core.Transferred() == before {
			break
		}
	}
	return lacking
}

// maxSuccessorRounds limits the wait for a full sync that keeps starting over.
const maxSuccessorRounds = 60

// isStayingHost reports whether a member takes part in replication, is not light, and is not
// stopping.
func (m *member) isStayingHost() bool {
	return m.participates() && !m.received.Stopping && !m.state.Light
}

// Stop announces that this host is stopping, and waits briefly until the other hosts can continue
// without it.
func (v *Views) Stop(ctx context.Context) {
	v.core.update(func() { v.stopping = true })
	v.core.awaitView(ctx, v.core.config.Silence*5/4, func() bool {
		inForce := v.core.View()
		heir := v.memberList.find(func(m *member) bool {
			return m.isStayingHost() && inForce.IsInSync(m.process) && inForce.MayLead(m.received.Identity)
		})
		return heir == nil || inForce.Host(v.core.self).ID == 0 || v.out.Spared
	})
}

// ReplacedMembers returns the disconnected members that have been replaced: their host is listed, and is
// linked through a newer process.
func (v *Views) ReplacedMembers() (list []cache.NodeID) {
	hosts := slices.DeleteFunc(v.Hosts(), func(h HostState) bool { return !h.Listed || !h.Linked || h.Restarted })
	v.core.mu.Lock()
	defer v.core.mu.Unlock()
	for id, m := range v.memberList.members {
		succeeds := func(h HostState) bool { return h.ID == m.received.ID && h.Process != m.received.Process }
		if m.link == nil && slices.ContainsFunc(hosts, succeeds) {
			list = append(list, id)
		}
	}
	slices.Sort(list)
	return list
}

// Status returns the host as operators see it.
func (h *HostState) Status() cache.HostStatus {
	st := cache.HostStatus{ID: fmt.Sprintf("%014x", uint64(h.ID)), Name: h.Name, Addrs: slices.Clone(h.Addrs), State: cache.HostBehind,
		Self: h.Self, Primary: h.Primary, Witness: h.Witness, Ephemeral: h.Ephemeral, Votes: h.Votes, CannotVote: h.CannotVote, Slow: h.Slow && !h.Silent,
		CannotStore: h.CannotStore, Loading: h.Loading, Stopping: h.Stopping, DataLost: h.DataLost && !h.Linked}
	switch {
	case h.Loading && !h.Linked:
	case !h.Linked, h.Silent:
		st.State = cache.HostMissing
	case h.Refused != "" && !h.Listed: // the host cannot hold the data, and the cluster does not count on it
		st.State = cache.HostRefused
	case h.Restarted:
	case h.Current, h.Witness && h.Listed:
		st.State = cache.HostCurrent
	}
	return st
}

// Status returns the replication status as this host sees it.
func (o *Replicator) Status() cache.OrderStatus {
	st := o.primaryStatus()
	st.Light, st.GrantedKeys = o.Light.lightStatus(), o.Grants.directory.Entries()
	hosts, damage := o.Views.Hosts(), o.Views.damageProblem()
	if hosts == nil && damage != "" {
		st.Obstacle, st.Problem = cache.ObstacleDamaged, damage
	}
	if hosts == nil {
		return st
	}
	v := o.View()
	st.View, st.MinReplicas = v.Number, o.MinReplicas()
	st.Unsaved = *cmp.Or(o.Views.recorder.problem.Load(), new(string))
	if o.Reads.HasLease() && o.LacksReplicas() {
		st.UnmetMinReplicas = st.MinReplicas
	}
	st.DownAfter, st.FalseSuspicions = o.Views.suspicionStatus()
	st.LightHosts = o.Grants.lightHosts()
	o.Views.addOutsiders(&st)
	var self HostState
	if i := slices.IndexFunc(hosts, func(h HostState) bool { return h.Self }); i >= 0 {
		self = hosts[i]
	}
	out, dataLoss := o.Views.output(), o.Views.dataLossProblem()
	votersMissing := slices.ContainsFunc(hosts, func(h HostState) bool { return h.Votes && !h.Linked })
	// Report the most specific reason why this host cannot serve. The empty cases have nothing to
	// report.
	switch {
	case out.Diverged:
		st.Obstacle, st.Problem = cache.ObstacleDiverged, divergedText
		return st
	case v.HasRemoved(self.ID):
		st.Obstacle, st.Problem = cache.ObstacleRemoved, o.Unready()
		return st
	case !o.runsRules():
	case out.Apart:
		st.Obstacle = cache.ObstacleUnrelated
	case self.Refused != "":
		st.Obstacle, st.Problem = cache.ObstacleRefused, self.Refused
	case isDeadlocked(hosts):
		st.Obstacle = cache.ObstacleNoMajority
	case o.Reads.HasLease() && !out.ReadsInterim, st.Primary != "" && !st.IsPrimary:
	case damage != "":
		st.Obstacle, st.Problem = cache.ObstacleDamaged, damage
	case dataLoss != "":
		st.Obstacle, st.Problem = cache.ObstacleDataLost, dataLoss
	case out.LacksWrites && slices.ContainsFunc(hosts, func(h HostState) bool { return !h.Linked }):
		st.Obstacle = cache.ObstacleLacksWrites
	case !votersMissing:
	case self.Current, self.Witness:
		st.Obstacle = cache.ObstacleNoMajority
	default:
		st.Obstacle = cache.ObstacleOutdated
	}
	st.Refused = st.Obstacle != "" && out.Refused
	for _, h := range hosts {
		st.Hosts = append(st.Hosts, h.Status())
	}
	slices.SortStableFunc(st.Hosts, func(a, b cache.HostStatus) int { return cmp.Compare(a.Name, b.Name) })
	return st
}

func (v *Views) output() view.Output {
	v.core.mu.Lock()
	defer v.core.mu.Unlock()
	return v.out
}

// isDeadlocked reports whether writes wait for a missing in-sync replica that cannot be dropped,
// because too few voters are able to store a vote. The primary may still hold its lease meanwhile,
// since renewing a lease needs no disk.
func isDeadlocked(hosts []HostState) bool {
	voters, able := 0, 0
	for _, h := range hosts {
		voters += int(bit(h.Votes))
		able += int(bit(h.Votes && h.Linked && !h.CannotVote))
	}
	awaited := slices.ContainsFunc(hosts, func(h HostState) bool { return h.Current && !h.Linked })
	return awaited && able <= voters/2 && slices.ContainsFunc(hosts, func(h HostState) bool { return h.CannotVote })
}

func (o *Replicator) primaryStatus() cache.OrderStatus {
	o.mu.Lock()
	defer o.mu.Unlock()
	st := cache.OrderStatus{Primary: o.MemberList.primaryName(), IsPrimary: o.state.Acting, Relays: o.Reads.Relays() && !o.IsLight()}
	st.Unstorable, st.SlowSync = o.state.Unstorable, o.Syncs.slowSyncTime()
	if st.Primary == "" && o.Views.loaded.Load() && !o.Loading() && !o.MemberList.noPrimarySince.IsZero() && time.Since(o.MemberList.noPrimarySince) > o.config.Silence {
		st.Problem = "no host has been the primary for " + time.Since(o.MemberList.noPrimarySince).Round(time.Second).String() + ", so writes wait"
	}
	st.Problem = cmp.Or(o.Views.bootstrapBlocker(), st.Problem)
	if name := o.Scripts.busyMember(); name != "" {
		st.Problem = "a script on " + name + " has exceeded busy-reply-threshold, so commands are refused; SCRIPT KILL stops it"
	}
	return st
}

// Unready returns a message that explains why this host has no lease, or "" if it is ready. A
// witness is ready once the view lists it, and a light host once it can reach the primary.
func (o *Replicator) Unready() string {
	if o.Views.expectsLease() || (o.IsLight() && o.Reads.Relays()) {
		return ""
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.unreadyLocked()
}

func (o *Replicator) unreadyLocked() string {
	v := o.View()
	own, refusal := v.Host(o.self), ""
	if o.config.Refusal != nil && o.MemberList.primaryName() == "" {
		refusal = o.config.Refusal()
	}
	switch {
	case o.Views.machine.Diverged:
		return divergedText
	case refusal != "" && !v.HasRemoved(o.self):
		return refusal
	case o.Views.damageText() != "" && !v.HasRemoved(o.self):
		return o.Views.damageText()
	case v == nil:
		return cmp.Or(o.Views.bootstrapBlocker(), "this host has not reached its cluster yet")
	case o.IsLight():
		return "this light host cannot reach a primary"
	case v.HasRemoved(o.self):
		return "this host has been removed from its cluster; lateral join --force with a new invitation brings it back, or lateral join --again if the secret was kept"
	case o.Loading():
		return "loading the data from its disk"
	case o.Views.out.Apart:
		return apartText
	case o.state.Refused != "":
		return "this host cannot hold the data: " + o.state.Refused
	case o.MemberList.primaryActs() && o.host.Witness && own.Process == o.config.Node:
		return ""
	case o.MemberList.primaryActs() && !o.MemberList.primary.state.Tier.admits(o.state.Tier):
		return "this host has a different tier than " + textfmt.Host(o.MemberList.primary.received.Name) +
			"; remove the tier from its cache.ccf, or give the cluster one with lateral tier on"
	case o.MemberList.primaryActs() && o.followed.fullSyncPending && o.followed.complete:
		return "writing its data to disk, after catching up with " + textfmt.Host(o.MemberList.primary.received.Name)
	case o.MemberList.primaryActs() && o.followed.fullSyncPending:
		return "syncing all data from " + textfmt.Host(o.MemberList.primary.received.Name)
	case o.MemberList.primaryActs() && o.MemberList.isSlow(o.config.Node):
		return "this host is slow, and relays its commands to " + textfmt.Host(o.MemberList.primary.received.Name)
	case o.MemberList.primaryActs():
		return "catching up with " + textfmt.Host(o.MemberList.primary.received.Name)
	case o.Views.dataLossText() != "":
		return o.Views.dataLossText()
	}
	// No primary is active. Name the hosts that the election is waiting for.
	var missing []string
	for _, h := range v.Hosts {
		m := o.MemberList.find(func(m *member) bool { return m.link != nil && m.received.ID == h.ID })
		if m != nil && m.isLoading() {
			return "waiting for " + o.Views.nameOf(h) + ", which is loading the data from its disk"
		}
		if h.ID != own.ID && m == nil {
			missing = append(missing, o.Views.nameOf(h))
		}
	}
	waiting, remedy := "waiting for "+strings.Join(missing, ", "), "; if it is permanently down, run lateral takeover on this host"
	switch {
	case len(missing) == 0, o.host.Witness, o.Views.out.Refused:
		remedy = ""
	case len(missing) > 1:
		remedy = "; if they are permanently down, run lateral takeover on this host"
	}
	switch {
	case !own.Current && !own.Witness:
		return "this host lacks the latest writes, and waits for " + o.Views.nameOf(v.Host(v.Primary)) + remedy
	case len(missing) == 0:
		return "the hosts are electing a primary"
	case o.Views.arbiterWaitText() != "":
		return waiting + o.Views.arbiterWaitText() + remedy
	case o.Views.out.Refused:
		return waiting + ", whose address responds but refuses this host, possibly because its secret differs"
	case o.Views.out.LacksWrites:
		return waiting + ", which may have writes that are missing from this host's files" + remedy
	}
	return waiting + ", which may have continued without this host" + remedy
}

// longWait is how long a host goes without a primary before it logs why. A failover is much shorter.
const longWait = 5 * time.Second

// logLongWait logs once per outage what this host is waiting for, and how the operator can end the wait.
func (o *Replicator) logLongWait() {
	since := o.MemberList.noPrimarySince
	if since.IsZero() || since.Equal(o.Views.loggedOutage) || time.Since(since) < longWait || o.isRemoved() || o.Views.out.Apart {
		return
	}
	o.Views.loggedOutage = since
	o.config.Logger.Warn("the databases have no primary", "because", o.unreadyLocked())
}

const divergedText = "this host has writes that its cluster lacks, and keeps them; lateral join --again moves its data to a backup directory and joins the cluster"

const apartText = "this host has found a larger cluster with the same name but different data; lateral join --again joins that cluster"

// nameOf returns a host's name for a message. It adds the address if the name equals this host's
// own, as on a cloned machine.
func (v *Views) nameOf(h view.Host) string {
	if h.Name != v.core.host.Name || len(h.Addrs) == 0 {
		return textfmt.Host(h.Name)
	}
	return textfmt.Host(h.Name) + " at " + h.Addrs[0]
}
