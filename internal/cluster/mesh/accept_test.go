// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/storage/changelog"
	"lateral/internal/testutil/memnet"
)

// A connection that does not begin with a valid hello from another node is closed within two seconds, and
// never becomes a link.
func TestInvalidOpeningsAreRefused(t *testing.T) {
	named := func(edit func(*hello)) []byte {
		h := &hello{Version: Version, Cluster: "default", identity: identity{ID: 5}}
		edit(h)
		return AppendJSON([]byte(Magic), frameHello, h)
	}
	for what, b := range map[string][]byte{
		"java":      {0xac, 0xed, 0, 5, 0x73},
		"http":      []byte("GET / HTTP/1.0\r\n\r\n"),
		"oversized": append([]byte(Magic), 1, 0xff, 0xff, 0xff, 0xff),
		"no hello":  append([]byte(Magic), fr(frameBeat, uint64(1), uint64(1), uint64(1))...),
		"no json":   append([]byte(Magic), fr(frameHello, []byte("hello"))...),
		"truncated": append([]byte(Magic), 1, 0, 0),
		"no id":     named(func(h *hello) { h.ID = 0 }),
		"myself":    named(func(h *hello) { h.ID = 1 }),
		"cluster":   named(func(h *hello) { h.Cluster = "other" }),
		"group":     named(func(h *hello) { h.Group = "224.0.0.1:6789" }),
		"version":   named(func(h *hello) { h.Version = Version - 1 }),
		"no profile": named(func(h *hello) {
			h.Settings = &cache.EndpointSettings{Regions: map[string]cache.RegionSettings{"": {}}}
		}),
		"long name":   named(func(h *hello) { h.Host = strings.Repeat("h", MaxName+1) }),
		"escape":      named(func(h *hello) { h.Service = "\x1b[2Jx" }),
		"advertise":   named(func(h *hello) { h.Advertise = "a\nb" }),
		"goodbye":     append([]byte(Magic), fr(frameGoaway, []byte(`{"reason":"\u001b[2J"}`))...),
		"empty":       nil,
		"random":      bytes.Repeat([]byte{0x9f, 3, 0x77}, 1000),
		"magic twice": []byte(Magic + Magic),
	} {
		synctest.Test(t, func(t *testing.T) {
			n := memnet.New()
			s := newStation(t, n, 1, 1)
			s.run()
			c := dialRaw(t, n, 2, s)
			c.Write(b)
			if what == "truncated" || what == "empty" || what == "random" {
				c.(interface{ CloseWrite() error }).CloseWrite()
			}
			began := time.Now()
			buf := make([]byte, 64<<10)
			for {
				if _, err := c.Read(buf); err != nil {
					break
				}
			}
			if took := time.Since(began); took > 2*time.Second {
				t.Errorf("%s: closed after %v, want at most 2s", what, took)
			}
			synctest.Wait()
			if got := s.counters.refused.Load(); what != "myself" && got != 1 {
				t.Errorf("%s: %d refused, want 1", what, got)
			}
			if len(s.memberList.Linked()) != 0 || waiting(s) != 0 {
				t.Errorf("%s: became a link", what)
			}
			c.Close()
			s.close()
		})
	}
}

// A client that sends Config.Question receives Magic, with and without TLS. A connection that only
// shares a prefix with the question goes to Config.Other with all its bytes.
func TestQuestion(t *testing.T) {
	const question = "\x00\x00\x00\x06lat?ra"
	for name, guard := range map[string]Guard{"plain": nil, "TLS": noGuard{}} {
		synctest.Test(t, func(t *testing.T) {
			n := memnet.New()
			other := make(chan string, 1)
			s := newStation(t, n, 1, 1, func(c *Config) {
				c.Guard, c.Question = guard, question
				c.Other = func(_ context.Context, conn net.Conn, head []byte) { other <- string(head); conn.Close() }
			})
			s.run()
			defer s.close()
			for _, said := range []string{question, "\x00\x00\x00\x06latera"} {
				c := dialRaw(t, n, 2, s)
				io.WriteString(c, said)
				got, err := io.ReadAll(c)
				switch {
				case said != question:
					if head := <-other; head != said || len(got) > 0 {
						t.Errorf("%s: Other received %q and the client %q, want the whole opening and nothing", name, head, got)
					}
				case string(got) != Magic || err != nil:
					t.Errorf("%s: the answer is %q, %v, want Magic", name, got, err)
				}
				c.Close()
			}
			if s.counters.refused.Load() != 0 {
				t.Errorf("%s: a question is counted as refused", name)
			}
		})
	}
}

type noGuard struct{}

func (noGuard) Server(context.Context, net.Conn) (net.Conn, error) { return nil, errors.New("no TLS") }

// A connection whose hello arrives byte by byte is closed after OpenTimeout.
func TestSlowHelloTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		s := newStation(t, n, 1, 1)
		s.run()
		c := dialRaw(t, n, 2, s)
		began := time.Now()
		for _, x := range append([]byte(Magic), fr(frameHello, bytes.Repeat([]byte(" "), 1000))...) {
			if _, err := c.Write([]byte{x}); err != nil {
				break
			}
			time.Sleep(100 * time.Millisecond)
		}
		if took := time.Since(began); took > 2200*time.Millisecond {
			t.Errorf("connection closed after %v, want about 2s", took)
		}
		c.Close()
		s.close()
	})
}

func waiting(s *station) int { return s.halfOpen.Len() }

// The number of connections that have not sent a hello is bounded, and they do not delay a real peer.
func TestHalfOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		a, b := newStation(t, n, 1, 1), newStation(t, n, 2, 2)
		a.run()
		var silent []net.Conn
		for range 3 {
			for i := range 100 {
				silent = append(silent, dialRaw(t, n, 3+i/20, a))
			}
			synctest.Wait() // let the node accept, so that the listen backlog of 128 does not overflow
		}
		if k := waiting(a); k != maxHalfOpen {
			t.Errorf("%d half-open connections, want maxHalfOpen", k)
		}
		b.knows(a)
		b.run()
		if took := settled(t, time.Second, a, b); took > 100*time.Millisecond+b.c.DialGrace {
			t.Errorf("an honest peer waited %v", took)
		}
		time.Sleep(3 * time.Second)
		if k := waiting(a); k != 0 {
			t.Errorf("%d half-open connections after the timeout, want 0", k)
		}
		for _, c := range silent {
			c.Close()
		}
		a.close()
		b.close()
	})
}

// Too many connections from one address displace only connections of that address.
func TestHalfOpenLimitPerAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		a := newStation(t, n, 1, 1)
		a.run()
		slow := dialRaw(t, n, 3, a) // a real peer on a slow line
		defer slow.Close()
		for range 10 {
			for range 100 {
				c := dialRaw(t, n, 4, a)
				defer c.Close()
			}
			synctest.Wait()
		}
		if k := waiting(a); k != maxHalfOpenPerAddr+1 {
			t.Errorf("%d half-open connections, want maxHalfOpenPerAddr+1", k)
		}
		slow.SetReadDeadline(time.Now().Add(time.Millisecond))
		if _, err := slow.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("Read on the other address's connection: %v, want it still open", err)
		}
		a.close()
	})
}

// An invalid frame closes the sender's link and affects no other link.
func TestBadFramesEndTheLink(t *testing.T) {
	for i, bad := range [][]byte{
		{0, 0, 0, 0, 0}, {99, 0, 0, 0, 0}, fr(frameHello, []byte("{}")), fr(frameResume, []byte{0}, uint64(0)),
		fr(frameNames, 1, "x"), fr(frameChanges, uint64(2)), fr(frameChanges, uint64(0)), fr(frameChanges, uint64(1), []byte{0xff}),
		fr(frameChanges, uint64(1), changelog.Append(nil, &cache.Change{Op: cache.Remove, Element: cache.Element{Key: "k"}}, 9, 0)),
		fr(frameGap), fr(frameGap, uint64(0)), fr(frameGap, uint64(1)), fr(frameAck, []byte{1}), fr(frameBeat), fr(frameRow, []byte("[")),
	} {
		synctest.Test(t, func(t *testing.T) {
			n := memnet.New()
			a, b := two(t, n)
			c, in := greet(t, n, 3, a)
			c.Write(bad)
			last := ""
			for {
				ft, _, err := readFrame(in, nil)
				if err != nil {
					break
				}
				last += " " + ft.String()
			}
			synctest.Wait()
			if a.countersOf()["protocol_errors"] != 1 {
				t.Errorf("case %d, % .40x: counters %v, want 1 protocol error; frames sent:%s", i, bad, a.countersOf(), last)
			}
			if b.user.Gaps+a.user.Gaps != 0 {
				t.Errorf("number %d: a region was emptied", i)
			}
			settled(t, 0, a, b)
			c.Close()
			a.close()
			b.close()
		})
	}
}

// TestHealthCheck: neither a TCP nor an HTTP health check causes a warning.
func TestHealthCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		n := memnet.New()
		s := newStation(t, n, 1, 1, func(c *Config) {
			c.Logger = slog.New(slog.NewTextHandler(&log, nil))
			c.Other = func(context.Context, net.Conn, []byte) { t.Error("a health check was treated as a Java node") }
		})
		s.run()
		for _, say := range []string{"", "GET /health HTTP/1.1\r\n\r\n", "HEAD / HTTP/1.0\r\n\r\n", "OPTIONS / HTTP/1.0\r\n\r\n"} {
			c := dialRaw(t, n, 2, s)
			io.WriteString(c, say)
			c.Close()
		}
		synctest.Wait()
		s.close()
		if log.Len() != 0 || s.countersOf()["refused"] != 4 {
			t.Errorf("%d connections refused, want 4 and an empty log; log: %s", s.countersOf()["refused"], log.String())
		}
	})
}
