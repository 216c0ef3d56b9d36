// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/base/sleep"
	"lateral/internal/cluster/beacon"
	"lateral/internal/cluster/discovery"
	"lateral/internal/cluster/jcs"
	"lateral/internal/ops/doctor"
	"lateral/internal/ops/sysinfo"
)

// javaNodes returns the source of Java nodes for the JCS checks: the status of the running
// services, or multicast discovery if none is running.
func javaNodes(running []cache.Status, services []ccf.Service) doctor.JCS {
	if len(running) > 0 {
		return doctor.JCS{Heard: func(context.Context) ([]doctor.JavaNode, error) { return knownJava(running), nil }}
	}
	return doctor.JCS{Heard: func(ctx context.Context) ([]doctor.JavaNode, error) { return listenForJava(ctx, services) }}
}

// wantMembers reports whether any endpoint expects peers. An endpoint with ListenOnly does not.
func wantMembers(services []ccf.Service) bool {
	return slices.ContainsFunc(endpoints(services), func(a ccf.Auxiliary) bool { return !a.Lateral.ListenOnly })
}

// knownJava returns the Java nodes that the running services have discovered. If several services
// know a node, the first report is used.
func knownJava(running []cache.Status) (out []doctor.JavaNode) {
	seen := map[string]bool{}
	for _, st := range running {
		for _, e := range st.Endpoints {
			for _, n := range e.JavaNodes {
				key := n.ID + " " + n.Generation + " " + e.Group
				if n.Lateral || n.Observer || seen[key] {
					continue
				}
				seen[key] = true
				out = append(out, javaNode(n, e.Group))
				addLinkState(&out[len(out)-1], st.Service, &e, n)
			}
		}
	}
	return out
}

func javaNode(n cache.JavaNode, group string) doctor.JavaNode {
	d := doctor.JavaNode{Generation: n.Generation, ID: n.ID, Group: group, Regions: n.Regions, First: n.First, Last: n.Heard}
	d.Source, _ = netip.ParseAddr(n.Source)
	d.Dialled, _ = netip.ParseAddrPort(n.Addr) // zero if it cannot be dialled
	if h, p, err := net.SplitHostPort(n.Announced); err == nil {
		d.Host = h
		d.Port, _ = strconv.Atoi(p)
	}
	return d
}

// addLinkState records in d whether an endpoint and a Java node are connected in each direction.
func addLinkState(d *doctor.JavaNode, service string, e *cache.EndpointStatus, n cache.JavaNode) {
	d.Service = service
	shared := false
	for _, m := range e.Members {
		if m.Source == "self" && m.Receive {
			d.Wanted = true
			d.Ours = addressSeenBy(m.Addr, d.Source)
		}
	}
	for _, l := range e.Links {
		switch {
		case l.Protocol == "mesh":
		case l.Direction == "out" && l.Remote == n.Addr:
			d.Out, shared = true, shared || len(l.Regions) > 0
		// JCS 1.3 uses different IDs in datagrams and on connections, so its links are matched by
		// host.
		case l.Direction == "in" && l.Protocol == n.Generation && (l.PeerID == n.ID || n.Generation == "jcs-1.3" && l.To.Host == n.Source):
			d.In = true
		}
	}
	d.Down = e.JavaDown[n.Addr]
	// Expect a connection from the Java node only if it shares a region with the endpoint, or if
	// the endpoint is listen-only and fails to reach the node.
	d.Wanted = d.Wanted && (shared || e.ListenOnly && d.Down != "")
}

// addressSeenBy returns the address at which a Java node can reach an endpoint, given the
// endpoint's listen address and the node's IP address. If the endpoint listens on all addresses,
// the result uses the source address of packets sent to that node.
func addressSeenBy(listens string, to netip.Addr) netip.AddrPort {
	a, err := netip.ParseAddrPort(listens)
	if err != nil || !a.Addr().IsUnspecified() {
		return a
	}
	r, err := sysinfo.RouteTo(to)
	if err != nil || !r.Source.IsValid() {
		return netip.AddrPort{}
	}
	return netip.AddrPortFrom(r.Source, a.Port())
}

// Java nodes answer within milliseconds. The request is repeated until javaTimeout, which shows
// whether two nodes that announce the same port are both alive.
const (
	javaTimeout        = 1500 * time.Millisecond
	firstAnswerTimeout = 500 * time.Millisecond // with no answer by then, assume no Java nodes
)

// listenForJava discovers the Java nodes in each multicast group. It acts as an observer without
// regions, and does not join the cluster.
func listenForJava(ctx context.Context, services []ccf.Service) ([]doctor.JavaNode, error) {
	ctx, cancel := context.WithTimeout(ctx, javaTimeout)
	g, ctx := errgroup.WithContext(ctx)
	defer g.Wait()
	defer cancel()
	var mu sync.Mutex // guards found
	found := map[string]*doctor.JavaNode{}
	done := map[string]bool{}
	// Start one discoverer per multicast group and JCS generation. Skip endpoints that would not
	// accept Java nodes.
	for _, a := range endpoints(services) {
		l := a.Lateral
		if l.Group() == "" || (l.Secured() && !l.AllowUnauthenticatedJCS) || done[l.Group()+" "+a.Generation] {
			continue
		}
		done[l.Group()+" "+a.Generation] = true
		ser, err := jcs.NewSerializer(a.Serializer, a.Key, a.Cipher)
		if err != nil {
			continue // the check of the files reports this error
		}
		d, err := discover(ctx, g, l, discovery.Config{Observe: true, JCSMessages: javaDiscoveryRequest(a, &ser), Alien: func(from beacon.Source, b []byte) {
			mu.Lock()
			defer mu.Unlock()
			recordJavaAnnouncement(found, l.Group(), from, b, &ser)
		}, Self: discovery.Self{ID: cache.NodeID(rand.Uint64() | 1), Cluster: "doctor", Endpoint: a.Name}})
		if err != nil {
			return nil, err
		}
		g.Go(func() error {
			sleep.Every(ctx, javaTimeout/5, d.Solicit) // repeat, to see which nodes are alive
			return nil
		})
	}
	// Stop early if no Java node has answered.
	early := time.AfterFunc(firstAnswerTimeout, func() {
		mu.Lock()
		defer mu.Unlock()
		if len(found) == 0 {
			cancel()
		}
	})
	defer early.Stop()
	<-ctx.Done()
	err := g.Wait()
	var out []doctor.JavaNode
	for _, n := range found {
		out = append(out, *n)
	}
	slices.SortFunc(out, func(a, b doctor.JavaNode) int { return a.Source.Compare(b.Source) })
	return out, err
}

// javaDiscoveryRequest returns a function that encodes the discovery REQUEST for the endpoint's JCS
// generation. Java nodes answer only a request that lists a region, but any region name will do.
func javaDiscoveryRequest(a ccf.Auxiliary, ser *jcs.Serializer) func(k discovery.Kind) (front, alone [][]byte) {
	gens := map[string][]*jcs.Generation{"2": {jcs.JCS2}, "3": {jcs.JCS3}, "4": {jcs.JCS4}}[a.Generation]
	if gens == nil {
		gens = []*jcs.Generation{jcs.JCS133, jcs.JCS13}
	}
	requester := jcs.ObserverID()
	return func(k discovery.Kind) (front, alone [][]byte) {
		if k != discovery.Solicit {
			return nil, nil
		}
		for _, g := range gens {
			p := jcs.Packet{Gen: g, Kind: jcs.Request, Host: a.Lateral.UdpDiscoveryAddr.String(), Port: a.Lateral.UdpDiscoveryPort, Requester: requester, Regions: []string{"lateral.doctor"}}
			if b, err := p.Encode(ser); err == nil {
				alone = append(alone, b)
			}
		}
		return nil, alone
	}
}

// recordJavaAnnouncement adds the sender of a JCS announcement to found. Other packets are ignored.
func recordJavaAnnouncement(found map[string]*doctor.JavaNode, group string, from beacon.Source, b []byte, ser *jcs.Serializer) {
	p, _, err := jcs.DecodePacket(b, ser)
	if err != nil || jcs.IsLateral(p.Requester) || p.Kind != jcs.Passive || len(found) >= maxJavaNodes {
		return
	}
	key := strconv.FormatInt(p.Requester, 16) + " " + group
	n := found[key]
	if n == nil {
		n = &doctor.JavaNode{First: time.Now(), ID: strconv.FormatUint(uint64(p.Requester), 16), Group: group}
		found[key] = n
	}
	n.Generation, n.Source, n.Host, n.Port, n.Regions, n.Last = p.Gen.Family, from.Addr.Addr().Unmap(), p.Host, p.Port, slices.Sorted(slices.Values(p.Regions)), time.Now()
	// Peers dial a JCS 1.3 node at its announced host, and later generations at the packet's source
	// address.
	at := n.Source
	if h, err := netip.ParseAddr(p.Host); err == nil && p.Gen.Family == jcs.JCS13.Family {
		at = h.Unmap()
	}
	n.Dialled = netip.AddrPortFrom(at, uint16(p.Port))
}

// maxJavaNodes limits the memory that unauthenticated senders can make the doctor use.
const maxJavaNodes = 512
