// SPDX-License-Identifier: Apache-2.0

package passthrough

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"lateral/internal/base/sleep"
	"lateral/internal/transfer/respclient"
	"lateral/internal/transfer/source"
)

const (
	monitorInterval = 250 * time.Millisecond
	// monitorTimeout is long enough for a slow command on the source.
	monitorTimeout = 5 * time.Second
)

// connTo returns a connection to the source or one of its replicas, for this host's own requests.
func (g *Gate) connTo(server source.Server, address string) *source.Conn {
	server.Address = address
	return &source.Conn{Server: server, Timeout: monitorTimeout, Dial: g.dial, IsNamed: true}
}

// monitor watches the source until ctx ends, which it does with the next change of the state. It does not depend
// on clients, because a load balancer sends none to a host that has reported a failure.
func (g *Gate) monitor(ctx context.Context, s *State, p *period) {
	for !g.config.ServesClients() && ctx.Err() == nil {
		sleep.For(ctx, time.Second)
	}
	var others sync.WaitGroup
	defer others.Wait()
	if s.Sentinels != nil {
		// Ask once before any client is relayed, because this host may have been down during a failover.
		sentinels := s.Sentinels.Client(g.config.Connect)
		g.followFailover(ctx, s, sentinels)
		others.Go(func() {
			defer sentinels.Close()
			sleep.Every(ctx, monitorInterval, func() { g.followFailover(ctx, s, sentinels) })
		})
	}
	for _, l := range s.Locks {
		if l.Address != s.Source.Address {
			others.Go(func() {
				replica := g.connTo(s.Source, l.Address)
				defer replica.Close()
				sleep.Every(ctx, monitorInterval, func() { g.checkLock(ctx, s, replica, false) })
			})
		}
	}
	g.running.Go(func() { g.watchDirectClients(ctx, s) })

	master := g.connTo(s.Source, s.Source.Address)
	defer master.Close()
	for ; ctx.Err() == nil; sleep.For(ctx, monitorInterval) {
		err := g.checkSource(ctx, s, p, master)
		switch {
		case ctx.Err() != nil:
			return
		case !errors.Is(err, errLocked):
			p.open()
		case p.opened.Err() != nil:
			// The cluster may have switched without this host, so stop relaying reads too.
			g.reenter(ctx, *s)
		}
		p.failure.Store(&err)
	}
}

// followFailover passes this host's clients through to another server if a Sentinel reports a newer master. It
// does not change the shared state, which would need a quorum at a time when a machine has just failed.
func (g *Gate) followFailover(ctx context.Context, s *State, sentinels *source.SentinelClient) {
	if master, _ := sentinels.Master(ctx); master.Epoch > s.Epoch && master.Address != s.Source.Address {
		next := *s
		next.Source.Address, next.Epoch = master.Address, master.Epoch
		g.reenter(ctx, next)
	}
}

// checkSource returns why the source cannot serve this host's clients, or why it refuses this host's own requests.
func (g *Gate) checkSource(ctx context.Context, s *State, p *period, master *source.Conn) error {
	// Log in again each time. An open connection outlives its password, but the next connection would fail.
	replies, err := master.Pipeline(ctx, master.Greeting(), []string{"INFO", "replication"}, []string{"ACL", "GETUSER", "default"})
	if respclient.Is(err, "NOAUTH") {
		p.needsNoLogin.Store(false)
	}
	if err != nil {
		return err
	}
	if user := replies[2].Items; len(user) >= 2 {
		flags := user[1].Texts()
		p.needsNoLogin.Store(slices.Contains(flags, "on") && slices.Contains(flags, "nopass"))
	}
	if other := source.MasterIn(replies[1]); other != "" {
		return fmt.Errorf("%s has become a replica of %s", master.Address, other)
	}
	if err := g.checkLock(ctx, s, master, p.opened.Err() != nil); err != nil {
		return err
	}
	if err := (respclient.Reply{Items: replies}).Err(); err != nil {
		return master.Failed(err)
	}
	return nil
}

var errLocked = errors.New("it is locked")

// checkLock removes the lock that an abandoned switch has left on a server. It returns errLocked if the server
// stays locked. That can take seconds, so if clients are being relayed, it only reports the lock.
func (g *Gate) checkLock(ctx context.Context, s *State, server *source.Conn, isRelaying bool) error {
	_, token, err := source.ReadLock(ctx, server)
	if err != nil || token == 0 {
		return err
	}
	l, isListed := s.LockOf(server.Address)
	if token != s.Token || !isListed {
		return server.Failed(fmt.Errorf("%w by another import", errLocked))
	}
	if isRelaying {
		return server.Failed(errLocked)
	}
	// This host's state may be outdated, and the lock that of a finished switch. Learning of a newer state ends
	// ctx. A later pause waits until the monitor has returned, so the request is not interrupted once it is sent.
	waiting, cancel := context.WithTimeout(ctx, monitorTimeout)
	defer cancel()
	if err := g.config.Shared.AwaitCurrent(waiting); err != nil || ctx.Err() != nil {
		return server.Failed(fmt.Errorf("%w, and this host cannot tell whether the cluster has switched", errLocked))
	}
	if err := l.Remove(context.WithoutCancel(ctx), server); err != nil {
		return fmt.Errorf("%w: %v", errLocked, err)
	}
	g.config.Logger.Info("the source of an import was unlocked, because its switch was abandoned", "source", server.Address)
	return nil
}
