// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"lateral/internal/app/cli/preflight"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/cluster/beacon"
	"lateral/internal/cluster/discovery"
	"lateral/internal/cluster/secret"
	"lateral/internal/ops/doctor"
	"lateral/internal/ops/health"
	"lateral/internal/ops/sysinfo"
)

// findNeighbours returns a function that lists the other nodes on the network. It uses the status
// of the running services. If none is running, it uses multicast discovery for up to maxWait.
func findNeighbours(running []cache.Status, services []ccf.Service, maxWait time.Duration) func(context.Context) ([]doctor.Neighbour, error) {
	return func(ctx context.Context) (members []doctor.Neighbour, err error) {
		var java []doctor.JavaNode
		var listening sync.WaitGroup
		listening.Go(func() { java, _ = javaNodes(running, services).Heard(ctx) }) // the same error occurs below
		if len(running) > 0 {
			members = knownMembers(running, services)
		} else {
			members, err = discoverNeighbours(ctx, services, maxWait)
		}
		listening.Wait()
		return append(members, javaNeighbours(java)...), err
	}
}

// javaNeighbours describes Java nodes as neighbours. They get no Addr, because the JCS checks test their
// connections.
func javaNeighbours(nodes []doctor.JavaNode) (out []doctor.Neighbour) {
	interfaces, _ := sysinfo.Interfaces()
	for _, n := range nodes {
		own := slices.ContainsFunc(interfaces, func(i sysinfo.Interface) bool { return i.Has(n.Source) })
		out = append(out, doctor.Neighbour{Name: "Java node", Group: n.Group, HeardFrom: n.Source, ThisHost: own || n.Source.IsLoopback()})
	}
	return out
}

// knownMembers returns the members that running services have discovered by
// multicast.
func knownMembers(running []cache.Status, services []ccf.Service) (out []doctor.Neighbour) {
	seen := map[string]bool{}
	for _, st := range running {
		for _, e := range st.Endpoints {
			for _, m := range e.Members {
				if m.Source != discovery.Multicast || m.Stale || seen[m.ID] {
					continue
				}
				seen[m.ID] = true
				addr, _ := netip.ParseAddrPort(m.Addr) // zero if it cannot be dialled
				// A cloned machine has the same name, but another address.
				elsewhere := slices.ContainsFunc(e.Links, func(l cache.LinkStatus) bool { return l.PeerID == m.ID && health.LeavesHost(l) })
				out = append(out, doctor.Neighbour{Name: m.Host + " " + m.Service, Addr: addr, Group: e.Group, ThisHost: m.Host == st.Host && !elsewhere, HeardFrom: linkedFrom(e, m.ID)})
			}
			for _, name := range e.Unheard {
				out = append(out, doctor.Neighbour{Name: name, Group: e.Group, Unheard: true})
			}
			for addr, cluster := range e.Others {
				n := doctor.Neighbour{Group: e.Group, Cluster: cluster, Join: joinClusterCommand(services, e.Group, cluster)}
				n.HeardFrom, _ = netip.ParseAddr(addr)
				out = append(out, n)
			}
		}
	}
	return out
}

// linkedFrom returns the remote address of the link to the member with the given ID, or the zero
// Addr if there is no link.
func linkedFrom(e cache.EndpointStatus, id string) netip.Addr {
	for _, l := range e.Links {
		if a, err := netip.ParseAddrPort(l.Remote); err == nil && l.PeerID == id {
			return a.Addr().Unmap()
		}
	}
	return netip.Addr{}
}

// Discovery is considered finished once a member on another host has answered, and no new member
// has appeared for quietTime. It lasts at least minListenTime, which is enough for two requests.
const (
	minListenTime = 400 * time.Millisecond
	quietTime     = 200 * time.Millisecond
)

// discoverNeighbours discovers the members of each multicast group. Members answer the first
// request within 50 ms, and three more requests follow within 1.5 s. The doctor does not join the
// cluster, because members ignore an endpoint that accepts no connections.
func discoverNeighbours(ctx context.Context, services []ccf.Service, maxWait time.Duration) ([]doctor.Neighbour, error) {
	ctx, cancel := context.WithTimeout(ctx, maxWait)
	g, ctx := errgroup.WithContext(ctx)
	defer g.Wait()
	defer cancel()
	name, _ := os.Hostname() // "" matches no host
	var listeners []listener
	done := map[string]bool{}
	// Start one discoverer for each combination of group, cluster and interfaces.
	for _, a := range endpoints(services) {
		l := a.Lateral
		key := fmt.Sprint(l.Group(), l.ClusterName, l.Interface)
		if l.Group() == "" || done[key] {
			continue
		}
		done[key] = true
		ring, err := ringOf(l)
		if err != nil {
			// Do not continue without the secret. Members would refuse the request, and report an
			// unauthenticated peer.
			return nil, err
		}
		if ring != nil {
			ring.Override(func(configured []secret.Secret) []secret.Secret {
				return preflight.RotatedSecrets(services, a.Name, configured)
			})
		}
		x := listener{l: l, refused: &refusals{why: map[netip.Addr]string{}}}
		x.Discoverer, err = discover(ctx, g, l, discovery.Config{Ring: ring, Refuse: x.refused.add, Self: discovery.Self{ID: cache.NodeID(rand.Uint64() | 1), Node: cache.NodeID(rand.Uint64() | 1),
			Cluster: cmp.Or(l.ClusterName, "default"), Host: name, Service: "doctor", Endpoint: a.Name, PID: os.Getpid()}})
		if err != nil {
			return nil, err
		}
		listeners = append(listeners, x)
	}
	waitForAll(ctx, listeners, name)
	cancel()
	var out []doctor.Neighbour
	for _, x := range listeners {
		for _, n := range x.neighbours(name, services) {
			if !slices.Contains(out, n) { // two listeners may find the same neighbour
				out = append(out, n)
			}
		}
	}
	return out, g.Wait()
}

// ringOf loads the cluster secrets of an endpoint. It returns nil if the endpoint has none.
func ringOf(l *ccf.Lateral) (*secret.Ring, error) {
	if l.ClusterSecret != "" {
		list, err := secret.Parse([]byte(l.ClusterSecret))
		if err != nil {
			return nil, err
		}
		return secret.NewRing(nil, list...), nil
	}
	if l.ClusterSecretFile == "" {
		return nil, nil
	}
	return fileUser(preflight.Service{}, nil).OpenRing(l.ClusterSecretFile, nil)
}

// waitForAll returns when all members have probably answered, or when ctx is done. self is this
// host's name.
func waitForAll(ctx context.Context, listeners []listener, self string) {
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	begin := time.Now()
	last, known := begin, 0
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-tick.C:
			n, alone := 0, false
			for _, x := range listeners {
				all := x.Members()
				n += len(all)
				alone = alone || !slices.ContainsFunc(all, func(m discovery.Member) bool { return m.Host != self })
			}
			if n != known {
				known, last = n, now
			}
			if !alone && now.Sub(begin) >= minListenTime && now.Sub(last) >= quietTime {
				return
			}
		}
	}
}

// A listener discovers the members of one cluster in one multicast group.
type listener struct {
	*discovery.Discoverer
	l       *ccf.Lateral
	refused *refusals
}

// refusals records the addresses that failed authentication, each with the reason.
type refusals struct {
	mu  sync.Mutex // guards why
	why map[netip.Addr]string
}

// maxRefusals limits the memory that unauthenticated senders can make the doctor use.
const maxRefusals = 64

func (r *refusals) add(addr netip.Addr, why error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.why) < maxRefusals {
		r.why[addr.Unmap()] = why.Error()
	}
}

// neighbours returns everything that the listener has heard: members of its cluster, members of
// other clusters in the same group, and senders that failed authentication.
func (x *listener) neighbours(self string, services []ccf.Service) (out []doctor.Neighbour) {
	group := x.l.Group()
	for _, m := range x.Members() {
		n := doctor.Neighbour{Name: m.Host + " " + m.Service, Group: group, ThisHost: m.Host == self}
		if len(m.Addrs) > 0 {
			n.Addr, _ = netip.ParseAddrPort(m.Addrs[0]) // zero if it is a name
		}
		out = append(out, n)
	}
	for addr, cluster := range x.OtherClusters() {
		out = append(out, doctor.Neighbour{Group: group, HeardFrom: addr.Unmap(), Cluster: cluster, Join: joinClusterCommand(services, group, cluster)})
	}
	x.refused.mu.Lock()
	defer x.refused.mu.Unlock()
	for addr, why := range x.refused.why {
		fix := "if it is a peer: give it the cluster.secret that this host has"
		if f := x.l.ClusterSecretFile; f != "" {
			fix = fmt.Sprintf("if it is a peer, give both the same file; if that of %s is right:\n    scp %s:%s %s", addr, addr, f, f)
		}
		out = append(out, doctor.Neighbour{Group: group, HeardFrom: addr, Refused: why, Fix: fix})
	}
	slices.SortFunc(out, func(a, b doctor.Neighbour) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), a.Addr.Compare(b.Addr), a.HeardFrom.Compare(b.HeardFrom))
	})
	return out
}

// discover joins the multicast group with an endpoint's settings, and runs a discoverer in g until
// ctx is done.
func discover(ctx context.Context, g *errgroup.Group, l *ccf.Lateral, c discovery.Config) (*discovery.Discoverer, error) {
	quiet := slog.New(slog.DiscardHandler)
	source, _ := netip.ParseAddr(l.TcpListenerHost) // the zero Addr selects the interface's address
	conn, err := beacon.Open(beacon.Config{Group: netip.AddrPortFrom(l.UdpDiscoveryAddr, uint16(l.UdpDiscoveryPort)), Interfaces: l.Interface,
		Source: source, TTL: l.UdpTTL, Log: quiet, RouteTo: func(group netip.Addr) (string, error) {
			r, err := sysinfo.RouteTo(group)
			return r.Interface, err
		}})
	if err != nil {
		return nil, err
	}
	c.Conn, c.Log = conn, quiet
	d := discovery.New(c)
	g.Go(func() error { return conn.Run(ctx) })
	g.Go(func() error { return d.Run(ctx) })
	return d, nil
}
