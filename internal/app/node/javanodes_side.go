// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"lateral/cache"
	"lateral/ccf"
	"lateral/internal/cluster/discovery"
	"lateral/internal/cluster/jcs"
	"lateral/internal/regions/jcs/link"
)

// A javaSide is an endpoint's part in a cluster of Java nodes: what is announced to them, the
// nodes they announce, and the links.
type javaSide struct {
	e         *netEndpoint
	regions   javaRegions
	links     *link.Links
	requester atomic.Int64 // by which announcements name this node: the endpoint's id
	ser       jcs.Serializer
	gen       *jcs.Generation // that of the ccf

	mu    sync.Mutex        // guards what follows
	gens  []*jcs.Generation // announced to: the ccf's, and those heard
	nodes map[string]javaNode
	mute  map[int64]*muteNode       // by requester
	seen  map[int64]*cache.JavaNode // by requester, see java_nodes.go
	port  int                       // announced to JCS 2 and later
	fresh net.Listener              // of that port, if it is not the endpoint's

	heardOwnFamily bool // a datagram of the family of gen has arrived
}

// javaRegions are the regions of the endpoint, as link.Config takes them.
type javaRegions struct {
	all     func() []link.Region
	find    func(name string) (link.Region, bool)
	changed func()
}

// A javaNode is what was heard of one that shares a region with us.
type javaNode struct {
	gen   *jcs.Generation
	ip    netip.Addr
	first time.Time // when this process was first heard
	id    int64
}

// A muteNode has said that it is there, but no region: it has not made any
// yet, and would not say more for 15 to 30 s. It is asked until it does.
type muteNode struct {
	until, next time.Time
	pause       time.Duration
}

// How a muteNode is asked.
const (
	askFirst = 100 * time.Millisecond
	askMost  = 2 * time.Second
	askFor   = 30 * time.Second // by then it has spoken by itself
)

// maxJavaNodes bounds what strangers can have us remember.
const maxJavaNodes = 512

// openJava prepares it. A serializer that can't be spoken turns it off: the
// mesh does not need it, and the result is nil.
func openJava(e *netEndpoint, regions javaRegions, a ccf.Auxiliary, id cache.NodeID, port int) *javaSide {
	ser, err := jcs.NewSerializer(a.Serializer, a.Key, a.Cipher)
	if err != nil {
		e.n.log.Error("Java nodes are not spoken to: "+err.Error(), "endpoint", e.name, "at", a.Where.String())
		return nil
	}
	j := &javaSide{e: e, regions: regions, ser: ser, nodes: map[string]javaNode{}, mute: map[int64]*muteNode{}, seen: map[int64]*cache.JavaNode{}, port: port}
	j.requester.Store(int64(id))
	switch a.Generation {
	case "2":
		j.gen = jcs.JCS2
	case "3":
		j.gen = jcs.JCS3
	case "4":
		j.gen = jcs.JCS4
	default:
		j.gen = jcs.JCS133
		j.gens = append(j.gens, jcs.JCS13) // whose discovery has another class
	}
	j.gens = append(j.gens, j.gen)
	c := e.c
	j.links = link.New(link.Config{Requester: int64(id), Gen: j.gen, Serializer: ser, Receive: c.Receive, Filter: c.FilterRemoveByHashCode, Bridge: c.Bridge, ListenOnly: c.ListenOnly,
		Regions: regions.all, Region: regions.find, Clock: &e.n.clock, Now: e.n.wall, Dial: j.dialJava,
		OpenTime: c.OpenTimeOut, AnswerTime: c.SocketTimeOut, Settle: javaSettle, Changed: regions.changed, Freed: func() { e.disc.Reconsider() }, Logger: e.n.log.With("endpoint", e.name)})
	return j
}

// javaSettle is more than a host takes from a Java node's listener to the last
// of its regions. Measured on 2 cores with a load of 20 to 28, ten starts each, 2
// and 40 regions: JCS 1.3 at most 0.18 s, 2.2.1 0.26 s and 1.35 s, 3.2.1 0.19 s and
// 1.0 s. One that waits for peers which do not answer at all takes longer.
const javaSettle = 2 * time.Second

// run serves the Java side until ctx ends.
func (j *javaSide) run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return j.links.Run(ctx) })
	g.Go(func() error { j.watch(ctx, g); return nil })
	if j.e.c.ListenOnly {
		g.Go(func() error { return j.links.Accept(ctx, allowed{j.e.listener, j.e}) })
	}
	return g.Wait()
}

// watchEvery is how often Java nodes are looked after. One that has heard of us
// dials within freshAfter, unless it believes that it has a connection already.
const (
	watchEvery = 100 * time.Millisecond
	freshAfter = 5 * time.Second
)

// watch forgets Java nodes that fell silent, and announces a fresh port if some
// do not dial the one we have.
func (j *javaSide) watch(ctx context.Context, g *errgroup.Group) {
	tick := time.NewTicker(watchEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if j.askAgain(time.Now()) {
			j.e.disc.Solicit()
		}
		j.links.Expire(j.silence())
		j.forget(j.silence())
		if !j.shunned() {
			continue
		}
		ln, err := j.e.n.network.Listen(j.e.c.TcpListenerHost, 0)
		if err != nil {
			j.e.n.log.Warn("cannot open a fresh port for Java nodes that do not reconnect", "endpoint", j.e.name, "error", err)
			continue
		}
		j.move(ln)
		g.Go(func() error { return j.links.Accept(ctx, allowed{ln, j.e}) })
	}
}

// shunned reports whether Java nodes of JCS 2 or later know of us and do not
// dial. That is what they do with a port at which they once had a connection,
// whatever became of it.
func (j *javaSide) shunned() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.fresh != nil || !j.e.c.Receive {
		return false
	}
	waiting := map[netip.Addr]int{}
	for _, n := range j.nodes {
		if n.gen.Family != jcs.JCS13.Family && !jcs.IsObserver(n.id) && time.Since(n.first) > freshAfter {
			waiting[n.ip]++
		}
	}
	for ip, n := range waiting {
		if j.links.From(ip) < n {
			return true
		}
	}
	return false
}

// move withdraws the port that Java nodes know and announces another.
func (j *javaSide) move(ln net.Listener) {
	front, alone := j.also(discovery.Withdraw)
	for _, b := range append(front, alone...) {
		j.e.conn.Send(b)
	}
	j.mu.Lock()
	j.fresh = ln
	if a, ok := ln.Addr().(*net.TCPAddr); ok {
		j.port = a.Port
	}
	j.mu.Unlock()
	j.e.n.log.Info("Java nodes do not reconnect after this node's restart: a fresh port is announced to them",
		"endpoint", j.e.name, "port", j.port)
	j.e.disc.Announce()
}

// status adds the Java nodes to what the mesh says.
func (j *javaSide) status(st *cache.EndpointStatus) {
	links, down := j.links.Status()
	for i := range links {
		links[i].From = cache.Party{Host: j.e.n.host, Service: j.e.n.service, Endpoint: j.e.name, Addr: links[i].Local, PID: j.e.n.pid}
	}
	st.Links = append(st.Links, links...)
	st.JavaDown, st.JavaNodes = down, j.known()
	if j.e.c.ListenOnly {
		st.ListenOnly, st.Observed = true, j.links.Observed()
		st.Listen = j.e.listener.Addr().String()
		st.Members[0].Addr, st.Members[0].Receive, st.Members[0].Role = st.Listen, true, "observer"
	}
	st.JavaLosses, st.Relayed = j.links.Losses()
	for k, v := range j.links.Counters() {
		st.Counters[k] = v
	}
}

// javaMay reports whether an endpoint speaks with Java nodes at all.
func javaMay(c *ccf.Lateral) bool {
	return !c.Standalone && (!c.Secured() || c.AllowUnauthenticatedJCS)
}

// javaFrom reports whether a Java node may be at an address.
func javaFrom(c *ccf.Lateral, a netip.Addr) bool {
	a = a.Unmap().WithZone("")
	return !c.Secured() || len(c.AllowJCSFrom) == 0 || slices.ContainsFunc(c.AllowJCSFrom, func(p netip.Prefix) bool { return p.Contains(a) })
}

// javaHere reports whether Java nodes may be on this host only. Nothing is announced to them
// then: multicast would show the names of regions to the whole segment.
func javaHere(c *ccf.Lateral) bool {
	return c.Secured() && len(c.AllowJCSFrom) > 0 && !slices.ContainsFunc(c.AllowJCSFrom, func(p netip.Prefix) bool { return !p.Addr().IsLoopback() })
}

// serveJava is handed connections that are not the mesh's.
func (j *javaSide) serveJava(ctx context.Context, conn net.Conn, head []byte) {
	e := j.e
	a, err := netip.ParseAddrPort(conn.RemoteAddr().String())
	if e.c.Secured() && (err != nil || !javaFrom(e.c, a.Addr())) {
		conn.Close()
		if err == nil {
			e.auth.refuse(a.Addr(), fmt.Errorf("it speaks as a Java node, which AllowJCSFrom does not allow from there"))
		}
		return
	}
	j.links.Serve(ctx, conn, head)
}

// An allowed listener accepts connections only from where Java nodes may be.
type allowed struct {
	net.Listener
	e *netEndpoint
}

func (l allowed) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil || !l.e.c.Secured() {
			return conn, err
		}
		if a, err := netip.ParseAddrPort(conn.RemoteAddr().String()); err == nil && javaFrom(l.e.c, a.Addr()) {
			return conn, nil
		}
		conn.Close()
	}
}

// dialJava connects to a Java node, if one may be where the address leads to.
func (j *javaSide) dialJava(ctx context.Context, addr string) (net.Conn, error) {
	e := j.e
	conn, err := e.n.network.Dial(ctx, addr)
	if err != nil || !e.c.Secured() {
		return conn, err
	}
	if a, err := netip.ParseAddrPort(conn.RemoteAddr().String()); err != nil || !javaFrom(e.c, a.Addr()) {
		conn.Close()
		return nil, link.ErrUnspoken
	}
	return conn, nil
}
