// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/cluster/netconn"
	"lateral/internal/testutil/memnet"
)

// TestHandshakeLimits checks how many handshakes each kind of address may start, and how many
// addresses are remembered.
func TestHandshakeLimits(t *testing.T) {
	var h handshakeLimiter
	now := time.Date(2026, 11, 28, 0, 0, 0, 0, time.UTC)
	addr := func(i int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)}) }
	// begun attempts n handshakes, and returns how many were allowed and the last refusal.
	begun := func(a netip.Addr, n int) (k int, last error) {
		for range n {
			if _, err := h.begin(a, now); err != nil {
				last = err
			} else {
				k++
			}
		}
		return k, last
	}
	if k, err := begun(addr(1), 1000); k != maxHandshakes || !errors.Is(err, errHandshakeRate) {
		t.Errorf("one address began %d handshakes, %v; want maxHandshakes and errHandshakeRate", k, err)
	}
	now = now.Add(time.Second)
	if k, _ := begun(addr(1), 1000); k != handshakeRate {
		t.Errorf("%d handshakes allowed a second later, want handshakeRate", k)
	}
	for range 10 * maxHandshakes { // successful handshakes are not limited
		proven, err := h.begin(addr(2), now)
		if err != nil {
			t.Fatal(err)
		}
		proven()
	}
	now = now.Add(time.Minute)
	all := 0
	var last error
	for i := range 10 * maxHandshakeSources { // a network of unauthenticated clients
		k, err := begun(addr(100+i), 1)
		if all += k; err != nil {
			last = err
		}
	}
	if all != maxUnknown || !errors.Is(last, errHandshakeFlood) {
		t.Errorf("many addresses began %d handshakes, %v; want maxUnknown and errHandshakeFlood", all, last)
	}
	if len(h.sources) != maxHandshakeSources {
		t.Errorf("%d addresses are remembered, want maxHandshakeSources", len(h.sources))
	}
	if k, _ := begun(addr(2), 1); k != 1 {
		t.Error("a flood of unauthenticated clients locks a member out")
	}
	now = now.Add(time.Second)
	if k, err := begun(addr(3), 1); k != 1 {
		t.Errorf("a new address was refused after the flood: %v", err)
	}
	if k, _ := begun(netip.MustParseAddr("127.0.0.1"), 10_000); k != 10_000 {
		t.Errorf("loopback began %d handshakes, want all 10,000", k)
	}
	now = now.Add(-time.Hour)
	if k, err := begun(addr(2), 1); k != 1 {
		t.Errorf("a member was refused after the clock was set back: %v", err)
	}
}

// A countingGuard fakes the TLS handshake. It counts the attempts, and accepts only the address member.
type countingGuard struct {
	n      atomic.Int64
	member netip.Addr
}

func (g *countingGuard) Server(_ context.Context, raw net.Conn) (net.Conn, error) {
	g.n.Add(1)
	if _, err := io.ReadFull(raw, make([]byte, 4)); err != nil {
		return nil, err
	}
	if netconn.RemoteIP(raw) != g.member {
		return nil, errors.New("it uses another secret")
	}
	return raw, nil
}

// A member that is killed during its handshake is not reported as unauthenticated.
func TestInterruptedHandshake(t *testing.T) {
	header := []byte{0x16, 3, 1, 0, 4} // the header of a four-byte TLS record
	for name, x := range map[string]struct {
		sent         []byte
		reset, wrong bool
	}{
		"closed within a record": {sent: header},
		"reset":                  {sent: header, reset: true},
		"malformed":              {sent: append(header, 99, 0, 0, 0), wrong: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := memnet.New()
				var reported atomic.Bool
				a := newStation(t, n, 1, 1, func(c *Config) {
					c.Guard, c.Refuse = bareTLS{}, func(netip.Addr, error) { reported.Store(true) }
				})
				a.run()
				defer a.close()
				c := dialRaw(t, n, 4, a)
				c.Write(x.sent)
				if synctest.Wait(); x.reset {
					n.Cut(at(1), at(4))
				}
				c.Close()
				synctest.Wait()
				if failed := a.counters.refused.Load(); failed != 1 || reported.Load() != x.wrong {
					t.Errorf("%d handshakes failed; reported: %t; want 1, reported only if malformed", failed, reported.Load())
				}
			})
		})
	}
}

// bareTLS is a TLS server without a certificate, so that handshakes fail with real crypto/tls errors.
type bareTLS struct{}

func (bareTLS) Server(ctx context.Context, raw net.Conn) (net.Conn, error) {
	return nil, tls.Server(raw, &tls.Config{}).HandshakeContext(ctx)
}

// TestHandshakeFlood: a flood causes few handshakes to be computed, its source gets an alert
// and is reported, and a member can still link.
func TestHandshakeFlood(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		g := &countingGuard{member: at(2)}
		var told atomic.Pointer[string]
		a := newStation(t, n, 1, 1, func(c *Config) {
			c.Guard = g
			c.Refuse = func(from netip.Addr, why error) {
				if s := why.Error(); from == at(4) {
					told.Store(&s)
				}
			}
		})
		hello := []byte{0x16, 3, 1, 0}
		b := newStation(t, n, 2, 2, func(c *Config) {
			plain := c.Dial
			c.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
				conn, err := plain(ctx, addr)
				if err == nil {
					_, err = conn.Write(hello)
				}
				return conn, err
			}
		})
		a.run()
		answer := make([]byte, len(accessDeniedAlert))
		for range 1000 {
			c := dialRaw(t, n, 4, a)
			c.Write(hello)
			io.ReadFull(c, answer)
			c.Close()       // as TLS does at an alert
			synctest.Wait() // else the report of an earlier connection may come last
		}
		if k := g.n.Load(); k != maxHandshakes {
			t.Errorf("%d handshakes were computed, want maxHandshakes", k)
		}
		if !bytes.Equal(answer, accessDeniedAlert[:]) {
			t.Errorf("the last connection received % x, want an access-denied alert", answer)
		}
		if s := told.Load(); s == nil || *s != errHandshakeRate.Error() {
			t.Errorf("reported refusal = %v, want errHandshakeRate", s)
		}
		b.knows(a)
		b.run()
		settled(t, time.Second, a, b)
		a.close()
		b.close()
	})
}
