// SPDX-License-Identifier: Apache-2.0

// Package javanodes discovers Apache JCS nodes ("Java nodes") by UDP multicast, and announces a
// Lateral endpoint to them. The TCP connections with those nodes are managed by package link.
package javanodes

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/base/sleep"
	"lateral/internal/cluster/endpoints"
	"lateral/internal/cluster/jcs"
	"lateral/internal/cluster/netconn"
	"lateral/internal/regions/jcs/link"
)

// A Side is the part of an endpoint that faces Java nodes. It announces the endpoint to them,
// tracks the nodes that it discovers, and owns the links to them.
type Side struct {
	e         *endpoints.Endpoint
	regions   Regions
	Links     *link.Links
	Requester atomic.Int64 // the endpoint's ID, which identifies this node in JCS announcements
	ser       jcs.Serializer
	gen       *jcs.Generation // the JCS version configured in the ccf file

	heard chan struct{} // wakes watch when a Java node has been heard or recalled

	portCursor int // selects the last port of ReconnectPorts that was opened; used only by watch

	mu sync.Mutex // guards what follows
	// JCS versions to announce to: the configured one, and those of received datagrams
	gens           []*jcs.Generation
	regionless     map[int64]*regionlessNode // nodes that have announced no regions yet, by node ID
	seen           map[int64]*cache.JavaNode // all recent senders, for the status report; by requester ID
	port           int                       // the port announced to JCS 2 and later
	extraJCS13Port int                       // announced to JCS 1.3 in addition to the endpoint's port, if not 0; see fresh_port.go

	// a datagram of the configured JCS version has arrived (1.3 and 1.3.3 count as one)
	heardOwnFamily bool
}

// Regions gives access to the endpoint's regions. The fields correspond to Regions and Region
// in link.Config.
type Regions struct {
	All  func() []link.Region
	Find func(name string) (link.Region, bool)
}

// A regionlessNode is a Java node that announced itself before it had created any regions. Its next
// announcement would take 15 to 30 s, so it is sent REQUESTs until it lists some.
type regionlessNode struct {
	until, next time.Time
	pause       time.Duration
}

// The backoff between REQUESTs for a regionlessNode.
const (
	askFirst    = 100 * time.Millisecond
	maxAskPause = 2 * time.Second
	askFor      = 30 * time.Second // by then the node has sent its next regular announcement
)

// maxJavaNodes bounds each table of nodes, because anyone can send discovery datagrams.
const maxJavaNodes = 512

// Open creates a Side for an endpoint. If the configured serializer is unsupported, it logs an
// error and returns nil. The endpoint then runs without Java nodes, since the mesh does not need
// the serializer.
func Open(e *endpoints.Endpoint, regions Regions, a ccf.Auxiliary, id cache.NodeID, port int) *Side {
	ser, err := jcs.NewSerializer(a.Serializer, a.Key, a.Cipher)
	if err != nil {
		e.Process.Log.Error("communication with Java nodes is disabled: "+err.Error(), "endpoint", e.Name, "at", a.Where.String())
		return nil
	}
	j := &Side{e: e, heard: make(chan struct{}, 1), regions: regions, ser: ser, regionless: map[int64]*regionlessNode{}, seen: map[int64]*cache.JavaNode{}, port: port}
	j.Requester.Store(int64(id))
	switch a.Generation {
	case "2":
		j.gen = jcs.JCS2
	case "3":
		j.gen = jcs.JCS3
	case "4":
		j.gen = jcs.JCS4
	default:
		j.gen = jcs.JCS133
		j.gens = append(j.gens, jcs.JCS13) // JCS 1.3 uses a different class for discovery messages
	}
	j.gens = append(j.gens, j.gen)
	c := e.Config
	j.Links = link.New(link.Config{Requester: int64(id), Gen: j.gen, Serializer: ser, Receive: c.Receive, Filter: c.FilterRemoveByHashCode, Bridge: c.Bridge, ListenOnly: c.ListenOnly,
		Regions: regions.All, Region: regions.Find, Clock: &e.Process.Clock, Now: e.Process.Wall, Dial: j.dialJava,
		OpenTime: c.OpenTimeOut, AnswerTime: c.SocketTimeOut, Settle: javaSettle, Freed: func() { e.Discoverer.Reconsider() }, Logger: e.Process.Log.With("endpoint", e.Name)})
	return j
}

// javaSettle exceeds the time that a Java node needs between opening its listener and creating its
// last region. These maximums were measured over ten starts each, on 2 cores with a load average of
// 20 to 28:
//
//	JCS 1.3     0.18 s with 2 or 40 regions
//	JCS 2.2.1   0.26 s with 2 regions, 1.35 s with 40
//	JCS 3.2.1   0.19 s with 2 regions, 1.0 s with 40
//
// A node that waits for unresponsive peers takes longer.
const javaSettle = 2 * time.Second

// Run maintains the links to Java nodes until ctx is canceled.
func (j *Side) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return j.Links.Run(ctx) })
	g.Go(func() error { j.watch(ctx, g); return nil })
	if j.e.Config.ListenOnly {
		g.Go(func() error { return j.Links.Accept(ctx, filteredListener{j.e.Listener, j}) })
	}
	return g.Wait()
}

// watchEvery is the interval of the periodic checks in watch. idleWatchEvery applies while no Java node is
// known, as in most clusters.
const (
	watchEvery     = 100 * time.Millisecond
	idleWatchEvery = 5 * time.Second
)

// watch runs the periodic checks. It repeats discovery requests, forgets Java nodes that have
// stopped announcing themselves, and opens a new port if some nodes do not dial the current one.
func (j *Side) watch(ctx context.Context, g *errgroup.Group) {
	unicast, unconnectedSince := map[string]unicastState{}, map[string]time.Time{}
	forFramed, forJCS13 := newFreshPort(framedPatience, 0), newFreshPort(jcs13Patience, firstRetryPause)
	if j.e.Config.ReconnectPorts.Len() > 0 { // a node may know the first port from an earlier process
		forFramed.schedule.retryPause = firstRetryPause
	}
	for {
		if !j.knowsNodes() {
			sleep.Until(ctx, j.heard, idleWatchEvery)
		}
		if sleep.For(ctx, watchEvery); ctx.Err() != nil {
			return
		}
		if j.askAgain(time.Now()) {
			j.e.Discoverer.Solicit()
		}
		j.Links.Expire(j.memberTimeout())
		j.expireSeen(j.memberTimeout())
		j.offerFreshPorts(ctx, g, forFramed, forJCS13)
		j.announceDirectly(time.Now(), unicast)
		j.dropAfterMissedRemovals(time.Now(), unconnectedSince)
	}
}

func (j *Side) knowsNodes() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.Links.HasPeers() || len(j.seen)+len(j.regionless) > 0
}

// Status adds the Java nodes and their links to the endpoint's status.
func (j *Side) Status(st *cache.EndpointStatus) {
	links, down := j.Links.Status()
	for i := range links {
		links[i].From = cache.Party{Host: j.e.Process.Host, Service: j.e.Process.Service, Endpoint: j.e.Name, Addr: links[i].Local, PID: j.e.Process.PID}
	}
	st.Links = append(st.Links, links...)
	st.JavaDown, st.JavaNodes = down, j.announcedNodes()
	if j.e.Config.ListenOnly {
		st.ListenOnly, st.Observed = true, j.Links.Observed()
		st.Listen = j.e.Listener.Addr().String()
		st.Members[0].Addr, st.Members[0].Receive, st.Members[0].Role = st.Listen, true, "observer"
	} else { // a listen-only endpoint reports its unconnected nodes in JavaDown instead
		for _, n := range j.unconnected() {
			st.JavaUnconnected = append(st.JavaUnconnected, n.UnconnectedJavaNode)
		}
	}
	st.JavaRejectedPuts = j.Links.RejectedPuts()
	st.JavaLosses, st.Relayed = j.Links.Losses()
	for k, v := range j.Links.Counters() {
		st.Counters[k] = v
	}
}

// Enabled reports whether an endpoint with this configuration talks to Java nodes.
func Enabled(c *ccf.Lateral) bool {
	return !c.Standalone && (!c.Secured() || c.AllowUnauthenticatedJCS)
}

// admits reports whether the configuration allows a Java node at an address.
func (j *Side) admits(a netip.Addr) bool { return j.e.Config.AdmitsJava(a, j.e.Process.HasIP) }

// javaLoopbackOnly reports whether Java nodes are allowed only on this host. In that case no JCS
// announcements are sent, because multicast would reveal the region names to the whole network
// segment.
func javaLoopbackOnly(c *ccf.Lateral) bool {
	return c.AllowUnauthenticatedJCS && len(c.AllowJCSFrom) > 0 && !slices.ContainsFunc(c.AllowJCSFrom, func(p netip.Prefix) bool { return !p.Addr().IsLoopback() })
}

// errNotAdmitted is the reason for refusing a connection from a Java node.
var errNotAdmitted = errors.New("it speaks as a Java node, which is not admitted from there; see AllowJCSFrom and " + ccf.AllowVariable)

// Serve handles an incoming connection that does not use the mesh protocol. It rejects the addresses at
// which Java nodes are not allowed.
func (j *Side) Serve(ctx context.Context, conn net.Conn, head []byte) {
	if from := netconn.RemoteIP(conn); !j.admits(from) {
		conn.Close()
		j.e.Auth.Refuse(from, errNotAdmitted)
		return
	}
	j.Links.Serve(ctx, conn, head)
}

// A filteredListener accepts connections only from addresses at which Java nodes are allowed.
type filteredListener struct {
	net.Listener
	j *Side
}

func (l filteredListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil || l.j.admits(netconn.RemoteIP(conn)) {
			return conn, err
		}
		conn.Close()
	}
}

// dialJava connects to a Java node. It returns link.ErrJavaNotEnabled if Java nodes are not allowed at the
// resolved address.
func (j *Side) dialJava(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := j.e.Process.Network.Dial(ctx, addr)
	if err != nil || j.admits(netconn.RemoteIP(conn)) {
		return conn, err
	}
	conn.Close()
	j.e.NoteOutsider(netconn.RemoteIP(conn), true)
	return nil, link.ErrJavaNotEnabled
}
