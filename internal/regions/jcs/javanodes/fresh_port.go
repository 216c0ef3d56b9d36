// SPDX-License-Identifier: Apache-2.0

package javanodes

import (
	"context"
	"maps"
	"net"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"lateral/internal/cluster/discovery"
	"lateral/internal/cluster/jcs"
	"lateral/internal/regions/jcs/link"
)

// Java nodes do not reliably reconnect to a port that they know, for example after this process has
// restarted:
//
//   - JCS 3 and 4 never redial.
//   - JCS 1.3 redials every 20 s, but only after a write has failed. An idle node loses its next
//     changes before it notices.
//   - Open-Xchange's build of JCS 1.3 stops redialing after four failures.
//
// But all of them dial a port that is announced for the first time. JCS 2 ignores announcements, so
// a fresh port cannot help it.
//
// A port that a firewall blocks harms JCS 1.3: it redials the port for ever, and each attempt holds up
// the one thread that also repairs its links to other Java nodes. This process cannot see the firewalls
// on the way, so JCS 1.3 is offered only ports that the operator has listed in ReconnectPorts.

const (
	// framedPatience is how long a JCS 3 or 4 node may take to connect before a new port is
	// announced to it.
	framedPatience = 5 * time.Second
	// jcs13Patience is how long a JCS 1.3 node may take to connect before a new port is announced
	// to it. It exceeds the node's own redial interval. A new port is a last resort, because the
	// node never forgets the old one, and may then send each change twice.
	jcs13Patience = 25 * time.Second
	// firstRetryPause is the time after which a JCS 1.3 node that is still not connected gets
	// another port. The pause doubles each time, because a firewall may be the cause.
	firstRetryPause = 5 * time.Minute
	// forgetWaiterAfter is how long a node that had not connected must stay connected, or
	// unreachable, before its wait for a new port is reset. It is longer than it takes this node to
	// redial, so a broken outgoing connection does not reset the wait.
	forgetWaiterAfter = 15 * time.Second
)

// A portSchedule decides when to announce a new port to Java nodes that have not connected. There
// is one for JCS 1.3, and one for JCS 3 and 4.
type portSchedule struct {
	patience   time.Duration
	retryPause time.Duration      // 0 if a node gets only one fresh port
	waiters    map[string]*waiter // by address
}

// A waiter is a Java node that has recently been found unconnected.
type waiter struct {
	lastSeen time.Time
	due      time.Time // when it needs a fresh port; zero for never
	pause    time.Duration
}

// due records which nodes are unconnected now, and reports whether a fresh port should be opened.
func (s *portSchedule) due(now time.Time, unconnected []string) (due bool) {
	maps.DeleteFunc(s.waiters, func(_ string, w *waiter) bool { return now.Sub(w.lastSeen) > forgetWaiterAfter })
	for _, addr := range unconnected {
		w := s.waiters[addr]
		if w == nil {
			w = &waiter{due: now.Add(s.patience), pause: s.retryPause}
			s.waiters[addr] = w
		}
		w.lastSeen = now
		if !w.due.IsZero() && !now.Before(w.due) {
			due = true
		}
	}
	if !due {
		return false
	}
	// All these nodes will hear of the new port, including those that were not due yet.
	for _, addr := range unconnected {
		w := s.waiters[addr]
		w.due = time.Time{}
		if w.pause > 0 {
			w.due, w.pause = now.Add(w.pause), 2*w.pause
		}
	}
	return true
}

// A freshPort is an additional listening port, which is announced to make Java nodes reconnect. It
// is used only by the goroutine that runs Side.watch.
type freshPort struct {
	schedule portSchedule
	listener net.Listener // nil until a node needs it
}

func newFreshPort(patience, retryPause time.Duration) *freshPort {
	return &freshPort{schedule: portSchedule{patience, retryPause, map[string]*waiter{}}}
}

// unconnected returns the reachable Java nodes that have not connected to this node.
func (j *Side) unconnected() []link.Unconnected {
	nodes := j.Links.Unconnected()
	if javaLoopbackOnly(j.e.Config) { // no announcements are sent, so Java nodes cannot discover this node
		for i := range nodes {
			nodes[i].Discovered = false
		}
	}
	return nodes
}

// offerFreshPorts opens and announces a new port if discovered Java nodes have not connected in
// time. A node that does not redial a known port still dials a new one.
func (j *Side) offerFreshPorts(ctx context.Context, g *errgroup.Group, forFramed, forJCS13 *freshPort) {
	if javaLoopbackOnly(j.e.Config) { // no announcements are sent
		return
	}
	var framed, jcs13 []string
	for _, n := range j.Links.FreshPortCandidates() {
		switch {
		case !n.Discovered:
		case n.Gen.Framed:
			framed = append(framed, n.Addr)
		case n.Gen.Family == jcs.JCS13.Family && j.e.Config.ReconnectPorts.Len() > 0:
			jcs13 = append(jcs13, n.Addr)
		}
	}
	// JCS 3 and 4 are moved to the new port: they drop the old one when it is withdrawn.
	if port := j.renew(ctx, g, forFramed, framed); port != 0 {
		front, alone := j.Datagrams(discovery.Withdraw)
		for _, b := range slices.Concat(front, alone) {
			j.e.Conn.Send(b)
		}
		j.setPort(&j.port, port)
		j.e.Discoverer.Announce()
	}
	// JCS 1.3 is offered the new port in addition to the endpoint's own, which a firewall is more
	// likely to allow. Both ports keep being announced, because a region that the Java node creates
	// later connects only to the ports announced after its creation.
	if port := j.renew(ctx, g, forJCS13, jcs13); port != 0 {
		j.Links.ExpectDuplicates()
		j.setPort(&j.extraJCS13Port, port)
		j.e.Discoverer.Announce()
	}
}

// renew replaces the listener of p if its schedule says so, and returns the new port or 0. The
// connections that the previous listener has accepted stay open.
func (j *Side) renew(ctx context.Context, g *errgroup.Group, p *freshPort, unconnected []string) (port int) {
	if !p.schedule.due(time.Now(), unconnected) {
		return 0
	}
	ln, err := j.listenOnFreshPort()
	if err != nil {
		j.e.Process.Log.Warn("cannot open a fresh port for Java nodes that do not reconnect", "endpoint", j.e.Name, "error", err)
		clear(p.schedule.waiters) // start the nodes' wait over, which retries later
		return 0
	}
	if p.listener != nil {
		p.listener.Close()
	}
	p.listener = ln
	g.Go(func() error { return j.Links.Accept(ctx, filteredListener{ln, j}) })
	if a, ok := ln.Addr().(*net.TCPAddr); ok {
		port = a.Port
	}
	j.e.Process.Log.Info("Java nodes have not connected to this node: a fresh port is announced to them", "endpoint", j.e.Name, "port", port, "nodes", unconnected)
	return port
}

// listenOnFreshPort opens the next free port of ReconnectPorts, or any port if there is no such range.
func (j *Side) listenOnFreshPort() (ln net.Listener, err error) {
	host, ports := j.e.Config.TcpListenerHost, j.e.Config.ReconnectPorts
	if ports.Len() == 0 {
		return j.e.Process.Network.Listen(host, 0)
	}
	// Java nodes ignore a port that an earlier process has offered. Starting at a position that
	// advances with the time avoids the ports of the latest restarts.
	if j.portCursor == 0 {
		j.portCursor = int(time.Now().Unix() / int64(jcs13Patience.Seconds()))
	}
	for range ports.Len() {
		j.portCursor++
		ln, err = j.e.Process.Network.Listen(host, ports.First+j.portCursor%ports.Len())
		if err == nil {
			break
		}
	}
	return ln, err
}

// setPort sets one of the announced ports, which j.mu guards.
func (j *Side) setPort(field *int, port int) {
	j.mu.Lock()
	defer j.mu.Unlock()
	*field = port
}
