// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/javaser"
	"lateral/internal/cluster/jcs"
)

const (
	maxConcurrentRequests = 64               // per Java node
	maxIdle               = 2                // idle request connections kept per Java node
	idleTime              = 30 * time.Second // how long an idle connection is kept
)

// errBusy is returned when a node already has maxConcurrentRequests requests in progress.
var errBusy = fmt.Errorf("%d requests are already waiting for its replies", maxConcurrentRequests)

// Fetch requests an element in parallel from all connected Java nodes that share the region, and
// returns the first one found. JCS 2 to 4 do not reply to a miss, so with such nodes a miss takes
// Config.AnswerTime.
func (l *Links) Fetch(ctx context.Context, region, key string) (cache.Element, bool, error) {
	ctx, cancel := context.WithTimeout(ctx, l.c.AnswerTime)
	defer cancel()
	answers := make(chan *cache.Element, maxPeers) // nil is a miss
	open := 0
	for _, p := range l.list() {
		if p.connected() && p.shares(region) && l.start(ctx, func(ctx context.Context) { answers <- p.get(ctx, region, key) }) {
			open++
		}
	}
	for ; open > 0; open-- {
		select {
		case e := <-answers:
			if e != nil {
				return *e, true, nil
			}
		case <-ctx.Done():
			return cache.Element{}, false, nil // a timeout counts as a miss, as in JCS
		}
	}
	return cache.Element{}, false, nil
}

// start runs f in a goroutine that Run waits for. It returns false without calling f if Run is not
// running. The context of f is canceled when ctx is canceled or Run stops.
func (l *Links) start(ctx context.Context, f func(context.Context)) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.group == nil {
		return false
	}
	work := l.work
	l.group.Go(func() error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(work, cancel)()
		f(ctx)
		return nil
	})
	return true
}

// get requests one element from the peer. It returns nil for a miss and for any error.
func (p *peer) get(ctx context.Context, region, key string) *cache.Element {
	g := p.generation()
	k, err := g.JavaKey(region, key)
	if err != nil {
		return nil
	}
	v, err := p.request(ctx, g, jcs.Message{Op: jcs.Get, Element: jcs.Element{Region: region, Key: k}})
	if v == nil || err != nil {
		return nil
	}
	e, err := p.element(v)
	if err != nil {
		return nil
	}
	// Ignore a reply for a different key than the one requested.
	canonical, _, err := jcs.KeyOf(k)
	if err != nil || e.Key != canonical {
		return nil
	}
	e.Key = key
	return e
}

// element decodes an element in the peer's answer.
func (p *peer) element(v javaser.Value) (*cache.Element, error) {
	je, err := jcs.ParseElement(v)
	if err != nil {
		return nil, err
	}
	key, _, err := jcs.KeyOf(je.Key)
	if err != nil {
		return nil, err
	}
	value, err := jcs.ValueOf(je.Value)
	if err != nil {
		return nil, err
	}
	if je.Attr == nil {
		return nil, fmt.Errorf("%w: an element without attributes", jcs.ErrProtocol)
	}
	a := je.Attr.Cache()
	return &cache.Element{Key: key, Value: value, Attr: &a, Accessed: je.Attr.Accessed.UnixMilli(),
		Stamp: cache.StampAt(je.Attr.Created.UnixMilli(), cache.NodeID(p.id()))}, nil
}

func (p *peer) id() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.requester
}

// A requestConn is a connection to a Java node that carries one request at a time. Replies have no
// request ID, and a miss may get no reply. The connection must therefore be closed after an
// unanswered request, or a late reply could be matched with the next request.
type requestConn struct {
	conn    net.Conn
	g       *jcs.Generation
	w       *jcs.Writer
	answers *jcs.Replies
	expire  *time.Timer // runs while the connection is idle
}

// request sends m to the peer and returns the reply, or nil for a miss. Requests do not use the
// connection that carries changes, so changes keep flowing during a request. JCS 2 would also close
// that connection after replying on it.
func (p *peer) request(ctx context.Context, g *jcs.Generation, m jcs.Message) (javaser.Value, error) {
	select {
	case p.requestSlots <- struct{}{}:
		defer func() { <-p.requestSlots }()
	default:
		return nil, errBusy
	}
	p.l.counters.asked.Add(1)
	if m.Hash = jcs.NoHash; g == jcs.JCS4 && m.Op != jcs.GetKeySet {
		m.Requester = p.l.c.Requester
	}
	// Use an idle connection if there is one, and dial otherwise.
	for {
		a := p.takeIdleConn(g)
		fresh := a == nil
		if fresh {
			var err error
			if a, err = p.dialRequestConn(ctx, g); err != nil {
				return nil, err
			}
		}
		v, err := a.roundTrip(ctx, &m, &p.l.counters)
		if err == nil && g != jcs.JCS2 {
			p.putIdleConn(a)
			return v, nil
		}
		a.conn.Close()
		if err == nil || fresh || ctx.Err() != nil {
			return v, err
		}
		// The node has probably closed this idle connection. Retry with another.
	}
}

func (p *peer) dialRequestConn(ctx context.Context, g *jcs.Generation) (*requestConn, error) {
	conn, err := p.l.dial(ctx, p.addr)
	if err != nil {
		return nil, err
	}
	return &requestConn{conn: conn, g: g, w: jcs.NewWriter(g, p.l.c.Serializer), answers: jcs.NewReplies(conn, g.Framed, p.l.c.Serializer)}, nil
}

// errNoReply is returned when a request times out. This may mean a miss, or that the node does not
// support the request.
var errNoReply = errors.New("it has not answered in time")

func (a *requestConn) roundTrip(ctx context.Context, m *jcs.Message, c *counters) (javaser.Value, error) {
	stop := context.AfterFunc(ctx, func() { a.conn.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	b, err := a.w.Encode(m)
	if err != nil {
		return nil, err
	}
	n, err := a.conn.Write(b)
	c.bytesOut.Add(int64(n))
	var v javaser.Value
	if err == nil {
		v, err = a.answers.Next()
	}
	if err == nil && !stop() {
		// The reply is complete, but ctx has expired the connection's deadline, so it cannot be
		// reused.
		err = os.ErrDeadlineExceeded
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = errNoReply
	}
	return v, err
}

// takeIdleConn removes and returns an idle connection that speaks JCS version g, or nil if there is
// none. It closes the unusable connections that it encounters.
func (p *peer) takeIdleConn(g *jcs.Generation) *requestConn {
	p.mu.Lock()
	defer p.mu.Unlock()
	for n := len(p.idleConns); n > 0; n = len(p.idleConns) {
		a := p.idleConns[n-1]
		p.idleConns = p.idleConns[:n-1]
		if a.expire.Stop() && a.g == g {
			return a
		}
		a.conn.Close()
	}
	return nil
}

// putIdleConn keeps a connection for reuse for up to idleTime, or closes it if the pool is full or
// closed.
func (p *peer) putIdleConn(a *requestConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.poolClosed || len(p.idleConns) >= maxIdle {
		a.conn.Close()
		return
	}
	// An expired connection stays in idleConns until takeIdleConn discards it.
	a.expire = time.AfterFunc(idleTime, func() { a.conn.Close() })
	p.idleConns = append(p.idleConns, a)
}

// closeIdleConns closes the idle request connections, and stops new ones from being pooled.
func (p *peer) closeIdleConns() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, a := range p.idleConns {
		a.expire.Stop()
		a.conn.Close()
	}
	p.idleConns, p.poolClosed = nil, true
}
