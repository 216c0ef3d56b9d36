// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"lateral/cache"
	"lateral/internal/cluster/jcs"
	"lateral/javaser"
)

const (
	maxConcurrentRequests = 64               // concurrent requests to one Java node
	maxIdle               = 2                // connections kept for the next request
	idleTime              = 30 * time.Second // how long they are kept
)

// errBusy: the limit of requests to one node is reached.
var errBusy = fmt.Errorf("%d questions wait for its answers already", maxConcurrentRequests)

// Fetch asks all connected Java nodes at once for an element, and returns the first one found.
// A miss costs AnswerTime with JCS 2 to 4, which do not answer it.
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
			return cache.Element{}, false, nil // a miss, as in JCS
		}
	}
	return cache.Element{}, false, nil
}

// start runs f in a goroutine while Run is running, and reports whether it does. The context
// of f ends with ctx and with Run.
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

// get requests one element; nil is a miss, for whatever reason.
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

// An requestConn is a connection to a Java node for one request at a time. Answers have no number,
// and a miss may have no answer, so the connection is closed after a request without one.
type requestConn struct {
	conn    net.Conn
	g       *jcs.Generation
	w       *jcs.Writer
	answers *jcs.Replies
	expire  *time.Timer // runs while the connection is idle
}

// request sends a request and returns the answer; nil is a miss. Requests have their own
// connections: changes continue in the meantime, and JCS 2, which closes each connection on
// which it has answered, keeps receiving them.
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
		// the node has closed the idle connection in the meantime
	}
}

func (p *peer) dialRequestConn(ctx context.Context, g *jcs.Generation) (*requestConn, error) {
	conn, err := p.l.dial(ctx, p.addr)
	if err != nil {
		return nil, err
	}
	return &requestConn{conn: conn, g: g, w: jcs.NewWriter(g, p.l.c.Serializer), answers: jcs.NewReplies(conn, g.Framed, p.l.c.Serializer)}, nil
}

// errNoReply: a miss cannot be distinguished from a node that does not support the request.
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
		err = os.ErrDeadlineExceeded // the answer is complete, but the deadline has made the connection unusable
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = errNoReply
	}
	return v, err
}

// takeIdleConn returns an idle connection of the generation, or nil.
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

// putIdleConn keeps a connection for the next request, for a while.
func (p *peer) putIdleConn(a *requestConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.poolClosed || len(p.idleConns) >= maxIdle {
		a.conn.Close()
		return
	}
	a.expire = time.AfterFunc(idleTime, func() { a.conn.Close() }) // it stays in kept, and the next use notices that it is closed
	p.idleConns = append(p.idleConns, a)
}

// closeIdleConns closes the idle connections and keeps none from then on.
func (p *peer) closeIdleConns() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, a := range p.idleConns {
		a.expire.Stop()
		a.conn.Close()
	}
	p.idleConns, p.poolClosed = nil, true
}
