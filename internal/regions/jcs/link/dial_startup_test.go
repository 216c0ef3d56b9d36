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

// A street is a network on which only the given addresses listen.
type street struct {
	*Links
	t     *testing.T
	began time.Time

	mu     sync.Mutex
	dials  []time.Duration // times since began
	listen bool
}

// emptyStreet returns a street without listeners, with Links of a generation, in virtual time.
func emptyStreet(t *testing.T, g *jcs.Generation) *street {
	s := &street{t: t, began: time.Now()}
	s.Links = New(Config{Requester: ourID, Gen: g, Receive: true, OpenTime: time.Second, Log: changelog.New(7, 64<<10), Dial: s.dial,
		Regions: func() []Region { return nil }, Region: func(string) (Region, bool) { return nil, false }})
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { s.Run(ctx); close(done) }()
	t.Cleanup(func() { stop(); <-done })
	synctest.Wait()
	return s
}

func (s *street) dial(context.Context, string) (net.Conn, error) {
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

// during returns the dials in the next d, as times since its beginning.
func (s *street) during(d time.Duration) (at []time.Duration) {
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

// A guest is a connection from a given host.
type guest struct {
	net.Conn
	from string
}

func (g guest) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(g.from)) }

// come simulates a Java node that connects, opens a stream and sends nothing more.
func (s *street) come(from string) { s.say(from, []byte{0xac, 0xed, 0, 5}) }

// say connects to this node and sends b; it returns when the node has classified the client.
func (s *street) say(from string, b []byte) {
	ours, theirs := net.Pipe()
	go s.Serve(s.t.Context(), guest{ours, from}, nil)
	theirs.Write(b)
	go io.Copy(io.Discard, theirs)
	time.Sleep(greetTime)
	synctest.Wait()
	s.t.Cleanup(func() { theirs.Close() })
}

const there = "10.0.0.1:22001"

// TestRefused: a JCS 1.3 node that refuses a connection may be about to open its port, and
// would accept no connections any more if it was dialled just then. So it is dialled rarely,
// even if changes are waiting. Others are dialled soon.
func TestRefused(t *testing.T) {
	for g, least := range map[*jcs.Generation]time.Duration{jcs.JCS133: minRefusedPause * 3 / 4, jcs.JCS2: firstRedialDelay * 3 / 4, jcs.JCS3: firstRedialDelay * 3 / 4} {
		synctest.Test(t, func(t *testing.T) {
			s := emptyStreet(t, g)
			s.configure(there, nil)
			for range 600 {
				s.during(100 * time.Millisecond)
				s.list()[0].wake() // as a bridge does
			}
			s.mu.Lock()
			defer s.mu.Unlock()
			for i, d := range s.dials[1:] {
				if pause := d - s.dials[i]; pause < least || pause > maxRedialDelay*5/4 {
					t.Errorf("JCS %s: dial %d comes %v after the one before", g.Name, i+1, pause)
				}
			}
			if soon := s.dials[1] < time.Second; soon == startsLate(g) || len(s.dials) < 10 {
				t.Errorf("JCS %s: dialled %v", g.Name, s.dials)
			}
		})
	}
}

// TestOpening: a JCS 1.3 node dials the nodes in its file just before it opens its port. It is
// dialled a second after that, not earlier; or at once if it has announced itself, which it
// does last.
func TestOpening(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := emptyStreet(t, jcs.JCS133)
		s.configure(there, nil)
		s.during(time.Minute)
		for range 20 {
			s.come("10.0.0.1:40000")
			if at := s.during(openingTime + 100*time.Millisecond); !slices.Equal(at, []time.Duration{openingTime}) {
				t.Fatalf("dialled %v after it has come", at)
			}
			s.during(7 * time.Second)
		}

		const step = 100 * time.Millisecond
		for len(s.during(step)) == 0 {
		}
		s.come("10.0.0.2:40000") // another host: the pause continues, plus or minus a quarter
		if at := s.during(maxRedialDelay*3/4 - 2*step); len(at) > 0 {
			t.Errorf("another host has come: dialled %v", at)
		}
		if at := s.during(maxRedialDelay/2 + 2*step); len(at) != 1 {
			t.Errorf("long after another host has come: dialled %v", at)
		}

		s.come("10.0.0.1:40001")
		s.during(openingTime / 2)
		s.Announced(there, &jcs.Packet{Gen: jcs.JCS133, Requester: 5, Regions: []string{"alpha"}})
		if at := s.during(time.Millisecond); !slices.Equal(at, []time.Duration{0}) {
			t.Errorf("it was heard: dialled %v", at)
		}

		var at []time.Duration
		for i := range 100 {
			s.come("10.0.0.1:40002")
			for _, d := range s.during(openingTime / 2) {
				at = append(at, time.Duration(i)*openingTime/2+d)
			}
		}
		if len(at) < 4 {
			t.Errorf("a node that connects all the time is dialled %v", at)
		}
	})
}

// TestOpeningJCS3: other generations accept connections as soon as they listen.
func TestOpeningJCS3(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := emptyStreet(t, jcs.JCS3)
		s.configure(there, nil)
		s.during(time.Minute)
		s.come("10.0.0.1:40000") // with the stream header of JCS 1.3 and 2
		if at := s.during(time.Millisecond); !slices.Equal(at, []time.Duration{0}) {
			t.Errorf("dialled %v after it has come", at)
		}
	})
}

// TestOpeningUnknown: the same holds for an address that has never answered; afterwards it is
// probed.
func TestOpeningUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := emptyStreet(t, jcs.JCS133)
		probe := func() error { return s.Probe(t.Context(), there) }
		if err := probe(); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Fatal(err)
		}
		s.during(time.Millisecond)
		s.come("10.0.0.2:40000")
		question, err := jcs.NewWriter(jcs.JCS133, jcs.Serializer{}).Encode(s.probeMessage())
		if err != nil {
			t.Fatal(err)
		}
		s.say("10.0.0.1:40000", question)
		if at := s.during(openingTime); len(at) != 0 {
			t.Errorf("another host has come, and a Lateral node: dialled %v", at)
		}
		s.say("10.0.0.1:40000", question)
		if err := probe(); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("a Lateral node has come: %v", err)
		}
		s.during(time.Millisecond)
		s.come("10.0.0.1:40000")
		s.listen = true
		if err := probe(); err != errOpening {
			t.Errorf("while it may be opening its port: %v", err)
		}
		if at := s.during(openingTime - 1); len(at) != 0 {
			t.Errorf("dialled %v after it has come", at)
		}
		if at := s.during(1 + probeTime); len(at) < 1 || at[0] != 1 || !s.IsJavaAddr(there) {
			t.Errorf("a second after it has come: dialled %v, known as Java's: %v", at, s.IsJavaAddr(there))
		}
		if err := probe(); err != ErrJava {
			t.Error(err)
		}
	})
}
