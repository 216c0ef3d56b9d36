// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"log/slog"
	"net"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"lateral/cache"
	"lateral/internal/converge"
)

// New returns a mesh that is not running yet.
func New(c Config) *Mesh {
	def := func(d *time.Duration, v time.Duration) {
		if *d == 0 {
			*d = v
		}
	}
	def(&c.Heartbeat, time.Second)
	def(&c.LinkTimeout, 5*time.Second)
	def(&c.OpenTimeout, 2*time.Second)
	def(&c.SyncEvery, time.Minute)
	def(&c.DialGrace, 300*time.Millisecond)
	def(&c.Settle, settleTime)
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.Started.IsZero() {
		c.Started = time.Now()
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	m := &Mesh{c: c, frontier: converge.NewFrontier(c.ID), answers: map[string]answer{}, pursuits: map[string]context.CancelFunc{},
		failures: map[string]string{}, rowPoke: make(chan struct{}, 1), dialling: make(chan struct{}, maxDialling), synced: map[string]*Traffic{}, restartPursuits: make(chan struct{}, 1)}
	m.roster.c, m.roster.peers = &m.c, map[cache.NodeID]*Member{}
	m.roster.newMember = func(id cache.NodeID) *Member {
		p := &Member{m: m, id: id, adopting: make(chan struct{}, 1), news: make(chan struct{})}
		p.stream = m.layer.NewStream(p)
		return p
	}
	m.roster.id.Store(uint64(c.ID))
	m.Handle(linkFrames()...)
	m.self = identity{Node: id(c.Node), Host: c.Host, Service: c.Service, Endpoint: c.Endpoint, PID: c.PID, Advertise: c.Advertise}
	if c.Listener != nil {
		if a, ok := c.Listener.Addr().(*net.TCPAddr); ok {
			m.self.Port = a.Port
		}
		if s, ok := c.Listener.(Seated); ok {
			m.self.Seat = s.Seat()
		}
	}
	m.began, m.silences.lapsed = c.Now().Round(0), map[id]bool{}
	m.often = rate.NewLimiter(1, 5)
	m.samples.due.Store(true)
	m.bootstraps.active, m.bootstraps.filled = map[string]*regionBootstrap{}, map[string]bool{}
	m.supervisor.poke, m.supervisor.loads, m.supervisor.since = make(chan struct{}, 1), map[string]*load{}, time.Now()
	m.relayPoke = make(chan struct{}, 1)
	m.leases, m.layer = noLeases{}, noLayer{}
	return m
}

// Run accepts, dials and serves links until ctx ends. Then it waits, for at most a second, for
// the peers to acknowledge the last changes, says goodbye and returns when all links have
// ended.
func (m *Mesh) Run(ctx context.Context) error {
	work, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	g, work := errgroup.WithContext(work)
	m.group, m.work = g, work
	m.restartLoads()
	m.noteRegions()
	g.Go(func() error { return m.supervise(work) })
	for _, task := range m.tasks {
		g.Go(func() error { return task(work) })
	}
	g.Go(func() error { return m.relay(work) })
	g.Go(func() error { return m.c.Log.Run(work) })
	g.Go(func() error { return m.trim(work) })
	g.Go(func() error { return m.pursueAll(work) })
	g.Go(func() error { return m.dialAgain(work) })
	g.Go(func() error { return m.publishRows(work) })
	if m.c.Listener != nil {
		g.Go(func() error { return m.accept(work) })
	}
	g.Go(func() error { return m.watchSilences(work) })
	g.Go(func() error {
		select {
		case <-ctx.Done():
		case <-work.Done():
			return nil
		}
		m.farewell(work)
		stop()
		return nil
	})
	err := g.Wait()
	m.closeAll()
	return err
}
