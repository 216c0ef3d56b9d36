// SPDX-License-Identifier: Apache-2.0

package web

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/memnet"
)

// A stage runs the HTTP server and its dashboard on an in-memory network in virtual time.
type stage struct {
	t     *testing.T
	n     *node
	f     *Front
	host  *memnet.Host
	addr  string
	looks []time.Time
	size  int // bytes of padding in each View
	slow  time.Duration
	watch map[string]*watched
	stop  func()
	ended chan error
}

func onStage(t *testing.T, play func(s *stage)) {
	synctest.Test(t, func(t *testing.T) {
		s := &stage{t: t, n: newNode(), host: memnet.New().Host(netip.MustParseAddr("10.0.0.1")), watch: map[string]*watched{}, ended: make(chan error, 1)}
		s.f = s.n.board(true)
		s.f.Dashboard.Look = func(context.Context) View {
			s.looks = append(s.looks, time.Now())
			time.Sleep(s.slow) // simulate other services that answer slowly
			return View{Service: "groupware", Stable: []string{strings.Repeat("x", s.size)}}
		}
		s.f.Dashboard.Watch = func(region string, room int) (cache.Watcher, error) {
			w := &watched{events: make(chan []cache.Event)}
			s.watch[region] = w
			return w, nil
		}
		ln, err := s.host.Listen(80)
		if err != nil {
			t.Fatal(err)
		}
		s.addr = ln.Addr().String()
		ctx, stop := context.WithCancel(t.Context())
		s.stop = stop
		go func() { s.ended <- s.f.Serve(ctx, ln, nil) }()
		play(s)
		stop()
		if err := <-s.ended; err != nil {
			t.Error(err)
		}
	})
}

// watched is a fake cache.Watcher that returns the events sent to its channel.
type watched struct {
	events chan []cache.Event
	closed bool
}

func (w *watched) Next(ctx context.Context) ([]cache.Event, error) {
	select {
	case e := <-w.events:
		return e, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (w *watched) Close() { w.closed = true }

// A reader is a client of the dashboard's event stream.
type reader struct {
	conn net.Conn
	in   *bufio.Reader
	code int
	mu   sync.Mutex
	got  []string // "elapsed event data" for each event received
}

// open sends a request and reads the header of the response.
func (s *stage) open(query string) *reader {
	s.t.Helper()
	conn, err := s.host.Dial(s.t.Context(), s.addr)
	if err != nil {
		s.t.Fatal(err)
	}
	fmt.Fprintf(conn, "GET /dashboard/events%s HTTP/1.1\r\nHost: x\r\n\r\n", query)
	r := &reader{conn: conn, in: bufio.NewReader(conn)}
	res, err := http.ReadResponse(r.in, nil)
	if err != nil {
		s.t.Fatal(err)
	}
	r.code = res.StatusCode
	r.in = bufio.NewReader(res.Body)
	return r
}

// read collects events until the stream ends.
func (r *reader) read() {
	began := time.Now()
	event := ""
	for {
		line, err := r.in.ReadString('\n')
		if err != nil {
			return
		}
		if name, ok := strings.CutPrefix(line, "event: "); ok {
			event = strings.TrimSpace(name)
		}
		if data, ok := strings.CutPrefix(line, "data: "); ok {
			r.mu.Lock()
			r.got = append(r.got, fmt.Sprint(time.Since(began).Round(time.Millisecond), " ", event, " ", strings.TrimSpace(data)))
			r.mu.Unlock()
		}
	}
}

func (r *reader) count(event string) (n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, g := range r.got {
		if strings.Contains(g, " "+event+" ") {
			n++
		}
	}
	return n
}

// pass advances virtual time, and waits until all goroutines are blocked.
func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// All event streams share one status query (Dashboard.Look) per second, and stay open beyond the normal request timeout.
// No query runs while there are no readers.
func TestOneLookForAll(t *testing.T) {
	onStage(t, func(s *stage) {
		var rs []*reader
		for range 5 {
			r := s.open("")
			rs = append(rs, r)
			go r.read()
			pass(130 * time.Millisecond)
		}
		pass(2 * readTimeout)
		for i, r := range rs {
			if n, want := r.count("view"), int(2*readTimeout/viewInterval); n < want-1 || n > want+2 {
				t.Errorf("reader %d got %d views in %v from %d calls to Look, want about %d", i, n, 2*readTimeout, len(s.looks), want)
			}
			if !strings.Contains(r.got[0], `hello {"writes":true`) {
				t.Errorf("first event = %s, want hello with writes enabled", r.got[0])
			}
		}
		for i, at := range s.looks[1:] {
			if d := at.Sub(s.looks[i]); d < viewInterval {
				t.Errorf("calls to Look are %v apart, want at least %v", d, viewInterval)
			}
		}
		for _, r := range rs {
			r.conn.Close()
		}
		pass(2 * viewInterval)
		n := len(s.looks)
		pass(time.Minute)
		if len(s.looks) != n || s.f.Dashboard.streams != 0 {
			t.Errorf("without readers: %d calls to Look and %d streams, want 0 and 0", len(s.looks)-n, s.f.Dashboard.streams)
		}
	})
}

// Even if the status query (Dashboard.Look) is slow, the dashboard pauses for a second between calls.
func TestSlowLook(t *testing.T) {
	onStage(t, func(s *stage) {
		s.slow = 3 * time.Second
		a, b := s.open(""), s.open("")
		go a.read()
		go b.read()
		pass(20*time.Second + viewInterval/2)
		if len(s.looks) != 6 || a.count("view") != 5 || b.count("view") != 5 {
			t.Errorf("%d calls to Look, %d and %d views; want 6, 5 and 5", len(s.looks), a.count("view"), b.count("view"))
		}
		a.conn.Close()
		b.conn.Close()
		pass(5 * time.Second)
	})
}

// An event stream beyond maxStreams gets a 503. A new stream is accepted after another has closed.
func TestStreamsAreBounded(t *testing.T) {
	onStage(t, func(s *stage) {
		var rs []*reader
		for range maxStreams {
			r := s.open("")
			rs = append(rs, r)
			go r.read()
		}
		if r := s.open(""); r.code != http.StatusServiceUnavailable {
			t.Errorf("status beyond the stream limit = %d, want 503", r.code)
		} else {
			r.conn.Close()
		}
		rs[3].conn.Close()
		pass(2 * viewInterval)
		if rs[3] = s.open(""); rs[3].code != http.StatusOK {
			t.Errorf("status after a reader left = %d, want 200", rs[3].code)
		}
		for _, r := range rs {
			r.conn.Close()
		}
	})
}

// A client that stops reading its event stream is disconnected, and does not delay other clients.
func TestSlowReader(t *testing.T) {
	onStage(t, func(s *stage) {
		s.size = memnet.Buffer / 3
		slow, other := s.open(""), s.open("")
		go other.read()
		pass(20 * time.Second)
		if n := other.count("view"); n < 19 {
			t.Errorf("the active reader got %d views, want at least 19", n)
		}
		if s.f.Dashboard.streams != 1 {
			t.Errorf("%d streams are open, want 1", s.f.Dashboard.streams)
		}
		slow.conn.Close()
		other.conn.Close()
	})
}

// Open event streams do not delay the server's shutdown.
func TestStreamsEndWithServe(t *testing.T) {
	onStage(t, func(s *stage) {
		r := s.open("?feed")
		done := make(chan struct{})
		go func() { defer close(done); r.read() }()
		pass(3 * viewInterval)
		began := time.Now()
		s.stop()
		<-done
		if err := <-s.ended; err != nil || time.Since(began) > drainTimeout/2 {
			t.Errorf("Serve returned %v after %v, want nil within %v", err, time.Since(began), drainTimeout/2)
		}
		s.ended <- nil
		if !s.watch["User"].closed {
			t.Error("the stream's watcher was not closed")
		}
		r.conn.Close()
	})
}

// The change feed sends events in order, in batches, and without values. Events that do not fit in a
// batch are counted as missed.
func TestFeed(t *testing.T) {
	onStage(t, func(s *stage) {
		r := s.open("?feed=User")
		go r.read()
		pass(time.Second)
		w := s.watch["User"]
		stamp := cache.StampAt(1_800_000_000_000, 7)
		w.events <- []cache.Event{
			{Kind: cache.Missed},
			{Kind: cache.Written, Element: cache.Element{Key: "<b>" + strings.Repeat("é", 300), Stamp: stamp, Value: cache.Value{Bytes: "secret"}}},
			{Kind: cache.Removed, Op: cache.RemoveTag, Element: cache.Element{Key: "tag\xff"}, Origin: cache.FromLateral},
			{Kind: cache.Expired, Element: cache.Element{Key: cache.GroupKey("g", "k"), Stamp: stamp}},
		}
		pass(time.Second)
		many := make([]cache.Event, 5*maxBatch)
		many[len(many)-1] = cache.Event{Kind: cache.Written, Element: cache.Element{Key: "newest"}}
		w.events <- many
		pass(time.Second)
		var bs []Batch
		for _, g := range r.got {
			if _, data, ok := strings.Cut(g, " feed "); ok {
				var b Batch
				if err := json.Unmarshal([]byte(data), &b); err != nil {
					t.Fatal(err)
				}
				bs = append(bs, b)
			}
		}
		if len(bs) != 2 || len(bs[0].Events) != 4 || len(bs[1].Events) != maxBatch || bs[1].Missed != 4*maxBatch {
			t.Fatalf("got %d batches, want one of 4 events and a full one with the rest missed: %.500v", len(bs), bs)
		}
		if last := bs[1].Events[maxBatch-1]; last.Name.Text != "newest" {
			t.Errorf("last event of a full batch = %v, want the newest", last)
		}
		e := bs[0].Events
		if e[0].Kind != "missed" || e[1].Kind != "written" || e[1].Bytes != 6 || !e[1].Name.Cut || len(e[1].Name.Text) > maxFeedKey || !strings.HasPrefix(e[1].Name.Text, "<b>é") || e[1].Peer ||
			e[2].Op != "remove-tag" || !e[2].Peer || !e[2].Name.Binary || e[3].Name.Group != "g" || e[3].Name.Text != "k" {
			t.Errorf("events = %v, want missed, a write with a shortened key, a peer's binary tag removal and a group key", e)
		}
		if strings.Contains(strings.Join(r.got, ""), "secret") {
			t.Error("a value was sent")
		}
		r.conn.Close()
	})
}
