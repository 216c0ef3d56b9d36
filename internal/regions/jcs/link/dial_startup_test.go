// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/cluster/jcs"
	"lateral/internal/storage/changelog"
)

// A dialRecorder runs Links on a fake network that records the time of each dial. Dials are refused
// unless listen is set.
type dialRecorder struct {
	*Links
	t     *testing.T
	began time.Time

	mu     sync.Mutex
	dials  []time.Duration // times since began
	listen bool
}

// newDialRecorder starts Links for JCS version g, with all dials refused. It must run in virtual
// time.
func newDialRecorder(t *testing.T, g *jcs.Generation) *dialRecorder {
	s := &dialRecorder{t: t, began: time.Now()}
	s.Links = New(Config{Requester: ourID, Gen: g, Receive: true, OpenTime: time.Second, Log: changelog.New(7, 64<<10), Dial: s.dial,
		Regions: func() []Region { return nil }, Region: func(string) (Region, bool) { return nil, false }})
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { s.Run(ctx); close(done) }()
	t.Cleanup(func() { stop(); <-done })
	synctest.Wait()
	return s
}

func (s *dialRecorder) dial(context.Context, string) (net.Conn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dials = append(s.dials, time.Since(s.began))
	if !s.listen {
		return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
	}
	ours, theirs := net.Pipe()
	go func() {
		defer theirs.Close()
		for b := make([]byte, 1024); ; {
			if _, err := theirs.Read(b); err != nil {
				return
			}
		}
	}()
	return ours, nil
}

// during advances time by d, and returns the times of the dials in that period, relative to its
// start.
func (s *dialRecorder) during(d time.Duration) (at []time.Duration) {
	from := time.Since(s.began)
	time.Sleep(d)
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, x := range s.dials {
		if x >= from {
			at = append(at, x-from)
		}
	}
	return at
}

// A connFrom is a connection with a chosen remote address.
type connFrom struct {
	net.Conn
	from string
}

func (g connFrom) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(g.from))
}

// connectAsJava simulates a Java node that connects, opens a stream and sends nothing more.
func (s *dialRecorder) connectAsJava(from string) { s.say(from, []byte{0xac, 0xed, 0, 5}) }

// say sends b on a new incoming connection from the given address, and waits until the node has
// identified the client's protocol.
func (s *dialRecorder) say(from string, b []byte) {
	ours, theirs := net.Pipe()
	go s.Serve(s.t.Context(), connFrom{ours, from}, nil)
	theirs.Write(b)
	go io.Copy(io.Discard, theirs)
	time.Sleep(greetTime)
	synctest.Wait()
	s.t.Cleanup(func() { theirs.Close() })
}

const there = "10.0.0.1:22001"

// A JCS 1.3 node that refuses connections is redialled rarely, even if changes are waiting. It may
// be about to open its port, and a dial at that moment stops it from accepting connections for
// good. Other generations are redialled quickly.
func TestRefused(t *testing.T) {
	for g, least := range map[*jcs.Generation]time.Duration{jcs.JCS133: minRefusedPause * 3 / 4, jcs.JCS2: firstRedialDelay * 3 / 4, jcs.JCS3: firstRedialDelay * 3 / 4} {
		synctest.Test(t, func(t *testing.T) {
			s := newDialRecorder(t, g)
			s.configure(there, nil)
			for range 600 {
				s.during(100 * time.Millisecond)
				s.list()[0].wake() // signal that changes are waiting to be sent
			}
			s.mu.Lock()
			defer s.mu.Unlock()
			for i, d := range s.dials[1:] {
				if pause := d - s.dials[i]; pause < least || pause > maxRedialDelay*5/4 {
					t.Errorf("JCS %s: dial %d follows a pause of %v, want %v to %v", g.Name, i+1, pause, least, maxRedialDelay*5/4)
				}
			}
			if soon := s.dials[1] < time.Second; soon == startsLate(g) || len(s.dials) < 10 {
				t.Errorf("JCS %s: dials at %v, want at least 10, and a slow first retry only for JCS 1.3", g.Name, s.dials)
			}
		})
	}
}

// A JCS 1.3 node dials its configured peers just before it opens its own port, so Lateral waits a
// second before dialling back. An announcement comes last in its startup and allows an immediate
// dial.
func TestDialWaitsForStartingJCS13Node(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newDialRecorder(t, jcs.JCS133)
		s.configure(there, nil)
		s.during(time.Minute)
		for range 20 {
			s.connectAsJava("10.0.0.1:40000")
			if at := s.during(openingTime + 100*time.Millisecond); !slices.Equal(at, []time.Duration{openingTime}) {
				t.Fatalf("dials at %v after the node connected, want one at openingTime", at)
			}
			s.during(7 * time.Second)
		}

		const step = 100 * time.Millisecond
		for len(s.during(step)) == 0 {
		}
		s.connectAsJava("10.0.0.2:40000") // a different host, which must not shorten the redial delay
		if at := s.during(maxRedialDelay*3/4 - 2*step); len(at) > 0 {
			t.Errorf("dials at %v soon after another host connected, want none", at)
		}
		if at := s.during(maxRedialDelay/2 + 2*step); len(at) != 1 {
			t.Errorf("dials at %v around the end of the redial delay, want one", at)
		}

		s.connectAsJava("10.0.0.1:40001")
		s.during(openingTime / 2)
		s.Announced(there, &jcs.Packet{Gen: jcs.JCS133, Requester: 5, Regions: []string{"alpha"}})
		if at := s.during(time.Millisecond); !slices.Equal(at, []time.Duration{0}) {
			t.Errorf("dials at %v after the announcement, want one at once", at)
		}

		var at []time.Duration
		for i := range 100 {
			s.connectAsJava("10.0.0.1:40002")
			for _, d := range s.during(openingTime / 2) {
				at = append(at, time.Duration(i)*openingTime/2+d)
			}
		}
		if len(at) < 4 {
			t.Errorf("a node that connects all the time is dialled %v, want at least 4 dials", at)
		}
	})
}

// A JCS 3 node accepts connections as soon as it listens, so it is dialled back at once.
func TestStartingJCS3NodeIsDialledAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newDialRecorder(t, jcs.JCS3)
		s.configure(there, nil)
		s.during(time.Minute)
		s.connectAsJava("10.0.0.1:40000") // with the stream header of JCS 1.3 and 2
		if at := s.during(time.Millisecond); !slices.Equal(at, []time.Duration{0}) {
			t.Errorf("dials at %v after the node connected, want one at once", at)
		}
	})
}

// When a Java node connects from a host whose port has so far refused connections, Probe must not
// dial that port for openingTime. The node may be a starting JCS 1.3, whose listener breaks if it
// is dialled too early.
func TestProbeWaitsForStartingNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newDialRecorder(t, jcs.JCS133)
		probe := func() error { return s.Probe(t.Context(), there) }
		if err := probe(); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Fatal(err)
		}
		s.during(time.Millisecond)
		s.connectAsJava("10.0.0.2:40000")
		question, err := jcs.NewWriter(jcs.JCS133, jcs.Serializer{}).Encode(s.probeMessage())
		if err != nil {
			t.Fatal(err)
		}
		s.say("10.0.0.1:40000", question)
		if at := s.during(openingTime); len(at) != 0 {
			t.Errorf("dials at %v after another host and a Lateral node connected, want none", at)
		}
		s.say("10.0.0.1:40000", question)
		if err := probe(); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("Probe after a Lateral node connected = %v, want ECONNREFUSED", err)
		}
		s.during(time.Millisecond)
		s.connectAsJava("10.0.0.1:40000")
		s.listen = true
		if err := probe(); err != errOpening {
			t.Errorf("Probe while the node may be opening its port = %v, want errOpening", err)
		}
		if at := s.during(openingTime - 1); len(at) != 0 {
			t.Errorf("dials at %v before openingTime, want none", at)
		}
		if at := s.during(1 + probeTime); len(at) < 1 || at[0] != 1 || !s.IsJavaAddr(there) {
			t.Errorf("after openingTime: dials at %v, IsJavaAddr = %v; want an immediate dial and true", at, s.IsJavaAddr(there))
		}
		if err := probe(); err != ErrJava {
			t.Error(err)
		}
	})
}
