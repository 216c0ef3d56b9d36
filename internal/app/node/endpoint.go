// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"golang.org/x/sync/errgroup"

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
	regionPeers
	hosts hostList
	n     *Node
	name  string
	c     *ccf.Lateral

	mesh     *mesh.Mesh
	order    *order.Order   // nil unless isOrdered
	gossip   *shared.Gossip // likewise
	log      *changelog.Log
	orderLog *changelog.Log // nil without an order
	prober   link.Prober
	rotator  *rotation.Rotator // nil unless rotates

	hadRecord bool // there was a viewFile at the start

}

// openEndpoint opens the sockets of a lateral auxiliary.
func (n *Node) openEndpoint(a ccf.Auxiliary) (*endpoint, error) {
	e := &endpoint{n: n, name: a.Name, c: a.Lateral, prober: link.Prober{Dial: n.local.network.Dial}}
	e.net = netEndpoint{owner: e, n: &n.local, name: e.name, c: e.c}
	e.hosts = hostList{net: &e.net, registry: &n.registry, owner: e, persists: e.orderedFiles() != nil}
	e.prober.ExpectsJava = e.expectsJava
	var err error
	e.net.auth, err = e.net.openAuthenticator()
	if err != nil {
		return nil, err
	}
	port, err := e.net.openSockets()
	if err != nil {
		e.net.closeSockets()
		return nil, err
	}
	id := e.newID()
	self := discovery.Self{ID: id, Node: n.local.clock.Node, Cluster: e.net.cluster(), Host: n.local.host, Service: n.local.service, Endpoint: e.name,
		PID: n.local.pid, Port: port, AdvertiseHost: e.c.AdvertiseHost, Receive: e.net.listener != nil && !e.isSpoke()}
	if javaMay(e.c) {
		e.java = openJava(&e.net, javaRegions{all: e.javaRegions, find: e.javaRegion, changed: n.chooseEngines}, a, id, port)
	}
	if e.java == nil && e.c.ListenOnly {
		e.net.closeSockets()
		return nil, fmt.Errorf("%s: ListenOnly: %s cannot hear Java nodes with these settings; the log says why", e.c.Where["ListenOnly"], e.name)
	}
	dc := discovery.Config{Self: self, Conn: e.net.conn, Static: e.c.TcpServers, DNS: e.c.DnsPeers,
		Ring: e.net.auth.ring, Refuse: e.net.auth.refuse, AnnounceInterval: e.c.AnnounceInterval, MemberTimeout: e.c.MemberTimeout, Log: n.local.log.With("endpoint", e.name)}
	dc.Rejected, dc.AllowPlain = e.net.reject, e.net.auth.optional()
	dc.Resolver, _ = n.local.network.(discovery.Resolver) // a simulated network has its own DNS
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
	e.net.disc = discovery.New(dc)
	e.net.disc.Suggest(e.hosts.required())
	e.net.doubt = &mesh.OutageTracker{Directory: directory{e.net.disc, e}, Settle: e.c.HeartbeatInterval}
	e.log = changelog.New(n.local.clock.Node, int(e.c.LogBytes))
	mc := e.meshConfig(id)
	e.mesh = mesh.New(mc)
	e.net.mesh = e.mesh
	if e.isOrdered() {
		e.orderLog = changelog.New(changelog.NoOwner, int(e.c.LogBytes))
		e.order = transport.Attach(e.mesh, transport.Config{Atomic: n.Atomic()})
		n.dbs.owner, n.dbs.net, n.dbs.order, n.dbs.files = e, &e.net, e.order, e.orderedFiles()
		e.hosts.order = e.order
		e.gossip = shared.NewGossip(e.mesh, n.shared)
		e.mesh.On.LinkReleased.Add(e.hosts.forgetRemoved)
		e.mesh.On.SharesChanged.Add(n.chooseEngines)
		e.serveRequests()
		e.order.Executor.Handle(order.Revocations, e.n.dbs.serveRevocation)
	}
	e.mesh.On.LinkUp.Add(e.net.auth.forgetLinked)
	if e.java != nil {
		e.java.links.Follow(mc.Log)
		e.mesh.On.LinkUp.Add(func(l *mesh.Link) { e.java.links.Recheck(l.Addrs()) })
	}
	e.registerProtocols()
	return e, nil
}

// registerProtocols adds to the mesh what runs on its links.
func (e *endpoint) registerProtocols() {
	e.leases = lease.New(e.mesh, leaseOf(e.n.local.ccf, e.name))
	e.voters = lease.NewVoters(e.mesh)
	e.n.channels.bus.Attach(e.mesh)
	e.registerRotation()
	e.repairer = repair.New(e.mesh, e.repairConfig())
	e.fetcher = fetch.New(e.mesh, fetch.Config{Timeout: e.c.SocketTimeOut, Unmerged: e.repairer.Unmerged})
	e.inspector = survey.New(e.mesh, survey.Config{Probe: e.net.surveyed, History: e.n.answerPeer, Hosts: e.hostsToVerify, Committed: e.awaitCommitted})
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

func (e *endpoint) meshConfig(id cache.NodeID) mesh.Config {
	n, c := e.n, e.c
	mc := mesh.Config{Message: n.channels.deliver, ID: id, Node: n.local.clock.Node, Cluster: e.net.cluster(), Host: n.local.host, Service: n.local.service, Endpoint: e.name,
		PID: n.local.pid, Advertise: e.net.advertise(), Receive: c.Receive, Siblings: n.siblings(e.name), Listener: e.net.listener, Dial: e.net.dial,
		Log: e.log, Directory: e.net.doubt, Regions: e.regions, Region: e.region, Offered: e.offered,
		Started: n.local.started, Heartbeat: c.HeartbeatInterval, LinkTimeout: c.LinkTimeout, OpenTimeout: c.OpenTimeOut,
		Clock: &n.local.clock, MaxSkew: c.MaxClockSkew, Now: n.local.wall, HeardClock: n.receiveClock, Logger: n.local.log.With("endpoint", e.name)}
	if e.java != nil {
		mc.Other, mc.Followed = e.java.serveJava, func() bool { return e.java.links.Any() }
	}
	if c.ListenOnly {
		mc.Listener, mc.Receive = nil, false // javaSide.run accepts
	}
	if e.isSpoke() {
		mc.Spoke, mc.Receive = true, false
	}
	if e.net.auth.guard != nil {
		mc.Guard, mc.AllowPlain = e.net.auth.guard, e.net.auth.optional()
	}
	if e.isOrdered() {
		mc.Shared = &n.local.time
	}
	mc.Rejected, mc.Refused, mc.MemoryChanged = e.net.reject, e.refusedAt, n.local.limiter.wake
	mc.Refuse, mc.Linking, mc.Question = e.net.auth.refuseLink, e.linking, link.Question
	mc.Keys, mc.Rotates = e.keys, e.net.rotates()
	mc.Settings = e.settings().Bounded()
	mc.NewID, mc.Rejoined = e.newID, e.rejoined
	mc.Persists = n.persistence.store != nil
	mc.Exact, mc.ExactMessage, mc.InForce = e.exactNames(), e.receiveExact, func() []string { return n.exact.inForce(&e.net) }
	if e.net.group.IsValid() {
		mc.Group = e.net.group.String()
	}
	return mc
}

func (e *endpoint) repairConfig() repair.Config {
	c := repair.Config{Unidentified: e.unidentified}
	if network, ok := e.n.local.network.(promptNetwork); ok {
		c.Settle = network.DiscoveryTime()
	}
	if e.c.Standalone {
		c.Settle = time.Nanosecond // there are no peers to look for; 0 would be the default
	}
	return c
}

// siblings are the node's other endpoints that are found by discovery.
func (n *Node) siblings(of string) (out []cache.Sibling) {
	for _, a := range n.local.ccf.Auxiliaries {
		if a.Lateral != nil && a.Name != of && a.Lateral.UdpDiscoveryEnabled && !a.Lateral.ListenOnly {
			out = append(out, cache.Sibling{Endpoint: a.Name, Cluster: clusterOf(a.Lateral),
				Group: a.Lateral.Group(), Receive: a.Lateral.Receive})
		}
	}
	return out
}

// run serves the endpoint until ctx ends.
func (e *endpoint) run(ctx context.Context) error {
	defer e.net.closeSockets()
	defer e.prober.Close()
	g, ctx := errgroup.WithContext(ctx)
	// Discovery and its sockets outlive the links by the goodbye.
	found, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	if e.net.runConn != nil {
		g.Go(func() error { return e.net.runConn(found) })
	}
	g.Go(func() error {
		err := e.net.disc.Run(found)
		if err != nil {
			e.n.local.log.Error("discovery stopped", "endpoint", e.name, "error", err)
		}
		return err
	})
	g.Go(func() error { return e.net.auth.run(ctx) })
	g.Go(func() error { e.hosts.keepMembership(ctx); return nil })
	g.Go(func() error { e.hosts.seekHosts(ctx); return nil })
	g.Go(func() error { e.hosts.forgetDeparted(ctx); return nil })
	e.net.auth.logStart()
	if e.java != nil {
		g.Go(func() error { return e.java.run(ctx) })
	}
	g.Go(func() error { defer stop(); return e.mesh.Run(ctx) })
	if err := g.Wait(); err != nil && ctx.Err() == nil {
		return fmt.Errorf("endpoint %s: %w", e.name, err)
	}
	return nil
}
