// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/cluster/jcs"
	"lateral/internal/cluster/netconn"
	"lateral/internal/storage/changelog"
	"lateral/internal/testutil/memnet"
)

// A probeTarget is a listener on a virtual network that records how each connection starts.
type probeTarget struct {
	addr string
	dial func(ctx context.Context, addr string) (net.Conn, error)

	mu     sync.Mutex
	opened []string // the first 4 bytes of each connection that was read
}

// newProbeTarget starts a listener that handles connections with serve.
func newProbeTarget(t *testing.T, serve func(c net.Conn, opening string)) *probeTarget {
	n := memnet.New()
	us, them := n.Host(netip.MustParseAddr("10.0.0.1")).Process(), n.Host(netip.MustParseAddr("10.0.0.2")).Process()
	ln, err := them.Listen(0)
	if err != nil {
		t.Fatal(err)
	}
	w := &probeTarget{addr: ln.Addr().String(), dial: us.Dial}
	var open []net.Conn
	go func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			open = append(open, c)
			go func() {
				head := make([]byte, 4)
				io.ReadFull(c, head)
				w.mu.Lock()
				w.opened = append(w.opened, string(head))
				w.mu.Unlock()
				serve(c, string(head))
			}()
		}
	}()
	t.Cleanup(func() {
		ln.Close()
		synctest.Wait()
		for _, c := range open {
			c.Close()
		}
	})
	return w
}

// These handlers imitate the servers that may be found when probing whether an address is Lateral
// or Java.
var (
	oldJava = func(opens string) func(net.Conn, string) { // JCS 1.3 or 2, depending on the root package in opens
		return func(c net.Conn, opening string) {
			if opening != "\xac\xed\x00\x05" {
				return // Java leaves the connection open until it is garbage collected
			}
			if m, err := jcs.NewReader(c, []byte(opening), jcs.Serializer{}).Next(); err != nil || m.Gen.Root != opens {
				c.Close()
				return
			}
			io.Copy(io.Discard, c)
		}
	}
	java3   = func(c net.Conn, _ string) { io.Copy(io.Discard, c); c.Close() }
	lateral = func(c net.Conn, _ string) {
		io.ReadFull(c, make([]byte, len(ProbeFrame)-4))
		io.WriteString(c, netconn.Magic)
		c.Close()
	}
	hangsUp = func(c net.Conn, _ string) { c.Close() }
	answers = func(c net.Conn, _ string) { io.WriteString(c, "HTTP/1.1 400 Bad Request\r\n\r\n"); c.Close() }
	nodes   = map[string]func(net.Conn, string){"JCS 1.3": oldJava(jcs.JCS133.Root), "JCS 2": oldJava(jcs.JCS2.Root), "JCS 3": java3}
)

// Probe fails with ErrJavaNotEnabled for Java nodes, and succeeds for other servers. It remembers a
// Java node instead of connecting again.
func TestProber(t *testing.T) {
	for name, serve := range map[string]func(net.Conn, string){"Lateral": lateral, "a server that hangs up": hangsUp, "HTTP": answers, "JCS 1.3": nodes["JCS 1.3"], "JCS 3": java3} {
		synctest.Test(t, func(t *testing.T) {
			w := newProbeTarget(t, serve)
			p := Prober{Dial: w.dial}
			defer p.Close()
			java := nodes[name] != nil
			for range 3 {
				if err := p.Probe(t.Context(), w.addr); (err == ErrJavaNotEnabled) != java || !java && err != nil {
					t.Errorf("%s: Probe = %v, want ErrJavaNotEnabled for Java and nil otherwise", name, err)
				}
			}
			w.mu.Lock()
			defer w.mu.Unlock()
			if n := len(w.opened); java != (n == 1) {
				t.Errorf("%s was probed %d times, want only Java nodes to be probed just once", name, n)
			}
		})
	}
}

// A JCS 3 listener is sent only length-prefixed messages, whichever JCS version is configured. A
// JCS 1.3 or 2 listener gets a link in its own protocol if either of those two versions is
// configured.
func TestGenerations(t *testing.T) {
	for _, g := range []*jcs.Generation{jcs.JCS133, jcs.JCS2, jcs.JCS3, jcs.JCS4} {
		for name, serve := range nodes {
			synctest.Test(t, func(t *testing.T) {
				w := newProbeTarget(t, serve)
				l := New(Config{Requester: ourID, Gen: g, Receive: true, OpenTime: time.Second, Log: changelog.New(7, 64<<10), Dial: w.dial,
					Regions: func() []Region { return nil }, Region: func(string) (Region, bool) { return nil, false }})
				ctx, stop := context.WithCancel(t.Context())
				done := make(chan struct{})
				go func() { l.Run(ctx); close(done) }()
				defer func() { stop(); <-done }()
				synctest.Wait()
				if err := l.Probe(ctx, w.addr); err != ErrJava {
					t.Fatal(err)
				}
				time.Sleep(30 * time.Second)
				synctest.Wait()
				links, down := l.Status()
				speaks := "JCS 3"
				if len(links) == 1 {
					speaks = map[string]string{jcs.JCS133.Family: "JCS 1.3", jcs.JCS2.Family: "JCS 2", jcs.JCS3.Family: "JCS 3", jcs.JCS4.Family: "JCS 3"}[links[0].Protocol]
				}
				if known := !g.Framed || name == "JCS 3"; known != (len(links) == 1) || known && speaks != name || known == (len(down) == 1) {
					t.Errorf("JCS %s configured, %s listening: links %+v, down %v; want a link in the listener's generation = %t", g.Name, name, links, down, known)
				}
				w.mu.Lock()
				defer w.mu.Unlock()
				if name == "JCS 3" && slices.ContainsFunc(w.opened, func(head string) bool {
					n := binary.BigEndian.Uint32([]byte(head))
					return n == 0 || n > 4096
				}) {
					t.Errorf("a configuration of JCS %s: a node of JCS 3 is sent %q, want only valid frame lengths", g.Name, w.opened)
				}
			})
		}
	}
}
