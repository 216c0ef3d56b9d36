// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"golang.org/x/sync/errgroup"

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/cluster/discovery"
	"lateral/internal/cluster/endpoints"
	"lateral/internal/cluster/jcs"
	"lateral/internal/cluster/mesh"
	"lateral/internal/cluster/mesh/survey"
	"lateral/internal/cluster/nodeenv"
	"lateral/internal/cluster/remembered"
	"lateral/internal/db/membership"
	"lateral/internal/db/replication"
	"lateral/internal/db/replication/transport"
	"lateral/internal/db/settingstore"
	"lateral/internal/regions/cached"
	"lateral/internal/regions/fetch"
	"lateral/internal/regions/jcs/javanodes"
	"lateral/internal/regions/jcs/link"
	"lateral/internal/regions/lease"
	"lateral/internal/regions/repair"
	"lateral/internal/regions/supervisor"
	"lateral/internal/storage/changelog"
)

// An endpoint is the node's network presence for one lateral auxiliary of the cache.ccf: a TCP
// listener, a discovery group, the links to peers, and the log of changes in the regions that use
// it.
type endpoint struct {
	cached.Peers
	hosts membership.List
	n     *Node
	name  string
	c     *ccf.Lateral

	mesh           *mesh.Mesh
	replicator     *replication.Replicator // nil unless isOrdered
	gossip         *settingstore.Gossip    // exchanges the shared settings; nil unless isOrdered
	log            *changelog.Log
	replicationLog *changelog.Log // the log of the databases; nil unless isOrdered
	prober         link.Prober
	remembered     *remembered.Keeper // nil unless the endpoint may have peers and cache regions

	hadRecord bool // the file membership.ViewFile existed at startup

}

// openEndpoint opens the sockets of a lateral auxiliary, and connects its discovery, mesh and
// protocols. Nothing is served until run is called.
func (n *Node) openEndpoint(ctx context.Context, a ccf.Auxiliary) (*endpoint, error) {
	e := &endpoint{n: n, name: a.Name, c: a.Lateral, prober: link.Prober{Dial: n.local.Network.Dial}}
	e.Net = endpoints.Endpoint{Owner: e, Process: &n.local, Name: e.name, Config: e.c, SecretDir: e.secretDir(ctx)}
	e.hosts = membership.List{Net: &e.Net, Registry: &n.registry, Owner: e, Persists: e.orderedFiles() != nil}
	e.prober.ExpectsJava = e.expectsJava
	var err error
	e.Net.Auth, err = e.Net.OpenAuthenticator()
	if err != nil {
		return nil, err
	}
	port, err := e.Net.OpenSockets()
	if err != nil {
		e.Net.CloseSockets()
		return nil, err
	}
	id := e.newID()
	self := discovery.Self{ID: id, Node: n.local.Clock.Node, Cluster: e.Net.Cluster(), Host: n.local.Host, Service: n.local.Service, Endpoint: e.name,
		PID: n.local.PID, Port: port, AdvertiseHost: e.c.AdvertiseHost, Receive: e.Net.Listener != nil && !e.isLightPeer()}
	// Add the JCS protocol, if the settings allow Java nodes as peers.
	if javanodes.Enabled(e.c) {
		e.Java = javanodes.Open(&e.Net, javanodes.Regions{All: e.javaRegions, Find: e.javaRegion}, a, id, port)
	}
	if e.Java == nil && e.c.ListenOnly {
		e.Net.CloseSockets()
		return nil, fmt.Errorf("%s: ListenOnly: %s cannot hear Java nodes with these settings; the log says why", e.c.Where["ListenOnly"], e.name)
	}
	// Set up discovery, which finds peers by multicast, from the configured list, and through DNS.
	dc := discovery.Config{Self: self, Conn: e.Net.Conn, Static: e.c.TcpServers, DNS: e.c.DnsPeers,
		Ring: e.Net.Auth.Ring, Refuse: e.Net.Auth.Refuse, AnnounceInterval: e.c.AnnounceInterval, MemberTimeout: e.c.MemberTimeout, Log: n.local.Log.With("endpoint", e.name)}
	dc.Rejected, dc.AllowPlain, dc.Admit = e.Net.Reject, e.Net.Auth.Optional(), e.Net.Admit
	dc.Resolver, _ = n.local.Network.(discovery.Resolver) // a simulated network has its own DNS
	if e.Java != nil {
		dc.JCSMessages, dc.Alien = e.Java.Datagrams, e.Java.HandleDatagram
	}
	if e.isOrdered() {
		dc.Hint = func(addr string) { e.mesh.Dialer().Hint(addr) }
	}
	dc.Observe = e.c.ListenOnly
	if dc.Observe {
		dc.Static, dc.DNS = nil, nil // a listen-only endpoint never dials
	}
	e.Net.Discoverer = discovery.New(dc)
	e.Net.Discoverer.Suggest(e.hosts.Required())
	e.Net.Outages = &mesh.OutageTracker{Directory: meshDirectory{e.Net.Discoverer, e}, Settle: e.c.HeartbeatInterval}
	e.log = changelog.New(n.local.Clock.Node, int(e.c.LogBytes))
	mc := e.meshConfig(id)
	e.mesh = mesh.New(mc)
	e.Net.Mesh = e.mesh
	// An endpoint with databases also gets the replicator and its log, and serves the requests that
	// other hosts forward to the primary.
	if e.isOrdered() {
		e.replicationLog = changelog.New(changelog.NoOwner, int(e.c.LogBytes))
		e.replicator = transport.Attach(e.mesh, transport.Config{Atomic: n.Atomic()})
		n.dbs.Owner, n.dbs.Net, n.dbs.Replicator, n.dbs.Files = e, &e.Net, e.replicator, e.orderedFiles()
		e.hosts.Replicator = e.replicator
		e.gossip = settingstore.NewGossip(e.mesh, n.shared)
		e.mesh.On.LinkReleased.Add(e.hosts.ForgetRemoved)
		e.mesh.On.SharesChanged.Add(n.noteOtherModes)
		e.serveRequests()
	}
	e.mesh.On.LinkUp.Add(e.Net.Auth.ForgetLinked)
	e.mesh.On.ProcessEnded.Add(n.holds.Exited)
	if e.Java != nil {
		e.Java.Links.Follow(mc.Log)
		e.mesh.On.LinkUp.Add(func(l *mesh.Link) { e.Java.Links.Recheck(l.Addrs()) })
	}
	e.registerProtocols()
	e.registerRotation(ctx)
	e.rememberPeers(ctx)
	return e, nil
}

// registerProtocols registers the protocols that run on the mesh's links.
func (e *endpoint) registerProtocols() {
	c := supervisor.Config{MemoryChanged: e.n.local.Limiter.Wake}
	if e.replicator != nil {
		c.DatabasesLoaded = e.replicator.Views.SetLoaded
	}
	e.Supervisor = supervisor.New(e.mesh, c)
	e.Leases = lease.New(e.mesh, cached.LeaseOf(e.n.local.CCF, e.name))
	e.Voters = lease.NewVoters(e.mesh, e.Supervisor.Excluded)
	e.n.bus.Attach(e.mesh)
	e.Repairer = repair.New(e.mesh, e.Supervisor, e.repairConfig())
	e.Fetcher = fetch.New(e.mesh, e.Supervisor, fetch.Config{Timeout: e.c.SocketTimeOut, Unmerged: e.Repairer.Unmerged})
	e.Inspector = survey.New(e.mesh, survey.Config{Probe: e.Net.Surveyed, History: e.n.recording.answer, Hosts: e.hostsToVerify, Committed: e.awaitCommitted})
}

// newID returns a new random ID by which peers know the endpoint. A listen-only endpoint gets an ID
// from the range reserved for observers.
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

// meshConfig builds the configuration of the endpoint's mesh, whose callbacks lead back to the
// node.
func (e *endpoint) meshConfig(id cache.NodeID) mesh.Config {
	n, c := e.n, e.c
	mc := mesh.Config{Message: n.questions.Deliver, ID: id, Node: n.local.Clock.Node, Cluster: e.Net.Cluster(), Host: n.local.Host, Service: n.local.Service, Endpoint: e.name,
		PID: n.local.PID, Advertise: e.Net.Advertise(), Receive: c.Receive, Siblings: n.siblings(e.name), Listener: e.Net.Listener, Dial: e.Net.Dial,
		Log: e.log, Directory: e.Net.Outages, Regions: e.regions, Region: e.region, Offered: e.createOffered,
		Started: n.local.Started, Heartbeat: c.HeartbeatInterval, LinkTimeout: c.LinkTimeout, OpenTimeout: c.OpenTimeOut,
		Clock: &n.local.Clock, MaxSkew: c.MaxClockSkew, Now: n.local.Wall, HeardClock: n.receiveClock, Logger: n.local.Log.With("endpoint", e.name)}
	// Java nodes connect to the same listener, so the mesh passes their connections on.
	if e.Java != nil {
		mc.Other, mc.Followed = e.Java.Serve, func() bool { return e.Java.Links.HasPeers() || e.remembered.OwesJava() }
	}
	if c.ListenOnly {
		// a listen-only endpoint accepts connections only through the JCS protocol
		mc.Listener, mc.Receive = nil, false
	}
	if e.isLightPeer() {
		mc.LightPeer, mc.Receive = true, false
	}
	if e.Net.Auth.Guard != nil {
		mc.Guard, mc.AllowPlain = e.Net.Auth.Guard, e.Net.Auth.Optional()
	}
	if e.isOrdered() {
		mc.Shared = &n.local.Time
	}
	mc.Rejected, mc.Refused = e.Net.Reject, e.RefusedAt
	mc.Refuse, mc.Linking, mc.Question = e.Net.Auth.RefuseLink, e.beforeLink, link.ProbeFrame
	mc.Admit = e.Net.Admit
	mc.Keys, mc.Rotates, mc.SecretStore = e.keyCount, e.Net.Rotates(), e.Net.SecretStore()
	settings := e.Settings()
	settings.Profile = n.ownProfile()
	mc.Settings = mesh.BoundedSettings(settings)
	mc.NewID, mc.Rejoined = e.newID, e.rejoined
	mc.Persists = n.persistence.store != nil
	if e.Net.Group.IsValid() {
		mc.Group = e.Net.Group.String()
	}
	return mc
}

func (e *endpoint) repairConfig() repair.Config {
	c := repair.Config{Unidentified: e.unidentified}
	if network, ok := e.n.local.Network.(nodeenv.FastDiscoveryNetwork); ok {
		c.Settle = network.DiscoveryTime()
	}
	if e.c.Standalone {
		c.Settle = time.Nanosecond // there are no peers to look for, and 0 would select the default
	}
	return c
}

// siblings returns the node's endpoints that use UDP discovery, except for the named one and the
// listen-only ones.
func (n *Node) siblings(of string) (out []cache.Sibling) {
	for _, a := range n.local.CCF.Auxiliaries {
		if a.Lateral != nil && a.Name != of && a.Lateral.UdpDiscoveryEnabled && !a.Lateral.ListenOnly {
			out = append(out, cache.Sibling{Endpoint: a.Name, Cluster: endpoints.ClusterOf(a.Lateral),
				Group: a.Lateral.Group(), Receive: a.Lateral.Receive})
		}
	}
	return out
}

// run serves the endpoint until ctx ends.
func (e *endpoint) run(ctx context.Context) error {
	defer e.Net.CloseSockets()
	defer e.prober.Close()
	g, ctx := errgroup.WithContext(ctx)
	// Discovery and its sockets get their own context. They must keep running until the mesh has
	// stopped, so that the goodbye message can still be sent.
	found, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	if e.Net.RunConn != nil {
		g.Go(func() error { return e.Net.RunConn(found) })
	}
	g.Go(func() error {
		err := e.Net.Discoverer.Run(found)
		if err != nil {
			e.n.local.Log.Error("discovery stopped", "endpoint", e.name, "error", err)
		}
		return err
	})
	g.Go(func() error { return e.Net.Auth.Run(ctx) })
	g.Go(func() error { e.hosts.KeepMembership(ctx); return nil })
	g.Go(func() error { e.hosts.SeekHosts(ctx); return nil })
	g.Go(func() error { e.hosts.ForgetDeparted(ctx); return nil })
	g.Go(func() error { e.forgetMissing(ctx); return nil })
	e.Net.Auth.LogStart()
	if e.Java != nil {
		g.Go(func() error { return e.Java.Run(ctx) })
	}
	g.Go(func() error { defer stop(); return e.mesh.Run(ctx) })
	if err := g.Wait(); err != nil && ctx.Err() == nil {
		return fmt.Errorf("endpoint %s: %w", e.name, err)
	}
	return nil
}
