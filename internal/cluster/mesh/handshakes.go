// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// maxHalfOpen bounds the connections that have not sent a hello. Beyond it the oldest is
// closed: a working peer sends its hello within a round trip, so a client that opens
// connections and sends nothing loses its own first.
const maxHalfOpen = 256

// maxHalfOpenPerAddr is that bound per address: beyond it the oldest connection of the same address is
// closed, so that one host cannot displace others. It allows dozens of nodes to start on one
// host at once.
const maxHalfOpenPerAddr = 64

// errTooManyHalfOpen ends a connection that was closed in favour of a newer one.
var errTooManyHalfOpen = errors.New("too many connections are opened without a hello; the oldest make room")

// Limits on TLS handshakes. One costs the listener about half a millisecond of CPU, whether or
// not the client is a member.
const (
	// maxHandshakes is how many one address may start at once, as many as it may have open
	// (maxHalfOpenPerAddr). Successful ones do not count, so members never reach the limit, however
	// many start on one host.
	maxHandshakes = maxHalfOpenPerAddr
	// handshakeRate is how many more one address may start per second: one percent of a core.
	// A node that is refused dials every two seconds.
	handshakeRate = 16
	// maxUnknown and unknownRate are the same limits for all addresses together that have
	// never authenticated: a flood from a whole network costs at most about six percent of a
	// core.
	maxUnknown  = 256
	unknownRate = 128
	// maxHandshakeSources bounds the addresses that are remembered, to some 100 KiB.
	maxHandshakeSources = 1024
)

// Refusals of further handshakes.
var (
	errHandshakeRate  = errors.New("it opens connections faster than it authenticates: 64 handshakes at once and 16 a second are accepted from one address; a peer needs the cluster's secret")
	errHandshakeFlood = errors.New("too many addresses that have never authenticated open connections at once, so it has to wait; a peer is dialled from here all the same")
)

// handshakeLimiter limits the TLS handshakes per address. The zero value is ready.
type handshakeLimiter struct {
	mu      sync.Mutex // guards what follows
	sources map[netip.Addr]*handshakeSource
	unknown *rate.Limiter
	latest  time.Time // of begin; a limiter that is given an earlier time would refill twice
}

// A handshakeSource is the record of an address.
type handshakeSource struct {
	limit  *rate.Limiter
	at     time.Time // of its last handshake
	proven bool      // a member has authenticated from there
}

// begin admits a handshake from an address, or returns why not. The caller calls proven after
// a successful authentication, which takes the handshake off the limits. Clients on the same
// host are not limited: they can use up its CPU without handshakes.
func (h *handshakeLimiter) begin(a netip.Addr, now time.Time) (proven func(), err error) {
	if a.IsLoopback() {
		return func() {}, nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	d := h.sourceLocked(a)
	known := d.proven
	if now.After(h.latest) {
		h.latest = now
	}
	d.at = h.latest
	switch {
	case !d.limit.AllowN(h.latest, 1):
		return nil, errHandshakeRate
	case !known && !h.unknown.AllowN(h.latest, 1):
		return nil, errHandshakeFlood
	}
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		d := h.sourceLocked(a)
		d.proven = true
		d.limit.AllowN(h.latest, -1) // returns the token, which a used Reservation cannot
		if !known {
			h.unknown.AllowN(h.latest, -1)
		}
	}, nil
}

// sourceLocked finds or creates the record of an address. When the table is full it drops an
// address that has never authenticated, the least recently used first; the limit on unknown
// addresses bounds what such an address gains by being dropped.
func (h *handshakeLimiter) sourceLocked(a netip.Addr) *handshakeSource {
	if d := h.sources[a]; d != nil {
		return d
	}
	if h.sources == nil {
		h.sources = map[netip.Addr]*handshakeSource{}
		h.unknown = rate.NewLimiter(unknownRate, maxUnknown)
	}
	if len(h.sources) >= maxHandshakeSources {
		var worst netip.Addr
		for b, d := range h.sources {
			if w := h.sources[worst]; w == nil || !d.proven && w.proven || d.proven == w.proven && d.at.Before(w.at) {
				worst = b
			}
		}
		delete(h.sources, worst)
	}
	d := &handshakeSource{limit: rate.NewLimiter(handshakeRate, maxHandshakes)}
	h.sources[a] = d
	return d
}

// accessDeniedAlert is the TLS alert access_denied (RFC 8446, section 6).
var accessDeniedAlert = [...]byte{21, 3, 3, 0, 2, 2, 49}

// denyHandshake refuses a handshake before any cryptographic work. The input is read to its end,
// because closing at once would discard the alert.
func denyHandshake(conn net.Conn) {
	conn.SetDeadline(time.Now().Add(goawayTimeout))
	conn.Write(accessDeniedAlert[:])
	io.CopyN(io.Discard, conn, maxControl)
}
