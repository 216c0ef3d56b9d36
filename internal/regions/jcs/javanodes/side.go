// SPDX-License-Identifier: Apache-2.0

// Package javanodes finds the nodes of Apache JCS, and announces an endpoint to them. Package link has the connections.
package javanodes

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
	"lateral/internal/cluster/endpoints"
	"lateral/internal/cluster/jcs"
	"lateral/internal/regions/jcs/link"
)

// A Side is an endpoint's part in a cluster of Java nodes: what is announced to them, the
// nodes they announce, and the links.
type Side struct {
	e         *endpoints.Endpoint
	regions   Regions
	Links     *link.Links
	Requester atomic.Int64 // by which announcements name this node: the endpoint's id
	ser       jcs.Serializer
	gen       *jcs.Generation // that of the ccf

	mu            sync.Mutex        // guards what follows
	gens          []*jcs.Generation // announced to: the ccf's, and those heard
	nodes         map[string]javaNode
	regionless    map[int64]*regionlessNode // by requester
	seen          map[int64]*cache.JavaNode // by requester, see discovery.go
	port          int                       // announced to JCS 2 and later
	extraListener net.Listener              // of that port, if it is not the endpoint's

	heardOwnFamily bool // a datagram of the family of gen has arrived
}

// Regions are the regions of the endpoint, as link.Config takes them.
type Regions struct {
	All     func() []link.Region
	Find    func(name string) (link.Region, bool)
	Changed func()
}

// A JavaNode is what was heard of one that shares a region with us.
type javaNode struct {
	gen   *jcs.Generation
	ip    netip.Addr
	first time.Time // when this process was first heard
	id    int64
}

// A regionlessNode has said that it is there, but no region: it has not made any
// yet, and would not say more for 15 to 30 s. It is asked until it does.
type regionlessNode struct {
	until, next time.Time
	pause       time.Duration
}

// How a regionlessNode is asked.
const (
	askFirst    = 100 * time.Millisecond
	maxAskPause = 2 * time.Second
	askFor      = 30 * time.Second // by then it has spoken by itself
)

// maxJavaNodes bounds what strangers can have us remember.
const maxJavaNodes = 512

// Open prepares a Side. A serializer that can't be spoken turns it off: the
// mesh does not need it, and the result is nil.
func Open(e *endpoints.Endpoint, regions Regions, a ccf.Auxiliary, id cache.NodeID, port int) *Side {
	ser, err := jcs.NewSerializer(a.Serializer, a.Key, a.Cipher)
	if err != nil {
		e.Process.Log.Error("Java nodes are not spoken to: "+err.Error(), "endpoint", e.Name, "at", a.Where.String())
		return nil
	}
	j := &Side{e: e, regions: regions, ser: ser, nodes: map[string]javaNode{}, regionless: map[int64]*regionlessNode{}, seen: map[int64]*cache.JavaNode{}, port: port}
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
		j.gens = append(j.gens, jcs.JCS13) // whose discovery has another class
	}
	j.gens = append(j.gens, j.gen)
	c := e.Config
	j.Links = link.New(link.Config{Requester: int64(id), Gen: j.gen, Serializer: ser, Receive: c.Receive, Filter: c.FilterRemoveByHashCode, Bridge: c.Bridge, ListenOnly: c.ListenOnly,
		Regions: regions.All, Region: regions.Find, Clock: &e.Process.Clock, Now: e.Process.Wall, Dial: j.dialJava,
		OpenTime: c.OpenTimeOut, AnswerTime: c.SocketTimeOut, Settle: javaSettle, Changed: regions.Changed, Freed: func() { e.Discoverer.Reconsider() }, Logger: e.Process.Log.With("endpoint", e.Name)})
	return j
}

// javaSettle is more than a host takes from a Java node's listener to the last
// of its regions. Measured on 2 cores with a load of 20 to 28, ten starts each, 2
// and 40 regions: JCS 1.3 at most 0.18 s, 2.2.1 0.26 s and 1.35 s, 3.2.1 0.19 s and
// 1.0 s. One that waits for peers which do not answer at all takes longer.
const javaSettle = 2 * time.Second

// Run serves the Java side until ctx ends.
func (j *Side) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return j.Links.Run(ctx) })
	g.Go(func() error { j.watch(ctx, g); return nil })
	if j.e.Config.ListenOnly {
		g.Go(func() error { return j.Links.Accept(ctx, filteredListener{j.e.Listener, j.e}) })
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
func (j *Side) watch(ctx context.Context, g *errgroup.Group) {
	tick := time.NewTicker(watchEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if j.askAgain(time.Now()) {
			j.e.Discoverer.Solicit()
		}
		j.Links.Expire(j.memberTimeout())
		j.expireSeen(j.memberTimeout())
		if !j.needsNewPort() {
			continue
		}
		ln, err := j.e.Process.Network.Listen(j.e.Config.TcpListenerHost, 0)
		if err != nil {
			j.e.Process.Log.Warn("cannot open a fresh port for Java nodes that do not reconnect", "endpoint", j.e.Name, "error", err)
			continue
		}
		j.switchPort(ln)
		g.Go(func() error { return j.Links.Accept(ctx, filteredListener{ln, j.e}) })
	}
}

// needsNewPort reports whether Java nodes of JCS 2 or later know of us and do not
// dial. That is what they do with a port at which they once had a connection,
// whatever became of it.
func (j *Side) needsNewPort() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.extraListener != nil || !j.e.Config.Receive {
		return false
	}
	waiting := map[netip.Addr]int{}
	for _, n := range j.nodes {
		if n.gen.Family != jcs.JCS13.Family && !jcs.IsObserver(n.id) && time.Since(n.first) > freshAfter {
			waiting[n.ip]++
		}
	}
	for ip, n := range waiting {
		if j.Links.From(ip) < n {
			return true
		}
	}
	return false
}

// switchPort withdraws the port that Java nodes know and announces another.
func (j *Side) switchPort(ln net.Listener) {
	front, alone := j.Also(discovery.Withdraw)
	for _, b := range append(front, alone...) {
		j.e.Conn.Send(b)
	}
	j.mu.Lock()
	j.extraListener = ln
	if a, ok := ln.Addr().(*net.TCPAddr); ok {
		j.port = a.Port
	}
	j.mu.Unlock()
	j.e.Process.Log.Info("Java nodes do not reconnect after this node's restart: a fresh port is announced to them",
		"endpoint", j.e.Name, "port", j.port)
	j.e.Discoverer.Announce()
}

// Status adds the Java nodes to what the mesh says.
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
	}
	st.JavaLosses, st.Relayed = j.Links.Losses()
	for k, v := range j.Links.Counters() {
		st.Counters[k] = v
	}
}

// Spoken reports whether an endpoint speaks with Java nodes at all.
func Spoken(c *ccf.Lateral) bool {
	return !c.Standalone && (!c.Secured() || c.AllowUnauthenticatedJCS)
}

// javaAllowedFrom reports whether a Java node may be at an address.
func javaAllowedFrom(c *ccf.Lateral, a netip.Addr) bool {
	a = a.Unmap().WithZone("")
	return !c.Secured() || len(c.AllowJCSFrom) == 0 || slices.ContainsFunc(c.AllowJCSFrom, func(p netip.Prefix) bool { return p.Contains(a) })
}

// javaLoopbackOnly reports whether Java nodes may be on this host only. Nothing is announced to them
// then: multicast would show the names of regions to the whole segment.
func javaLoopbackOnly(c *ccf.Lateral) bool {
	return c.Secured() && len(c.AllowJCSFrom) > 0 && !slices.ContainsFunc(c.AllowJCSFrom, func(p netip.Prefix) bool { return !p.Addr().IsLoopback() })
}

// Serve is handed connections that are not the mesh's.
func (j *Side) Serve(ctx context.Context, conn net.Conn, head []byte) {
	e := j.e
	a, err := netip.ParseAddrPort(conn.RemoteAddr().String())
	if e.Config.Secured() && (err != nil || !javaAllowedFrom(e.Config, a.Addr())) {
		conn.Close()
		if err == nil {
			e.Auth.Refuse(a.Addr(), fmt.Errorf("it speaks as a Java node, which AllowJCSFrom does not allow from there"))
		}
		return
	}
	j.Links.Serve(ctx, conn, head)
}

// An filteredListener listener accepts connections only from where Java nodes may be.
type filteredListener struct {
	net.Listener
	e *endpoints.Endpoint
}

func (l filteredListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil || !l.e.Config.Secured() {
			return conn, err
		}
		if a, err := netip.ParseAddrPort(conn.RemoteAddr().String()); err == nil && javaAllowedFrom(l.e.Config, a.Addr()) {
			return conn, nil
		}
		conn.Close()
	}
}

// dialJava connects to a Java node, if one may be where the address leads to.
func (j *Side) dialJava(ctx context.Context, addr string) (net.Conn, error) {
	e := j.e
	conn, err := e.Process.Network.Dial(ctx, addr)
	if err != nil || !e.Config.Secured() {
		return conn, err
	}
	if a, err := netip.ParseAddrPort(conn.RemoteAddr().String()); err != nil || !javaAllowedFrom(e.Config, a.Addr()) {
		conn.Close()
		return nil, link.ErrUnspoken
	}
	return conn, nil
}
