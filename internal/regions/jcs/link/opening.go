// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"syscall"
	"time"

	"lateral/internal/base/sleep"
	"lateral/internal/cluster/jcs"
	"lateral/internal/cluster/netconn"
)

// A JCS 1.3 node must not be dialled while it opens its port. It opens the port in one thread
// and then creates the pool for connections in another, so a connection in between ends the
// first thread with a NullPointerException, and the node accepts no connections from then on
// (bytecode of 1.3, LateralTCPListener.init: receiver.start, then new PooledExecutor). A port
// that has just been opened looks like any other. But JCS first dials the TcpServers of its
// file, and announces itself last (LateralTCPCacheFactory.createCache). So nodes in its list
// notice the start just before the port opens, and those that receive its datagrams just
// after.
const (
	// openingTime is how long JCS 1.3 nodes of a host are not dialled after a connection from
	// it. On an idle machine milliseconds would do. A node that waits for other peers in its
	// list, which do not answer, takes longer.
	openingTime = time.Second
	// greetTime is how long a new connection may still turn out to be a Lateral node's probe,
	// which arrives with its first bytes.
	greetTime = 2 * time.Millisecond
	// maxOpeningDelay is the time after the last attempt at which the node is dialled in any case,
	// so that a client cannot prevent that by connecting repeatedly.
	maxOpeningDelay = 10 * time.Second
	// minRefusedPause is the pause after such a node has refused a connection.
	minRefusedPause = 2 * time.Second
)

// startsLate reports whether a generation opens its port before it can accept connections.
func startsLate(g *jcs.Generation) bool { return g.Family == jcs.JCS13.Family }

// noteInboundStream handles a connection from a Java node that may be JCS 1.3: unconnected listeners at its
// host are dialled a little later.
func (l *Links) noteInboundStream(from netip.Addr) {
	now := time.Now()
	var unmet []string
	l.mu.Lock()
	maps.DeleteFunc(l.opening, func(_ netip.Addr, until time.Time) bool { return now.After(until) })
	_, extended := l.opening[from]
	if extended || len(l.opening) < maxPeers {
		l.opening[from] = now.Add(openingTime)
	}
	if !extended {
		for addr := range l.unreachable {
			if l.peers[addr] == nil && netconn.IP(addr) == from {
				unmet = append(unmet, addr)
			}
		}
	}
	l.mu.Unlock()
	for _, p := range l.list() {
		if p.host() == from && !p.connected() {
			p.dialSoon() // its pause may be long; run waits for openingTime
		}
	}
	for _, addr := range unmet {
		l.start(context.Background(), func(ctx context.Context) {
			if sleep.For(ctx, openingTime); ctx.Err() == nil {
				l.Probe(ctx, addr) // which stores the result
			}
		})
	}
}

// markUnreachable records that a configured address did not answer.
func (l *Links) markUnreachable(addr string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, ok := l.unreachable[addr]; ok || len(l.unreachable) < maxPeers {
		l.unreachable[addr] = time.Now()
	}
}

// markReachable records that something listens at an address.
func (l *Links) markReachable(addr string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.unreachable, addr)
}

// startupDelay returns how long an address must not be dialled because its host has just connected
// to this node, and since when. tried is the last attempt to dial it.
func (l *Links) startupDelay(host netip.Addr, tried time.Time) (d time.Duration, since time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	until, ok := l.opening[host]
	if !ok {
		return 0, since
	}
	return min(time.Until(until), time.Until(tried.Add(maxOpeningDelay))), until.Add(-openingTime)
}

// waitForStartup waits while a JCS 1.3 node may be opening its port.
func (p *peer) waitForStartup(ctx context.Context) {
	for ctx.Err() == nil && startsLate(p.generation()) {
		d, since := p.l.startupDelay(p.host(), p.triedLast())
		if d <= 0 || p.announcedAfter(since) {
			return
		}
		p.waitToRedial(ctx, d)
	}
}

// waitToRedial waits before the next dial, or until dialSoon.
func (p *peer) waitToRedial(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
			return
		case <-p.poke: // a change for the next session, or dialSoon
			if p.hurry.Swap(false) {
				return
			}
		}
	}
}

// dialSoon ends a rest.
func (p *peer) dialSoon() {
	p.hurry.Store(true)
	p.wake()
}

// pauseAfter returns how long to rest after a failed connection.
func (p *peer) pauseAfter(err error, wait time.Duration) time.Duration {
	if errors.Is(err, errStream) {
		return streamPause
	}
	if errors.Is(err, syscall.ECONNREFUSED) && startsLate(p.generation()) {
		return max(wait, minRefusedPause)
	}
	return wait
}

func (p *peer) triedLast() time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.tried
}

func (p *peer) announcedAfter(t time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.announcedAt.After(t)
}

// host returns the address where the peer was last reached, or is to be dialled.
func (p *peer) host() netip.Addr {
	if a := netconn.IP(p.addr); a.IsValid() {
		return a
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.remoteIP
}
