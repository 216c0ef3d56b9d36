// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"lateral/beacon"
	"lateral/cache"
	"lateral/ccf"
	"lateral/internal/cluster/discovery"
	"lateral/internal/cluster/jcs"
	"lateral/internal/cluster/mesh"
	"lateral/internal/cluster/mesh/survey"
	"lateral/internal/cluster/rotation"
	"lateral/internal/db/order"
	"lateral/internal/db/order/transport"
	"lateral/internal/db/shared"
	"lateral/internal/regions/fetch"
	"lateral/internal/regions/jcs/link"
	"lateral/internal/regions/lease"
	"lateral/internal/regions/repair"
	"lateral/internal/storage/changelog"
)

// An endpoint is one lateral auxiliary of the node: a listener, a discovery
// group, the log of changes in the regions bound to it, and its links.
type endpoint struct {
	n    *Node
	name string
	c    *ccf.Lateral

	group     netip.AddrPort // invalid without discovery
	listener  net.Listener   // nil with Receive=false or Standalone=true
	conn      beacon.Conn    // nil without discovery
	runConn   func(context.Context) error
	disc      *discovery.Discoverer
	doubt     *mesh.OutageTracker // since when something may have been missed
	mesh      *mesh.Mesh
	order     *order.Order   // nil unless isOrdered
	gossip    *shared.Gossip // likewise
	repairer  *repair.Repairer
	fetcher   *fetch.Fetcher
	leases    *lease.Leases
	voters    *lease.Voters
	inspector *survey.Inspector
	log       *changelog.Log
	orderLog  *changelog.Log // nil without an order
	java      *javaSide      // nil: Java nodes are not spoken to
	prober    link.Prober
	auth      *authenticator
	rotator   *rotation.Rotator // nil unless rotates
	survey    surveying

	rejections rejections
	hadRecord  bool // there was a viewFile at the start
	lostView   bool // the files are those of one of several hosts, but their list cannot be read

	recordedPeers atomic.Pointer[map[string][]string] // membership.Peers; nil before it is renewed

	linkings atomic.Uint64 // links that began to come up
}

func (e *endpoint) cluster() string { return clusterOf(e.c) }

func clusterOf(c *ccf.Lateral) string { return cmp.Or(c.ClusterName, "default") }

// openEndpoint opens the sockets of a lateral auxiliary.
func (n *Node) openEndpoint(a ccf.Auxiliary) (*endpoint, error) {
	e := &endpoint{n: n, name: a.Name, c: a.Lateral, prober: link.Prober{Dial: n.network.Dial}}
	e.prober.ExpectsJava = e.expectsJava
	var err error
	e.auth, err = e.openAuthenticator()
	if err != nil {
		return nil, err
	}
	port, err := e.openSockets()
	if err != nil {
		e.closeSockets()
		return nil, err
	}
	id := e.newID()
	self := discovery.Self{ID: id, Node: n.clock.Node, Cluster: e.cluster(), Host: n.host, Service: n.service, Endpoint: e.name,
		PID: n.pid, Port: port, AdvertiseHost: e.c.AdvertiseHost, Receive: e.listener != nil && !e.isSpoke()}
	if javaMay(e.c) {
		e.openJava(a, id, port)
	}
	if e.java == nil && e.c.ListenOnly {
		e.closeSockets()
		return nil, fmt.Errorf("%s: ListenOnly: %s cannot hear Java nodes with these settings; the log says why", e.c.Where["ListenOnly"], e.name)
	}
	dc := discovery.Config{Self: self, Conn: e.conn, Static: e.c.TcpServers, DNS: e.c.DnsPeers,
		Ring: e.auth.ring, Refuse: e.auth.refuse, AnnounceInterval: e.c.AnnounceInterval, MemberTimeout: e.c.MemberTimeout, Log: n.log.With("endpoint", e.name)}
	dc.Rejected, dc.AllowPlain = e.reject, e.auth.optional()
	dc.Resolver, _ = n.network.(discovery.Resolver) // a simulated network has its own DNS
	if e.java != nil {
		dc.Also, dc.Alien = e.java.also, e.java.hear
	}
	if e.isOrdered() {
		dc.Hint = func(addr string) { e.mesh.Dialer().Hint(addr) }
	}
	dc.Observe = e.c.ListenOnly
	if dc.Observe {
		dc.Static, dc.DNS = nil, nil // it does not dial
	}
	e.disc = discovery.New(dc)
	e.disc.Suggest(e.required())
	e.doubt = &mesh.OutageTracker{Directory: directory{e.disc, e}, Settle: e.c.HeartbeatInterval}
	e.log = changelog.New(n.clock.Node, int(e.c.LogBytes))
	mc := e.meshConfig(id)
	e.mesh = mesh.New(mc)
	if e.isOrdered() {
		e.orderLog = changelog.New(changelog.NoOwner, int(e.c.LogBytes))
		e.order = transport.Attach(e.mesh, transport.Config{Atomic: n.Atomic()})
		e.gossip = shared.NewGossip(e.mesh, n.shared)
		e.mesh.On.LinkReleased.Add(e.forgetRemoved)
		e.mesh.On.SharesChanged.Add(n.chooseEngines)
		e.serveRequests()
		e.order.Executor.Handle(order.Revocations, e.serveRevocation)
	}
	e.mesh.On.LinkUp.Add(e.auth.forgetLinked)
	if e.java != nil {
		e.java.links.Follow(mc.Log)
		e.mesh.On.LinkUp.Add(func(l *mesh.Link) { e.java.links.Recheck(l.Addrs()) })
	}
	e.registerProtocols()
	return e, nil
}

// registerProtocols adds to the mesh what runs on its links.
func (e *endpoint) registerProtocols() {
	e.leases = lease.New(e.mesh, leaseOf(e.n.ccf, e.name))
	e.voters = lease.NewVoters(e.mesh)
	e.n.channels.bus.Attach(e.mesh)
	e.registerRotation()
	e.repairer = repair.New(e.mesh, e.repairConfig())
	e.fetcher = fetch.New(e.mesh, fetch.Config{Timeout: e.c.SocketTimeOut, Unmerged: e.repairer.Unmerged})
	e.inspector = survey.New(e.mesh, survey.Config{Probe: e.surveyed, History: e.n.answerPeer, Hosts: e.hostsToVerify, Committed: e.awaitCommitted})
}

// newID returns the id by which others know the endpoint.
func (e *endpoint) newID() cache.NodeID {
	if e.c.ListenOnly {
		return cache.NodeID(jcs.ObserverID())
	}
	for {
		if id := rand.Uint64() | 1; !jcs.IsObserver(int64(id)) {
			return cache.NodeID(id)
		}
	}
}

// openSockets opens the listener, whose port it returns, and the group.
func (e *endpoint) openSockets() (port int, err error) {
	if e.c.Receive && !e.c.Standalone {
		e.listener, err = e.n.network.Listen(e.c.TcpListenerHost, e.c.TcpListenerPort)
		if err != nil {
			return 0, portError(e.c, err)
		}
		if a, ok := e.listener.Addr().(*net.TCPAddr); ok {
			port = a.Port
		}
	}
	if e.c.UdpDiscoveryEnabled {
		err = e.openGroup()
	}
	return port, err
}

func (e *endpoint) openGroup() (err error) {
	e.group = netip.AddrPortFrom(e.c.UdpDiscoveryAddr, uint16(e.c.UdpDiscoveryPort))
	source, _ := netip.ParseAddr(e.c.TcpListenerHost) // invalid: the interface's own
	e.conn, e.runConn, err = e.n.network.Multicast(beacon.Config{Group: e.group, Interfaces: e.c.Interface,
		Source: source, TTL: e.c.UdpTTL, Log: e.n.log.With("endpoint", e.name)})
	if err != nil {
		return fmt.Errorf("%s: discovery group %s: %w", e.c.Where["UdpDiscoveryPort"], e.group, err)
	}
	return nil
}

func (e *endpoint) meshConfig(id cache.NodeID) mesh.Config {
	n, c := e.n, e.c
	mc := mesh.Config{Message: n.channels.deliver, ID: id, Node: n.clock.Node, Cluster: e.cluster(), Host: n.host, Service: n.service, Endpoint: e.name,
		PID: n.pid, Advertise: e.advertise(), Receive: c.Receive, Siblings: n.siblings(e.name), Listener: e.listener, Dial: e.dial,
		Log: e.log, Directory: e.doubt, Regions: e.regions, Region: e.region, Offered: e.offered,
		Started: n.started, Heartbeat: c.HeartbeatInterval, LinkTimeout: c.LinkTimeout, OpenTimeout: c.OpenTimeOut,
		Clock: &n.clock, MaxSkew: c.MaxClockSkew, Now: n.wall, HeardClock: n.receiveClock, Logger: n.log.With("endpoint", e.name)}
	if e.java != nil {
		mc.Other, mc.Followed = e.serveJava, func() bool { return e.java.links.Any() }
	}
	if c.ListenOnly {
		mc.Listener, mc.Receive = nil, false // javaSide.run accepts
	}
	if e.isSpoke() {
		mc.Spoke, mc.Receive = true, false
	}
	if e.auth.guard != nil {
		mc.Guard, mc.AllowPlain = e.auth.guard, e.auth.optional()
	}
	if e.isOrdered() {
		mc.Shared = &n.time
	}
	mc.Rejected, mc.Refused, mc.MemoryChanged = e.reject, e.refusedAt, n.limiter.wake
	mc.Refuse, mc.Linking, mc.Question = e.auth.refuseLink, e.linking, link.Question
	mc.Keys, mc.Rotates = e.keys, e.rotates()
	mc.Settings = e.settings().Bounded()
	mc.NewID, mc.Rejoined = e.newID, e.rejoined
	mc.Persists = n.persistence.store != nil
	mc.Exact, mc.ExactMessage, mc.InForce = e.exactNames(), e.receiveExact, e.inForce
	if e.group.IsValid() {
		mc.Group = e.group.String()
	}
	return mc
}

func (e *endpoint) repairConfig() repair.Config {
	c := repair.Config{Unidentified: e.unidentified}
	if network, ok := e.n.network.(promptNetwork); ok {
		c.Settle = network.DiscoveryTime()
	}
	if e.c.Standalone {
		c.Settle = time.Nanosecond // there are no peers to look for; 0 would be the default
	}
	return c
}

// siblings are the node's other endpoints that are found by discovery.
func (n *Node) siblings(of string) (out []cache.Sibling) {
	for _, a := range n.ccf.Auxiliaries {
		if a.Lateral != nil && a.Name != of && a.Lateral.UdpDiscoveryEnabled && !a.Lateral.ListenOnly {
			out = append(out, cache.Sibling{Endpoint: a.Name, Cluster: clusterOf(a.Lateral),
				Group: a.Lateral.Group(), Receive: a.Lateral.Receive})
		}
	}
	return out
}

// run serves the endpoint until ctx ends.
func (e *endpoint) run(ctx context.Context) error {
	defer e.closeSockets()
	defer e.prober.Close()
	g, ctx := errgroup.WithContext(ctx)
	// Discovery and its sockets outlive the links by the goodbye.
	found, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	if e.runConn != nil {
		g.Go(func() error { return e.runConn(found) })
	}
	g.Go(func() error {
		err := e.disc.Run(found)
		if err != nil {
			e.n.log.Error("discovery stopped", "endpoint", e.name, "error", err)
		}
		return err
	})
	g.Go(func() error { return e.auth.run(ctx) })
	g.Go(func() error { e.keepMembership(ctx); return nil })
	g.Go(func() error { e.seekHosts(ctx); return nil })
	g.Go(func() error { e.forgetDeparted(ctx); return nil })
	e.auth.logStart()
	if e.java != nil {
		g.Go(func() error { return e.java.run(ctx) })
	}
	g.Go(func() error { defer stop(); return e.mesh.Run(ctx) })
	if err := g.Wait(); err != nil && ctx.Err() == nil {
		return fmt.Errorf("endpoint %s: %w", e.name, err)
	}
	return nil
}

func (e *endpoint) closeSockets() {
	if e.listener != nil {
		e.listener.Close()
	}
	if e.conn != nil {
		e.conn.Close()
	}
}

// leaseOf is the shortest lease that a strict region wants of an endpoint, 0
// if it has none.
func leaseOf(c *ccf.Config, endpoint string) (lease time.Duration) {
	for _, r := range append([]ccf.Region{c.Default}, c.Regions...) {
		for _, name := range r.Auxiliaries {
			if r.Strict && name == endpoint && (lease == 0 || r.Lease < lease) {
				lease = r.Lease
			}
		}
	}
	return lease
}
