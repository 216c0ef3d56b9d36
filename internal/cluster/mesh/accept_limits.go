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

// maxHalfOpen bounds the accepted connections that have not sent a hello yet. Beyond the limit, the
// oldest is closed. A working peer sends its hello within a round trip, so a client that opens idle
// connections loses its own connections first.
const maxHalfOpen = 256

// maxHalfOpenPerAddr bounds the connections without a hello from one address. Beyond the limit,
// that address's oldest connection is closed, so that one host cannot displace others. The limit
// lets dozens of nodes start on one host at once.
const maxHalfOpenPerAddr = 64

// errTooManyHalfOpen is the error for a connection that was closed to make space for a newer one.
var errTooManyHalfOpen = errors.New("too many connections are open without a hello; the oldest are closed")

// Limits on TLS handshakes. One costs the listener about half a millisecond of CPU, whether or
// not the client is a member.
const (
	// maxHandshakes is the burst of handshakes that one address may start, equal to the number of
	// half-open connections it may have. Successful handshakes do not count, so members never reach
	// the limit, however many start on one host.
	maxHandshakes = maxHalfOpenPerAddr
	// handshakeRate is the sustained rate per address, in handshakes per second, which costs one
	// percent of a core. A refused node redials only every two seconds.
	handshakeRate = 16
	// maxUnknown and unknownRate are the burst and the rate shared by all addresses that have never
	// authenticated. They limit a flood from a whole network to about six percent of a core.
	maxUnknown  = 256
	unknownRate = 128
	// maxHandshakeSources bounds the addresses that are remembered, which limits their memory to
	// about 100 KiB.
	maxHandshakeSources = 1024
)

// These errors refuse a handshake that exceeds the per-address limit or the shared limit.
var (
	errHandshakeRate  = errors.New("it opens connections faster than it authenticates: 64 handshakes at once and 16 a second are accepted from one address; a peer needs the cluster's secret")
	errHandshakeFlood = errors.New("too many addresses that have never authenticated are connecting at once, so it has to wait; this host still dials its peers")
)

// A handshakeLimiter limits the rate of TLS handshakes per address. The zero value is ready to use.
type handshakeLimiter struct {
	mu      sync.Mutex // guards what follows
	sources map[netip.Addr]*handshakeSource
	unknown *rate.Limiter
	// latest is the latest time passed to begin; giving a rate.Limiter an earlier time would add
	// tokens twice.
	latest time.Time
}

// A handshakeSource holds the rate limit state of one remote address.
type handshakeSource struct {
	limit  *rate.Limiter
	at     time.Time // when the address last started a handshake
	proven bool      // a member has authenticated from this address
}

// begin admits a handshake from address a, or returns an error if a rate limit is exceeded. If the
// client then authenticates, the caller calls the returned function, which refunds the handshake to
// the limits.
//
// Loopback clients are not limited, since a local process can use up this host's CPU anyway.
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
	// The record may have been evicted by the time the callback runs, so the callback looks it up
	// again.
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		d := h.sourceLocked(a)
		d.proven = true
		// Refund the token with a negative count, because a rate.Reservation that was used cannot
		// be cancelled.
		d.limit.AllowN(h.latest, -1)
		if !known {
			h.unknown.AllowN(h.latest, -1)
		}
	}, nil
}

// sourceLocked returns the record of an address, creating it if needed. If the table is full, it
// evicts the least recently used record, preferring addresses that have never authenticated. An
// evicted address starts again with a full allowance, but remains subject to the limit that all
// unauthenticated addresses share.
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

// denyHandshake refuses a TLS handshake without any cryptographic work. It then drains the input,
// because closing with unread data would discard the alert.
func denyHandshake(conn net.Conn) {
	conn.SetDeadline(time.Now().Add(goawayTimeout))
	conn.Write(accessDeniedAlert[:])
	io.CopyN(io.Discard, conn, maxControl)
}
