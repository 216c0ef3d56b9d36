// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/base/role"
	"lateral/internal/base/sleep"
	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/mesh"
	"lateral/internal/db/order"
)

// A hostList is what one endpoint knows of the hosts of its cluster.
type hostList struct {
	owner         hostsOwner
	net           *netEndpoint
	registry      *registry
	order         *order.Order                        // nil without ordered regions
	persists      bool                                // an ordered region is kept in files, and so is the view
	lostView      bool                                // the files are those of one of several hosts, but their list cannot be read
	recordedPeers atomic.Pointer[map[string][]string] // membership.Peers; nil before it is renewed
}

// A hostsOwner knows the members that share cache regions. The list of hosts does not cover those.
type hostsOwner interface {
	// listsAllMembers reports whether the endpoint keeps no such region in files.
	listsAllMembers() bool
	// storedNames returns the members that keep files of those regions, and forgetStored drops one.
	storedNames() []string
	forgetStored(name string)
	// forgetHost ends the mesh's wait for a host, unless that may still serve such regions. forgetEverywhere ends it in any case.
	forgetHost(name string)
	forgetEverywhere(name string)
	// memberAddresses returns the addresses that discovery knows, by member.
	memberAddresses() map[string][]string
	// knock returns nil if a Lateral node answers at an address.
	knock(ctx context.Context, addr string) error
}

func (hl *hostList) hosts() []order.HostState {
	if hl.order == nil {
		return nil
	}
	return hl.order.Views.Hosts()
}

func (hl *hostList) isRemoved() bool {
	return slices.ContainsFunc(hl.hosts(), func(h order.HostState) bool { return h.Self && hl.order.View().HasRemoved(h.ID) })
}

func (hl *hostList) isUnadmitted() bool {
	return !hl.order.HasViews() && !hl.mayFound()
}

// departureMemory is how long the link of a host may last after it has left the list.
const departureMemory = time.Minute

// forgetDeparted ends the mesh's wait for hosts and processes that have left the list, until ctx ends. Its last pass
// keeps the files from naming a host that has just left.
func (hl *hostList) forgetDeparted(ctx context.Context) {
	if hl.order == nil || hl.net.c.Standalone {
		return
	}
	lastListed := map[string]time.Time{}
	for ctx.Err() == nil {
		for _, name := range hl.departed(lastListed) {
			hl.owner.forgetStored(name)
			hl.forgetUnlisted(name)
		}
		// The mesh notices a restart by itself only at the same address, which a container does not keep.
		for _, id := range hl.order.Views.Succeeded() {
			hl.forgetUnlisted(id.String())
		}
		for _, id := range hl.order.Grants.VanishedLights(lightPatience) {
			hl.forgetUnlisted(id.String())
		}
		sleep.For(ctx, membershipInterval)
	}
	for _, name := range hl.departed(lastListed) {
		hl.owner.forgetStored(name)
	}
}

// departed returns the hosts that have lately been listed and are not now. It updates when each was.
func (hl *hostList) departed(lastListed map[string]time.Time) []string {
	now, hosts := time.Now(), hl.hosts()
	for _, h := range hosts {
		lastListed[h.Name] = now
	}
	maps.DeleteFunc(lastListed, func(_ string, at time.Time) bool { return now.Sub(at) > departureMemory })
	return slices.DeleteFunc(slices.Sorted(maps.Keys(lastListed)), func(name string) bool {
		return slices.ContainsFunc(hosts, func(h order.HostState) bool { return h.Name == name })
	})
}

func (hl *hostList) forgetUnlisted(name string) {
	if hl.order.Acts() {
		hl.owner.forgetHost(name)
	}
}

// forgetRemoved follows the end of a link. No host misses a removed one, however long ago that was removed.
func (hl *hostList) forgetRemoved(l *mesh.Link) {
	if l.Role() == role.Removed {
		hl.owner.forgetHost(l.Member().ID().String())
	}
}

func unchanged(format string, args ...any) error {
	return fmt.Errorf("%w: %w", cache.ErrHostsUnchanged, fmt.Errorf(format, args...))
}

var errNoOrder = unchanged("this host has no databases or ordered regions, and so no list of hosts")

// isCalled reports whether a word is the id of a host, its name with or without service and endpoint, or an address.
func (hl *hostList) isCalled(h order.HostState, word string) bool {
	host, _, _ := strings.Cut(h.Name, "/")
	names := []string{h.Status().ID, host, h.Name, h.Name + "." + hl.net.name}
	for _, address := range h.Addrs {
		ip, _, _ := net.SplitHostPort(address)
		names = append(names, address, ip)
	}
	return word != "" && slices.Contains(names, word)
}

// findHost returns the one listed host that a word stands for.
func (hl *hostList) findHost(name string) (none order.HostState, err error) {
	if !hl.order.HasViews() {
		return none, errNoList
	}
	if hl.net.c.Light {
		return none, errLightDecides
	}
	hl.net.n.awaitFiles() // a request about a host is a part of the rules
	found := slices.DeleteFunc(hl.hosts(), func(h order.HostState) bool { return !h.Listed || !hl.isCalled(h, name) })
	switch {
	case len(found) == 0:
		return none, fmt.Errorf("%w: %.200q", cache.ErrNoHost, name)
	case len(found) > 1:
		return none, unchanged("%d hosts are called %s; name one by its id", len(found), name)
	}
	return found[0], nil
}

// Failover has the primary hand over. See package lateral.
func (hl *hostList) Failover(ctx context.Context, name string) (none cache.HostStatus, err error) {
	if hl == nil {
		return none, errNoOrder
	}
	if hl.net.c.Light {
		return none, errLightDecides
	}
	hl.net.n.awaitFiles() // the request is a part of the rules
	var named order.HostState
	if name != "" {
		named, err = hl.findHost(name)
	}
	if err != nil {
		return none, err
	}
	id, err := hl.order.Failovers.Failover(ctx, named.ID)
	if err != nil {
		return none, err
	}
	primary := order.HostState{Host: hl.order.View().Host(id), Primary: true, Listed: true, Linked: true, Self: id == hl.order.Self()}
	hl.net.n.log.Info("failover by operator", "primary", primary.Name)
	return primary.Status(), nil
}

// RemoveHost takes a host off the list. See package lateral.
func (hl *hostList) RemoveHost(ctx context.Context, name string) (cache.HostStatus, error) {
	if hl == nil {
		return cache.HostStatus{}, errNoOrder
	}
	h, err := hl.findHost(name)
	if err != nil {
		return cache.HostStatus{}, err
	}
	if err := hl.remove(ctx, h); err != nil {
		return cache.HostStatus{}, err
	}
	hasTwin := slices.ContainsFunc(hl.hosts(), func(other order.HostState) bool { return other.Name == h.Name })
	if !hasTwin {
		hl.owner.forgetEverywhere(h.Name)
	}
	return h.Status(), nil
}

var errLightDecides = unchanged("a light host has no say in the list of hosts; run this on a host with all keys")

var errNoList = unchanged("this host has no list of hosts yet; lateral status says what it waits for")

func (hl *hostList) remove(ctx context.Context, h order.HostState) error {
	err := hl.order.Views.Remove(ctx, h.ID)
	switch {
	case err == nil:
		hl.net.n.log.Warn("host removed by operator", "host", h.Name)
		return nil
	case !hl.order.Reads.Current() && !hl.order.Reads.Relays() && !hl.net.c.Witness && !h.Self:
		return unchanged("%w; use a host that is ready, or if there is none, lateral takeover", err)
	}
	return unchanged("%w", err)
}

// Leave takes this host off the list. See package lateral.
func (hl *hostList) Leave(ctx context.Context) error {
	if hl == nil {
		return errNoOrder
	}
	hl.net.n.awaitFiles() // the request is a part of the rules
	hosts := hl.hosts()
	self := slices.IndexFunc(hosts, func(h order.HostState) bool { return h.Self && h.Listed })
	switch {
	case self >= 0:
		hl.order.Views.AwaitSuccessor(ctx, hl.net.c.DrainTimeout)
		return hl.remove(ctx, hosts[self])
	case len(hosts) == 0 && !hl.isUnadmitted():
		return errNoList
	}
	return nil
}

// Takeover makes this host the primary. See package lateral.
func (hl *hostList) Takeover(ctx context.Context, confirm bool) (risk string, err error) {
	if hl == nil {
		return "", errNoOrder
	}
	risk, err = hl.takeoverRisk()
	if err != nil || !confirm {
		return risk, err
	}
	if err := hl.order.Views.Takeover(ctx); err != nil {
		return "", unchanged("%w", err)
	}
	hl.net.n.log.Warn("takeover by operator", "risk", risk)
	return risk, nil
}

func (hl *hostList) takeoverRisk() (string, error) {
	st, hosts := hl.order.Status(), hl.hosts()
	switch {
	case hl.net.c.Witness:
		return "", unchanged("a witness has no data; run this on a host with a copy")
	case hl.net.c.Light:
		return "", unchanged("%w", cache.ErrLight)
	case st.Obstacle == cache.ObstacleRemoved:
		return "", unchanged("this host was removed; lateral join --again brings it back")
	case st.Primary != "" && st.Obstacle != cache.ObstacleNoMajority:
		return "", unchanged("no takeover is needed, as %s is the primary", textfmt.Host(st.Primary))
	case hl.order.Loading():
		return "", unchanged("this host is still reading its files")
	case len(hosts) == 0:
		return "it has never had the cluster's data, and serves without all of that", nil
	}
	self := hosts[slices.IndexFunc(hosts, func(h order.HostState) bool { return h.Self })]
	var missing []string
	for _, h := range hosts {
		switch {
		case h.Witness:
		case h.Loading && !h.Linked:
			return "", unchanged("%s is reading its files, which may have later writes; wait for it, or stop it", textfmt.Host(h.Name))
		case !h.Linked:
			missing = append(missing, textfmt.Host(h.Name))
		case h.Position.Writes > self.Position.Writes:
			return "", unchanged("%s has later writes; run this there", textfmt.Host(h.Name))
		}
	}
	if len(missing) == 0 {
		return "no write is lost, as no other host has more", nil
	}
	others := strings.Join(missing, ", ")
	loss := "what " + others + " may have written without this host is lost"
	if !self.Current {
		loss = "this host is outdated, so all that " + others + " wrote without it is lost"
	}
	if self.Position.Time != 0 {
		loss += "; the copy here is of " + time.UnixMilli(cache.Stamp{Time: self.Position.Time}.UnixMilli()).UTC().Format(time.DateTime+" MST")
	}
	return loss + ". If a missing host returns with more writes than were made here, those made here are set aside", nil
}

// missingHosts returns the listed hosts without a link.
func (hl *hostList) missingHosts() []order.HostState {
	return slices.DeleteFunc(hl.hosts(), func(h order.HostState) bool { return h.Linked || h.Loading })
}

// withHost marks a host among silent members, or adds it.
func (hl *hostList) withHost(list []cache.SilentMember, h order.HostState) []cache.SilentMember {
	name := h.Name + "." + hl.net.name
	i := slices.IndexFunc(list, func(s cache.SilentMember) bool { return s.Name == name && !s.Listed })
	if i < 0 {
		return append(list, cache.SilentMember{Endpoint: hl.net.name, Name: name, ID: h.Status().ID, Listed: true})
	}
	list[i].Listed = true
	return list
}

// lightPatience is after how long without a link the mesh stops missing a light host that is no spoke. It outlasts a new dial.
const lightPatience = 3 * time.Second
