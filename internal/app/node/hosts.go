// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"lateral/cache"
	"lateral/internal/base/role"
	"lateral/internal/base/sleep"
	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/mesh"
	"lateral/internal/db/order"
	"lateral/internal/regions/repair"
)

// The operator's changes of the list of hosts.

func (e *endpoint) hosts() []order.HostState {
	if e.order == nil {
		return nil
	}
	return e.order.Views.Hosts()
}

func (e *endpoint) isRemoved() bool {
	return slices.ContainsFunc(e.hosts(), func(h order.HostState) bool { return h.Self && e.order.View().HasRemoved(h.ID) })
}

func (e *endpoint) isUnadmitted() bool {
	return !e.order.HasViews() && !e.mayFound()
}

// listsAllMembers reports whether the list of hosts covers all that the endpoint keeps in files.
func (e *endpoint) listsAllMembers() bool {
	merges := func(m *memoryEngine) bool { return m.persists && m.order == nil }
	return e.order != nil && e.order.HasViews() && !slices.ContainsFunc(e.bound(), merges)
}

// storedMembers returns the peers whose files may have to be merged with this node's.
func (e *endpoint) storedMembers() []repair.StoredMember {
	if e.listsAllMembers() {
		return nil
	}
	return e.repairer.Members()
}

// departureMemory is how long the link of a host may last after it has left the list.
const departureMemory = time.Minute

// forgetDeparted ends the mesh's wait for hosts and processes that have left the list, until ctx ends. Its last pass
// keeps the files from naming a host that has just left.
func (e *endpoint) forgetDeparted(ctx context.Context) {
	if e.order == nil || e.c.Standalone {
		return
	}
	lastListed := map[string]time.Time{}
	for ctx.Err() == nil {
		for _, name := range e.departed(lastListed) {
			e.repairer.ForgetStored(name)
			e.forgetUnlisted(name)
		}
		// The mesh notices a restart by itself only at the same address, which a container does not keep.
		for _, id := range e.order.Views.Succeeded() {
			e.forgetUnlisted(id.String())
		}
		for _, id := range e.order.Grants.VanishedLights(lightPatience) {
			e.forgetUnlisted(id.String())
		}
		sleep.For(ctx, membershipInterval)
	}
	for _, name := range e.departed(lastListed) {
		e.repairer.ForgetStored(name)
	}
}

// departed returns the hosts that have lately been listed and are not now. It updates when each was.
func (e *endpoint) departed(lastListed map[string]time.Time) []string {
	now, hosts := time.Now(), e.hosts()
	for _, h := range hosts {
		lastListed[h.Name] = now
	}
	maps.DeleteFunc(lastListed, func(_ string, at time.Time) bool { return now.Sub(at) > departureMemory })
	return slices.DeleteFunc(slices.Sorted(maps.Keys(lastListed)), func(name string) bool {
		return slices.ContainsFunc(hosts, func(h order.HostState) bool { return h.Name == name })
	})
}

func (e *endpoint) forgetUnlisted(name string) {
	if e.order.Acts() {
		e.forgetHost(name)
	}
}

// forgetRemoved follows the end of a link. No host misses a removed one, however long ago that was removed.
func (e *endpoint) forgetRemoved(l *mesh.Link) {
	if l.Role() == role.Removed {
		e.forgetHost(l.Member().ID().String())
	}
}

// forgetHost leaves the member to an operator if there are regions of other modes, because its process may still serve them.
func (e *endpoint) forgetHost(name string) {
	unordered := func(m *memoryEngine) bool { return m.order == nil }
	if len(e.exactNames()) == 0 && !slices.ContainsFunc(e.bound(), unordered) {
		e.mesh.Forget(name)
	}
}

func unchanged(format string, args ...any) error {
	return fmt.Errorf("%w: %w", cache.ErrHostsUnchanged, fmt.Errorf(format, args...))
}

var errNoOrder = unchanged("this host has no databases or ordered regions, and so no list of hosts")

// isCalled reports whether a word is the id of a host, its name with or without service and endpoint, or an address.
func (e *endpoint) isCalled(h order.HostState, word string) bool {
	host, _, _ := strings.Cut(h.Name, "/")
	names := []string{h.Status().ID, host, h.Name, h.Name + "." + e.name}
	for _, address := range h.Addrs {
		ip, _, _ := net.SplitHostPort(address)
		names = append(names, address, ip)
	}
	return word != "" && slices.Contains(names, word)
}

// findHost returns the one listed host that a word stands for.
func (e *endpoint) findHost(name string) (none order.HostState, err error) {
	if !e.order.HasViews() {
		return none, errNoList
	}
	if e.c.Light {
		return none, errLightDecides
	}
	e.n.awaitFiles() // a request about a host is a part of the rules
	found := slices.DeleteFunc(e.hosts(), func(h order.HostState) bool { return !h.Listed || !e.isCalled(h, name) })
	switch {
	case len(found) == 0:
		return none, fmt.Errorf("%w: %.200q", cache.ErrNoHost, name)
	case len(found) > 1:
		return none, unchanged("%d hosts are called %s; name one by its id", len(found), name)
	}
	return found[0], nil
}

// Failover has the primary hand over. See package lateral.
func (n *Node) Failover(ctx context.Context, name string) (none cache.HostStatus, err error) {
	e := n.orderedEndpoint()
	if e == nil {
		return none, errNoOrder
	}
	if e.c.Light {
		return none, errLightDecides
	}
	n.awaitFiles() // the request is a part of the rules
	var named order.HostState
	if name != "" {
		named, err = e.findHost(name)
	}
	if err != nil {
		return none, err
	}
	id, err := e.order.Failovers.Failover(ctx, named.ID)
	if err != nil {
		return none, err
	}
	primary := order.HostState{Host: e.order.View().Host(id), Primary: true, Listed: true, Linked: true, Self: id == e.order.Self()}
	n.log.Info("failover by operator", "primary", primary.Name)
	return primary.Status(), nil
}

// RemoveHost takes a host off the list. See package lateral.
func (n *Node) RemoveHost(ctx context.Context, name string) (cache.HostStatus, error) {
	e := n.orderedEndpoint()
	if e == nil {
		return cache.HostStatus{}, errNoOrder
	}
	h, err := e.findHost(name)
	if err != nil {
		return cache.HostStatus{}, err
	}
	if err := e.remove(ctx, h); err != nil {
		return cache.HostStatus{}, err
	}
	hasTwin := slices.ContainsFunc(e.hosts(), func(other order.HostState) bool { return other.Name == h.Name })
	if !hasTwin {
		n.forgetMember(h.Name)
	}
	return h.Status(), nil
}

var errLightDecides = unchanged("a light host has no say in the list of hosts; run this on a host with all keys")

var errNoList = unchanged("this host has no list of hosts yet; lateral status says what it waits for")

func (e *endpoint) remove(ctx context.Context, h order.HostState) error {
	err := e.order.Views.Remove(ctx, h.ID)
	switch {
	case err == nil:
		e.n.log.Warn("host removed by operator", "host", h.Name)
		return nil
	case !e.order.Reads.Current() && !e.order.Reads.Relays() && !e.c.Witness && !h.Self:
		return unchanged("%w; use a host that is ready, or if there is none, lateral takeover", err)
	}
	return unchanged("%w", err)
}

// Leave takes this host off the list. See package lateral.
func (n *Node) Leave(ctx context.Context) error {
	e := n.orderedEndpoint()
	if e == nil {
		return errNoOrder
	}
	n.awaitFiles() // the request is a part of the rules
	hosts := e.hosts()
	self := slices.IndexFunc(hosts, func(h order.HostState) bool { return h.Self && h.Listed })
	switch {
	case self >= 0:
		e.order.Views.AwaitSuccessor(ctx, e.c.DrainTimeout)
		return e.remove(ctx, hosts[self])
	case len(hosts) == 0 && !e.isUnadmitted():
		return errNoList
	}
	return nil
}

// Takeover makes this host the primary. See package lateral.
func (n *Node) Takeover(ctx context.Context, confirm bool) (risk string, err error) {
	e := n.orderedEndpoint()
	if e == nil {
		return "", errNoOrder
	}
	risk, err = e.takeoverRisk()
	if err != nil || !confirm {
		return risk, err
	}
	if err := e.order.Views.Takeover(ctx); err != nil {
		return "", unchanged("%w", err)
	}
	n.log.Warn("takeover by operator", "risk", risk)
	return risk, nil
}

func (e *endpoint) takeoverRisk() (string, error) {
	st, hosts := e.order.Status(), e.hosts()
	switch {
	case e.c.Witness:
		return "", unchanged("a witness has no data; run this on a host with a copy")
	case e.c.Light:
		return "", unchanged("%w", cache.ErrLight)
	case st.Obstacle == cache.ObstacleRemoved:
		return "", unchanged("this host was removed; lateral join --again brings it back")
	case st.Primary != "" && st.Obstacle != cache.ObstacleNoMajority:
		return "", unchanged("no takeover is needed, as %s is the primary", textfmt.Host(st.Primary))
	case e.order.Loading():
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
func (e *endpoint) missingHosts() []order.HostState {
	return slices.DeleteFunc(e.hosts(), func(h order.HostState) bool { return h.Linked || h.Loading })
}

// withHost marks a host among silent members, or adds it.
func (e *endpoint) withHost(list []cache.SilentMember, h order.HostState) []cache.SilentMember {
	name := h.Name + "." + e.name
	i := slices.IndexFunc(list, func(s cache.SilentMember) bool { return s.Name == name && !s.Listed })
	if i < 0 {
		return append(list, cache.SilentMember{Endpoint: e.name, Name: name, ID: h.Status().ID, Listed: true})
	}
	list[i].Listed = true
	return list
}
