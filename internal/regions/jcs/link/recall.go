// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"time"

	"lateral/internal/base/javaser"
	"lateral/internal/cluster/jcs"
)

// Without an announcement, nothing says that a Java node still listens at its old address, and JCS has no
// handshake. Before changes are sent to such an address, the listener must therefore answer a JCS request.

const (
	// trustTime is how long an address is trusted after its last datagram or connection. It exceeds
	// the longest interval between JCS announcements.
	trustTime = 35 * time.Second
	// verifyTime is the timeout for the request, for which the node may have to check every key.
	verifyTime = 3 * time.Second
)

// ErrNotJava reports that the listener at a Java node's old address does not behave like that node.
var ErrNotJava = errors.New("the program that listens there does not answer like the Java node that did")

// A DiscoveredNode is a Java node that is dialled although no file lists it.
type DiscoveredNode struct {
	Addr      string
	Gen       *jcs.Generation
	Regions   []string // sorted
	Requester int64    // 0 if it has not announced itself
	Local     net.Addr // this node's end of the connection; nil if there is no connection
	Err       error    // how the last connection or dial ended
}

// Discovered lists the Java nodes that have announced themselves, or that Recall has found.
func (l *Links) Discovered() (nodes []DiscoveredNode) {
	if !l.HasPeers() {
		return nil
	}
	for _, p := range l.list() {
		p.mu.Lock()
		n := DiscoveredNode{Addr: p.addr, Gen: p.gen, Regions: slices.Sorted(maps.Keys(p.regions)), Requester: p.requester, Err: p.downErr}
		if p.conn != nil {
			n.Local = p.conn.LocalAddr()
		}
		if !p.configured {
			nodes = append(nodes, n)
		}
		p.mu.Unlock()
	}
	return nodes
}

// Recall starts dialling a Java node of version g at a remembered address, if such a node answers there.
// If fromStart is true, the node is sent the log from its beginning.
func (l *Links) Recall(ctx context.Context, addr string, g *jcs.Generation, regions []string, fromStart bool) error {
	p := l.newPeer(addr, g)
	defer p.closeIdleConns()
	p.regions = map[string]bool{}
	for _, name := range regions {
		p.regions[name] = true
	}
	p.waitForStartup(ctx)
	conn, closed, err := dialFunc(l.dial).sendProbe(ctx, addr)
	if err != nil {
		return err
	}
	if conn == nil {
		return ErrNotJava
	}
	// A request in the stream format would kill the listener of a JCS 3 node that has taken the address.
	framed := closed
	if closed || g.Framed {
		conn.Close()
	} else if framed, err = detectFraming(ctx, conn); err != nil {
		return ErrNotJava
	}
	if framed && !g.Framed {
		return ErrNotJava
	}
	if err := p.verify(ctx, g); err != nil {
		return err
	}
	l.announced(addr, &jcs.Packet{Gen: g, Regions: regions}, fromStart)
	return nil
}

// mayBeReassigned reports whether another program has had time to take over a discovered peer's address.
func (p *peer) mayBeReassigned() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.configured && p.silenceLocked() > trustTime
}

// verify returns ErrNotJava unless the peer answers a request for a key that does not exist.
func (p *peer) verify(ctx context.Context, g *jcs.Generation) error {
	ctx, cancel := context.WithTimeout(ctx, verifyTime)
	defer cancel()
	// JCS 1.3 answers a get that misses. Later versions do not, but answer a search without matches.
	m := jcs.Message{Op: jcs.GetMatching, Element: jcs.Element{Key: &javaser.String{S: probeRegion}}}
	if g.Family == jcs.JCS13.Family {
		m.Op = jcs.Get
	}
	// Name a region that the node has, because JCS would create any other.
	p.mu.Lock()
	for name := range p.regions {
		if m.Region == "" || name < m.Region {
			m.Region = name
		}
	}
	p.mu.Unlock()
	if _, err := p.request(ctx, g, m); err != nil {
		return ErrNotJava
	}
	return nil
}
