// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"bufio"
	"cmp"
	"context"
	"io"
	"net"
	"net/netip"
	"strings"
	"sync"
	"time"

	"lateral/internal/app/node"
	"lateral/internal/app/service/databases"
	"lateral/internal/base/cache"
	"lateral/internal/db/replication"
	"lateral/internal/db/replication/view"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp"
	"lateral/internal/testutil/respconn"
)

const respPort = 6379

func (l *incarnation) replicator() *replication.Replicator { return node.OfNode(l.node).Replicator() }

// primary returns the process that the node regards as the primary, and whether the node itself is
// the primary.
func (l *incarnation) primary() (process cache.NodeID, leads bool) {
	o := l.replicator()
	if o == nil {
		return 0, false
	}
	return o.View().Epoch().Process, o.IsActivePrimary()
}

// view returns nil for a node without ordered regions.
func (l *incarnation) view() *view.View {
	if l.replicator() == nil {
		return nil
	}
	return l.replicator().View()
}

// serveRESP starts a RESP server for the node, configured as in the real service.
func (c *cluster) serveRESP(l *incarnation) error {
	mapping := "0=OrdA,1=OrdB"
	if !c.p.has("OrdA") {
		mapping = "0=" + c.p.Set.Regions[0]
	}
	var onDemand map[int]string
	if c.p.isDefault() {
		onDemand = map[int]string{1: c.p.Set.Regions[1]}
	}
	regionMap, err := keyspace.ParseMap(mapping)
	if err != nil {
		return err
	}
	server, err := resp.New(c.withTier(l, resp.Config{Map: regionMap, Bus: node.OfNode(l.node).Bus(), Replicator: l.replicator(), Open: databases.StoreOpener(node.OfNode(l.node)), Memory: databases.DirectMemory,
		OnDemand: onDemand, Shared: node.OfNode(l.node).Shared(), Exists: node.OfNode(l.node).HasRegion, Atomic: node.OfNode(l.node).Atomic(), Logger: c.log.With("node", l)}))
	if err != nil {
		return err
	}
	listener, err := l.out.host.Listen(respPort)
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(c.ctx())
	var running sync.WaitGroup
	running.Go(func() { server.Run(ctx, listener) })
	l.stopRESP = func() {
		stop()
		running.Wait()
	}
	return nil
}

// A respConn is the connection of an application with the node on its host.
type respConn struct {
	net.Conn
	in      *bufio.Reader
	timeout time.Duration // 0 means answerWithin
}

func (c *cluster) dialRESP(l *incarnation) (*respConn, error) {
	addr := l.out.Addr()
	conn, err := c.net.Host(addr).Dial(c.ctx(), netip.AddrPortFrom(addr, respPort).String())
	if err != nil {
		return nil, err
	}
	return &respConn{Conn: conn, in: bufio.NewReader(conn)}, nil
}

// answerWithin is longer than any wait that the server allows itself.
const answerWithin = 2 * time.Minute

// pipeline sends inline requests at once, and returns their replies.
func (c *respConn) pipeline(requests ...string) (replies []string, err error) {
	c.SetDeadline(time.Now().Add(cmp.Or(c.timeout, answerWithin)))
	if _, err := io.WriteString(c, strings.Join(requests, "\r\n")+"\r\n"); err != nil {
		return nil, err
	}
	for range requests {
		reply, err := respconn.Read(c.in)
		if err != nil {
			return nil, err
		}
		replies = append(replies, reply.Plain())
	}
	return tierFailure(replies), nil
}
