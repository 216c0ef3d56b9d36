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

// A JCS 1.3 node must not be dialed while it opens its port. It starts the accepting thread before
// it creates the thread pool for connections. A connection in between kills the accepting thread
// with a NullPointerException, and the node never accepts connections again. (See
// LateralTCPListener.init in the 1.3 bytecode: receiver.start, then new PooledExecutor.)
//
// A port that has just been opened looks like any other, but the startup order gives a hint. JCS
// first dials its configured TcpServers, then opens its port, and announces itself last
// (LateralTCPCacheFactory.createCache). So an incoming connection means that the port may be about
// to open, and an announcement means that it is safe to dial.
const (
	// openingTime is how long to hold off dialing a host's JCS 1.3 nodes after a connection from
	// that host. The connection may come from a node that is about to open its port, and an early
	// dial would kill its listener. Milliseconds would do on an idle machine, but a node takes
	// longer if it waits for other configured peers that do not respond.
	openingTime = time.Second
	// greetTime is how long to wait for a probe message on an incoming connection before assuming
	// that the client is a Java node. The wait can be short, because a Lateral node sends the probe
	// with its first bytes.
	greetTime = 2 * time.Millisecond
	// maxOpeningDelay caps how long dialing can be held off, measured from the last dial attempt.
	// Each incoming connection extends the hold-off, so without a cap a client could block dialing
	// by connecting repeatedly.
	maxOpeningDelay = 10 * time.Second
	// minRefusedPause is the shortest pause after a JCS 1.3 node has refused a connection.
	minRefusedPause = 2 * time.Second
)

// startsLate reports whether nodes of JCS version g open their port before they can accept
// connections.
func startsLate(g *jcs.Generation) bool { return g.Family == jcs.JCS13.Family }

// noteInboundStream handles an incoming connection in the format of JCS 1.3 and 2, which may come
// from a JCS 1.3 node that is starting. It blocks dialing the node's host for openingTime, and
// arranges for unconnected addresses on that host to be tried afterwards.
func (l *Links) noteInboundStream(from netip.Addr) {
	now := time.Now()
	var unmet []string
	l.mu.Lock()
	maps.DeleteFunc(l.opening, func(_ netip.Addr, until time.Time) bool { return now.After(until) })
	_, extended := l.opening[from]
	if extended || len(l.opening) < maxPeers {
		l.opening[from] = now.Add(openingTime)
	}
	// Collect the configured addresses on this host that could not be dialed, to probe them again
	// below. If the host was already blocked, an earlier connection has scheduled those probes.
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
			p.dialSoon() // cut a long backoff short; run still waits for openingTime
		}
	}
	for _, addr := range unmet {
		l.start(context.Background(), func(ctx context.Context) {
			if sleep.For(ctx, openingTime); ctx.Err() == nil {
				l.Probe(ctx, addr) // Probe records its own result
			}
		})
	}
}

// markUnreachable records that a configured address could not be dialed.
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

// startupDelay returns how much longer to hold off dialing a host, because a JCS 1.3 node that has
// just connected from there may still be opening its port. It also returns the time of that
// connection. The wait ends at most maxOpeningDelay after the last dial attempt, whose time is the
// second argument.
func (l *Links) startupDelay(host netip.Addr, tried time.Time) (d time.Duration, since time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	until, ok := l.opening[host]
	if !ok {
		return 0, since
	}
	return min(time.Until(until), time.Until(tried.Add(maxOpeningDelay))), until.Add(-openingTime)
}

// waitForStartup waits while the peer, if it is a JCS 1.3 node, may be opening its port. An
// announcement from the peer ends the wait.
func (p *peer) waitForStartup(ctx context.Context) {
	for ctx.Err() == nil && startsLate(p.generation()) {
		d, since := p.l.startupDelay(p.host(), p.triedLast())
		if d <= 0 || p.announcedAfter(since) {
			return
		}
		p.waitToRedial(ctx, d)
	}
}

// waitToRedial sleeps for d, or until dialSoon is called or ctx is canceled.
func (p *peer) waitToRedial(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
			return
		case <-p.poke: // signaled by dialSoon, but also by relayed changes
			if p.hurry.Swap(false) {
				return
			}
		}
	}
}

// dialSoon interrupts waitToRedial.
func (p *peer) dialSoon() {
	p.hurry.Store(true)
	p.wake()
}

// pauseAfter returns how long to wait before redialing after err. wait is the current backoff.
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

// host returns the peer's IP address. If the peer is configured by host name, this is the address
// at which it was last reached.
func (p *peer) host() netip.Addr {
	if a := netconn.IP(p.addr); a.IsValid() {
		return a
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.remoteIP
}
