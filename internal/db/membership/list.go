// SPDX-License-Identifier: Apache-2.0

// Package membership decides which cluster a host belongs to.
//
// It records the cluster in the data directory (membership.go), decides when a host may found a new
// cluster (founding.go), and looks for missing hosts (seek.go). It also carries out an operator's
// changes to the list of hosts, such as failover, removal and takeover (list.go). The rules by
// which the hosts agree on that list are in package view.
package membership

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/endpoints"
	"lateral/internal/cluster/mesh"
	"lateral/internal/db/replication"
)

// A List is one endpoint's access to the list of hosts in its cluster.
type List struct {
	Owner         Owner
	Net           *endpoints.Endpoint
	Registry      *Registry
	Replicator    *replication.Replicator             // nil on a node without databases
	Persists      bool                                // a database is persisted, and therefore so is the view
	LostView      bool                                // the files belong to a multi-host cluster, but its view cannot be read
	recordedPeers atomic.Pointer[map[string][]string] // copy of membership.Peers; nil until refreshRecord sets it
}

// An Owner knows the mesh members that share cache regions with this node. The list of hosts does
// not cover them.
type Owner interface {
	// ListsAllMembers reports whether every member that this node has to find again is in the list
	// of hosts. That is the case if the endpoint persists no cache region.
	ListsAllMembers() bool
	// StoredNames returns the members that persist shared cache regions. ForgetStored removes one
	// of them.
	StoredNames() []string
	ForgetStored(name string)
	// KeepStored removes all members without a link from the stored members, except the named hosts.
	KeepStored(hosts []string)
	// ForgetHost makes the mesh stop waiting for a host, unless that host may still serve cache
	// regions. ForgetEverywhere does so unconditionally.
	ForgetHost(name string)
	ForgetEverywhere(name string)
	// RememberedMissing returns the name of a peer from before this start that is not linked, or "".
	RememberedMissing() string
	// MemberAddresses returns the addresses that discovery knows, by member.
	MemberAddresses() map[string][]string
	// Knock returns nil if a Lateral node answers at an address.
	Knock(ctx context.Context, addr string) error
}

// All returns the state of all known hosts, or nil on a node without databases.
func (hl *List) All() []replication.HostState {
	if hl.Replicator == nil {
		return nil
	}
	return hl.Replicator.Views.Hosts()
}

// IsRemoved reports whether this host has been removed from the cluster.
func (hl *List) IsRemoved() bool {
	return slices.ContainsFunc(hl.All(), func(h replication.HostState) bool { return h.Self && hl.Replicator.View().HasRemoved(h.ID) })
}

// IsUnadmitted reports whether this host has no view and may not found one, so that it has to wait
// for its cluster.
func (hl *List) IsUnadmitted() bool {
	return !hl.Replicator.HasView() && !hl.mayFound()
}

// departureRetention is how long the mesh is told again and again to forget a host that has left
// the list. Once is not enough, because the host's link may outlast its removal.
const departureRetention = time.Minute

// ForgetDeparted runs until ctx is done, and makes the mesh stop waiting for hosts and processes
// that have left the list of hosts. A final pass at shutdown keeps the files from listing a host
// that has just left.
func (hl *List) ForgetDeparted(ctx context.Context) {
	if hl.Replicator == nil || hl.Net.Config.Standalone {
		return
	}
	lastListed := map[string]time.Time{}
	for ctx.Err() == nil {
		for _, name := range hl.departed(lastListed) {
			hl.Owner.ForgetStored(name)
			hl.forgetUnlisted(name)
		}
		hl.forgetStoredOutsiders()
		// Forget the old processes of restarted hosts. The mesh detects a restart on its own only
		// if the address stays the same, and a container's address changes.
		for _, id := range hl.Replicator.Views.ReplacedMembers() {
			hl.forgetUnlisted(id.String())
		}
		for _, id := range hl.Replicator.Grants.VanishedLights(lightTimeout) {
			hl.forgetUnlisted(id.String())
		}
		sleep.For(ctx, sleep.Aligned(membershipInterval))
	}
	for _, name := range hl.departed(lastListed) {
		hl.Owner.ForgetStored(name)
	}
}

// forgetStoredOutsiders removes the hosts that are not listed from the stored members. A removed host
// is stored again whenever it links, and a host may also have been removed while this node was down.
// After each start, this node would keep tombstones for that host's files.
func (hl *List) forgetStoredOutsiders() {
	if !hl.Owner.ListsAllMembers() || len(hl.Replicator.View().Removed) == 0 {
		return
	}
	var names []string
	for _, h := range hl.All() {
		names = append(names, h.Name)
	}
	hl.Owner.KeepStored(names)
}

// departed returns the hosts that were listed recently but no longer are. lastListed maps each host
// to when it was last seen in the list, and is updated.
func (hl *List) departed(lastListed map[string]time.Time) []string {
	now, hosts := time.Now(), hl.All()
	for _, h := range hosts {
		lastListed[h.Name] = now
	}
	maps.DeleteFunc(lastListed, func(_ string, at time.Time) bool { return now.Sub(at) > departureRetention })
	return slices.DeleteFunc(slices.Sorted(maps.Keys(lastListed)), func(name string) bool {
		return slices.ContainsFunc(hosts, func(h replication.HostState) bool { return h.Name == name })
	})
}

func (hl *List) forgetUnlisted(name string) {
	if hl.Replicator.IsActivePrimary() {
		hl.Owner.ForgetHost(name)
	}
}

// ForgetRemoved is called when a link closes. If the peer is a removed host, the mesh stops waiting
// for it, however long ago it was removed.
func (hl *List) ForgetRemoved(l *mesh.Link) {
	if l.Role() == cache.RemovedPeer {
		hl.Owner.ForgetHost(l.Member().ID().String())
	}
}

func hostsUnchangedError(format string, args ...any) error {
	return fmt.Errorf("%w: %w", cache.ErrHostsUnchanged, fmt.Errorf(format, args...))
}

var errNoReplicator = hostsUnchangedError("this host has no databases or ordered regions, and so no list of hosts")

// MatchesHost reports whether word identifies h. See Identifies.
func (hl *List) MatchesHost(h replication.HostState, word string) bool {
	return Identifies(word, h.Status(), hl.Net.Name)
}

// Identifies reports whether word is the ID of h, its name with or without service and endpoint, or
// one of its addresses.
func Identifies(word string, h cache.HostStatus, endpoint string) bool {
	host, _, _ := strings.Cut(h.Name, "/")
	names := []string{h.ID, host, h.Name, h.Name + "." + endpoint}
	for _, address := range h.Addrs {
		ip, _, _ := net.SplitHostPort(address)
		names = append(names, address, ip)
	}
	return word != "" && slices.Contains(names, word)
}

// findHost returns the listed host that name identifies. It fails if there is none or more than
// one. If withDismissed is true, it also finds a host that a takeover has removed.
func (hl *List) findHost(name string, withDismissed bool) (none replication.HostState, err error) {
	if !hl.Replicator.HasView() {
		return none, errNoList
	}
	if hl.Net.Config.Light {
		return none, errLightDecides
	}
	// Wait until the files have been read, because this host takes no part in view changes before
	// that.
	hl.Net.Process.AwaitFiles()
	found := slices.DeleteFunc(hl.All(), func(h replication.HostState) bool { return !h.Listed || !hl.MatchesHost(h, name) })
	if len(found) == 0 && withDismissed {
		found = slices.DeleteFunc(hl.DismissedHosts(), func(h replication.HostState) bool { return !hl.MatchesHost(h, name) })
	}
	switch {
	case len(found) == 0:
		return none, fmt.Errorf("%w: %.200q", cache.ErrNoHost, name)
	case len(found) > 1:
		return none, hostsUnchangedError("%d hosts are called %s; give the ID that lateral status shows", len(found), name)
	}
	return found[0], nil
}

// Failover makes the primary hand its role over to the named host, or to any suitable host if name
// is empty.
func (hl *List) Failover(ctx context.Context, name string) (none cache.HostStatus, err error) {
	if hl == nil {
		return none, errNoReplicator
	}
	if hl.Net.Config.Light {
		return none, errLightDecides
	}
	// Wait until the files have been read, because this host takes no part in view changes before
	// that.
	hl.Net.Process.AwaitFiles()
	var named replication.HostState
	if name != "" {
		named, err = hl.findHost(name, false)
	}
	if err != nil {
		return none, err
	}
	id, err := hl.Replicator.Failover(ctx, named.ID)
	if err != nil {
		return none, err
	}
	primary := replication.HostState{Host: hl.Replicator.View().Host(id), Primary: true, Listed: true, Linked: true, Self: id == hl.Replicator.Self()}
	hl.Net.Process.Log.Info("failover by operator", "primary", primary.Name)
	return primary.Status(), nil
}

// RemoveHost removes the named host from the list of hosts. If a takeover has already done that, the
// host loses its right to rejoin by itself.
func (hl *List) RemoveHost(ctx context.Context, name string) (cache.HostStatus, error) {
	if hl == nil {
		return cache.HostStatus{}, errNoReplicator
	}
	h, err := hl.findHost(name, true)
	if err != nil {
		return cache.HostStatus{}, err
	}
	if err := hl.RemoveListed(ctx, h); err != nil {
		return cache.HostStatus{}, err
	}
	hl.forgetRemovedHost(h)
	return h.Status(), nil
}

// forgetRemovedHost makes the mesh and all regions stop waiting for a removed host, unless a remaining
// host has the same name.
func (hl *List) forgetRemovedHost(h replication.HostState) {
	hasTwin := slices.ContainsFunc(hl.All(), func(other replication.HostState) bool { return other.Name == h.Name })
	if !hasTwin {
		hl.Owner.ForgetEverywhere(h.Name)
	}
}

var errLightDecides = hostsUnchangedError("a light host cannot change the list of hosts; run this on a host with all keys")

var errNoList = hostsUnchangedError("this host has no list of hosts yet; lateral status says what it waits for")

func (hl *List) RemoveListed(ctx context.Context, h replication.HostState) error {
	err := hl.Replicator.Views.Remove(ctx, h.ID)
	switch {
	case err == nil:
		hl.Net.Process.Log.Warn("host removed by operator", "host", h.Name)
		return nil
	case !hl.Replicator.Reads.HasLease() && !hl.Replicator.Reads.Relays() && !hl.Net.Config.Witness && !h.Self:
		return hostsUnchangedError("%w; use a host that is ready, or if there is none, lateral takeover", err)
	}
	return hostsUnchangedError("%w", err)
}

// Leave removes this host from the list of hosts. If it is the primary, it first waits for a
// replica that is catching up.
func (hl *List) Leave(ctx context.Context) error {
	if hl == nil {
		return errNoReplicator
	}
	// Wait until the files have been read, because this host takes no part in view changes before
	// that.
	hl.Net.Process.AwaitFiles()
	hosts := hl.All()
	self := slices.IndexFunc(hosts, func(h replication.HostState) bool { return h.Self && h.Listed })
	switch {
	case self >= 0:
		hl.Replicator.Views.AwaitSuccessor(ctx, hl.Net.Config.DrainTimeout)
		return hl.RemoveListed(ctx, hosts[self])
	case len(hosts) == 0 && !hl.IsUnadmitted():
		return errNoList
	}
	return nil
}

// Takeover forces this host to become the primary, removes the missing hosts, and returns a description
// of what may be lost. If confirm is false, it only returns the description.
func (hl *List) Takeover(ctx context.Context, confirm bool) (risk string, err error) {
	if hl == nil {
		return "", errNoReplicator
	}
	risk, err = hl.takeoverRisk()
	if err != nil || !confirm {
		return risk, err
	}
	if err := hl.Replicator.Views.Takeover(ctx); err != nil {
		return "", hostsUnchangedError("%w", err)
	}
	hl.Net.Process.Log.Warn("takeover by operator", "risk", risk)
	for _, h := range hl.DismissedHosts() {
		hl.forgetRemovedHost(h)
	}
	return risk, nil
}

const damageRisk = "the writes that only the damaged or missing files had are lost, and deleted keys may come back"

// takeoverRisk describes which writes a takeover by this host may lose. It returns an error if a
// takeover is impossible, unnecessary, or better done on another host.
func (hl *List) takeoverRisk() (string, error) {
	st, hosts := hl.Replicator.Status(), hl.All()
	switch {
	case hl.Net.Config.Witness:
		return "", hostsUnchangedError("a witness has no data; run this on a host with all keys")
	case hl.Net.Config.Light:
		return "", hostsUnchangedError("%w", cache.ErrLight)
	case st.Obstacle == cache.ObstacleDiverged:
		return "", hostsUnchangedError("%s", st.Problem)
	case st.Obstacle == cache.ObstacleRemoved:
		return "", hostsUnchangedError("this host was removed; lateral join --force with a new invitation brings it back, or lateral join --again if the secret was kept")
	case st.Primary != "" && st.Obstacle != cache.ObstacleNoMajority:
		return "", hostsUnchangedError("no takeover is needed, as %s is the primary", textfmt.Host(st.Primary))
	case hl.Replicator.Loading():
		return "", hostsUnchangedError("this host is still reading its files")
	case len(hosts) == 0 && st.Obstacle == cache.ObstacleDamaged:
		return damageRisk, nil
	case len(hosts) == 0:
		return "it has none of the cluster's keys, and serves without them as a second cluster; " +
			"if the first cluster returns, only one of them keeps serving", nil
	}
	// Refuse if another host is known or likely to have later writes, and collect the hosts that
	// cannot be asked.
	self := hosts[slices.IndexFunc(hosts, func(h replication.HostState) bool { return h.Self })]
	var missing, removed []string
	hasDamage := false
	voters, removedVoters := 0, 0
	for _, h := range hosts {
		name := textfmt.Host(h.Name)
		if !h.Self && h.Name == self.Name {
			name = "the former " + name
		}
		if h.Listed && !isPresent(h) {
			removed = append(removed, name)
		}
		if h.Votes {
			voters++
			if !isPresent(h) {
				removedVoters++
			}
		}
		switch {
		case h.Witness:
		case h.Loading && !h.Linked:
			return "", hostsUnchangedError("%s is reading its files, which may have later writes; wait for it, or stop it", textfmt.Host(h.Name))
		case !isPresent(h):
			missing = append(missing, name)
		case h.Damaged:
			hasDamage = true
		case self.Damaged && h.Position.Index > 0:
			return "", hostsUnchangedError("%s has intact files; run this there", textfmt.Host(h.Name))
		case h.Position.Writes > self.Position.Writes:
			return "", hostsUnchangedError("%s has later writes; run this there", textfmt.Host(h.Name))
		}
	}
	removal := removalText(removed)
	// Hosts that cannot reach this host never learn of the takeover, and a quorum of them serves by itself.
	if 2*removedVoters > voters {
		removal += "; keep the removed hosts off until they can reach this host, because they have a quorum and would serve as a second cluster"
	}
	if st.Refused {
		removal += "; a missing host is running and refuses this host, so the cluster may be serving without this host"
	}
	if len(missing) == 0 && hasDamage {
		return damageRisk + removal, nil
	}
	// Even if all hosts with data respond, nothing shows that they have every acknowledged write. Their
	// files or their lists of hosts may be outdated, or the last in-sync host may now run as a witness.
	if len(missing) == 0 {
		return "no connected host offers later writes, so any acknowledged write that this host lacks is lost" + removal, nil
	}
	others := strings.Join(missing, ", ")
	loss := "what " + others + " may have written without this host is lost"
	switch {
	case !self.Current && self.Position.Writes == 0:
		loss = "this host has no data, so all keys of " + others + " are lost"
	case !self.Current:
		loss = "this host is outdated, so all that " + others + " wrote without it is lost"
	}
	if hasDamage {
		loss = damageRisk + "; " + loss
	}
	if self.Position.Time != 0 {
		loss += "; this host's data is from " + time.UnixMilli(cache.Stamp{Time: self.Position.Time}.UnixMilli()).UTC().Format(time.DateTime+" MST")
	}
	return loss + removal, nil
}

func isPresent(h replication.HostState) bool { return h.Linked && !h.Silent }

// removalText returns the end of a takeover's description, which lists the hosts that it removes.
func removalText(names []string) string {
	switch len(names) {
	case 0:
		return ""
	case 1:
		return "; " + names[0] + " is removed from the cluster"
	}
	return "; " + strings.Join(names, ", ") + " are removed from the cluster"
}

// DismissedHosts returns the hosts that a takeover has removed, and that may still return.
func (hl *List) DismissedHosts() (hosts []replication.HostState) {
	if hl.Replicator == nil || !hl.Replicator.HasView() {
		return nil
	}
	for _, h := range hl.Replicator.View().Dismissed {
		hosts = append(hosts, replication.HostState{Host: h})
	}
	return hosts
}

// MissingHosts returns the hosts that are neither connected nor known to be loading their files.
func (hl *List) MissingHosts() []replication.HostState {
	return slices.DeleteFunc(hl.All(), func(h replication.HostState) bool { return h.Linked || h.Loading })
}

// WithHost returns the given list of unresponsive members with h marked as a host of the view. It
// adds an entry for h if there is none.
func (hl *List) WithHost(list []cache.SilentMember, h replication.HostState) []cache.SilentMember {
	name := h.Name + "." + hl.Net.Name
	i := slices.IndexFunc(list, func(s cache.SilentMember) bool { return s.Name == name && !s.Listed })
	if i < 0 {
		return append(list, cache.SilentMember{Endpoint: hl.Net.Name, Name: name, ID: h.Status().ID, Listed: true})
	}
	list[i].Listed = true
	return list
}

// lightTimeout is how long the mesh keeps waiting for a disconnected light host. It is long enough
// for a reconnect. It does not apply to a light host whose regions are all databases, which the
// mesh does not wait for.
const lightTimeout = 3 * time.Second
