// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"time"

	"lateral/internal/sleep"

	"golang.org/x/sync/errgroup"
)

// New makes a Front; it starts nothing. An error says which mapping is wrong.
func New(c Config) (*Front, error) {
	c.MaxClients = cmp.Or(c.MaxClients, defaultMaxClients)
	c.SendTimeout = cmp.Or(c.SendTimeout, defaultSendTimeout)
	c.OutputLimit = cmp.Or(c.OutputLimit, defaultOutputLimit)
	c.PushLimit = cmp.Or(c.PushLimit, defaultPushLimit)
	c.AnswerLimit = cmp.Or(c.AnswerLimit, defaultAnswerLimit)
	c.ScriptTime = cmp.Or(c.ScriptTime, defaultScriptTime)
	c.TrackedKeys = cmp.Or(c.TrackedKeys, defaultTrackedKeys)
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	f := &Front{c: c, clients: map[uint64]*client{}, started: time.Now(), nonce: rand.Uint64() & callerMask >> 32}
	f.stopped, f.stop = context.WithCancelCause(context.Background())
	f.table, f.category = newTable()
	classes, ok := parseNotify(c.Notify)
	if !ok {
		return nil, fmt.Errorf("keyspace notifications %.40q: %s", c.Notify, wrongNotify(c.Notify))
	}
	f.options.classes.Store(&classes)
	f.count.init(f.table)
	f.failed = f.count.failed
	f.subs.init()
	f.scripts.init()
	f.waiters.init()
	f.tracking.init(f)
	f.watchers.init(f)
	f.loops.init(f)
	if err := f.openMapped(); err != nil {
		return nil, err
	}
	f.openExact()
	return f, nil
}

// Listen opens a listener: "host:port", or the path of a unix socket, which contains a slash.
// It replaces a socket file on which no process listens.
func Listen(addr string) (net.Listener, error) {
	if strings.Contains(addr, "/") {
		return listenUnix(addr)
	}
	ln, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("RESP address %s: %w", addr, err)
	}
	return ln, nil
}

// Run serves clients of some listeners until ctx ends. It then closes the listeners, delivers the
// answers under way, and returns when all connections have ended. It may be called once.
func (f *Front) Run(ctx context.Context, listeners ...net.Listener) error {
	if f.options.notify() != "" {
		if err := f.watchers.listen(); err != nil {
			return err
		}
	}
	if f.c.Mesh != nil {
		stop := f.c.Mesh.Hear(f.subs.receive)
		defer stop()
		f.c.Mesh.Answer(f.subs.answer)
		defer f.c.Mesh.Answer(nil)
	}
	serving, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	var background errgroup.Group
	background.Go(func() error { return f.watchers.run(serving) })
	background.Go(func() error { return f.tend(serving) })
	background.Go(func() error { return f.followLoading(serving) })
	var accepting sync.WaitGroup
	for _, ln := range listeners {
		accepting.Go(func() { f.accept(ctx, serving, ln) })
	}
	<-ctx.Done()
	for _, ln := range listeners {
		ln.Close()
	}
	accepting.Wait()
	f.drain(cancel)
	cancel()
	return background.Wait()
}

// Pauses after accept failed, as in net/http.
const (
	firstPause = 5 * time.Millisecond
	lastPause  = time.Second
)

// accept accepts connections until ctx ends. serving is the context of their commands.
func (f *Front) accept(ctx, serving context.Context, ln net.Listener) {
	pause := firstPause
	for {
		conn, err := ln.Accept()
		switch {
		case err == nil:
		case ctx.Err() != nil || errors.Is(err, net.ErrClosed):
			return
		default: // out of descriptors, most likely
			f.c.Logger.Warn("RESP client not accepted", "error", err, "retry_in", pause)
			sleep.For(ctx, pause)
			pause = min(2*pause, lastPause)
			continue
		}
		pause = firstPause
		c := f.admit(serving, conn)
		if c == nil {
			full(conn)
			continue
		}
		if f.loops.add(c) {
			continue
		}
		f.served.Go(func() {
			c.converse()
			c.end()
			f.leave(c)
		})
	}
}

// admit returns a client for a connection, unless there are too many.
func (f *Front) admit(ctx context.Context, conn net.Conn) *client {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.clients) >= f.options.clients(f.c.MaxClients) {
		if f.unauthenticated.Len() == 0 {
			f.count.refused.Add(1)
			return nil
		}
		f.disconnectUnauthenticatedLocked(f.unauthenticated.Oldest())
	}
	f.count.connections.Add(1)
	f.lastID++
	c := newClient(ctx, f, f.lastID, conn)
	f.clients[c.id] = c
	if !c.authed {
		f.addUnauthenticatedLocked(c)
	}
	return c
}

// full answers that there are too many clients. Under TLS it sends nothing: that would take a
// handshake, and a client that does not complete it would block all others.
func full(conn net.Conn) {
	if _, secured := conn.(*tls.Conn); !secured {
		conn.SetDeadline(time.Now().Add(100 * time.Millisecond))
		io.WriteString(conn, "-ERR max number of clients reached\r\n") // the client may have disconnected
	}
	cut(conn)
}

// maxOutside is for how many seconds a client may stay connected without a password.
const maxOutside = 10

// warnFull logs once for each region that it evicts elements.
func (f *Front) warnFull() {
	for _, r := range f.regions() {
		if _, evicted := r.Gone(); evicted > 0 && !r.full {
			r.full = true
			f.c.Logger.Warn("region of RESP clients is full and evicts elements", "region", r.Name(), "evicted", evicted)
		}
	}
}

// tend closes, once a second, clients that have been idle, do not read, or do not
// authenticate.
func (f *Front) tend(ctx context.Context) error {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		now := int64(time.Since(f.started) / time.Second)
		f.second.Store(now)
		f.openUsed()
		f.warnFull()
		idle := int64(f.options.idle(f.c.IdleTimeout) / time.Second)
		for _, c := range f.all() {
			since, outside := c.writing.Load(), c.outside.Load()
			switch {
			case outside != 0 && now-outside >= maxOutside:
				c.conn.Close()
			case since != 0 && now-since > int64(f.c.SendTimeout/time.Second):
				f.count.slow.Add(1)
				f.c.Logger.Info("RESP client closed: output not read", "client", c.addr(), "timeout", f.c.SendTimeout)
				c.conn.Close()
			case since != 0 && now-since > stallTime && c.stalled.Load():
				f.count.slow.Add(1)
				f.c.Logger.Warn("RESP client closed: output limit reached", "client", c.addr(), "pending", c.output.waiting(), "limit", f.c.OutputLimit)
				c.conn.Close()
			case idle > 0 && now-c.active.Load() > idle && !c.listens.Load() && !c.waits.Load():
				c.conn.Close()
			}
		}
	}
}
