// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"encoding/json"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/memnet"
)

// emptyLayer is a stub layer with a hello, so that the station appears to have ordered replication.
type emptyLayer struct{ noLayer }

func (emptyLayer) Hello() json.RawMessage { return json.RawMessage("{}") }

// A watchedPair is two linked nodes with a lifeline: a second, idle connection that is used to detect a
// process exit.
type watchedPair struct {
	net               *memnet.Net
	dialler, listener *station
	rejecting         atomic.Bool // dials are refused

	mu    sync.Mutex
	ended []cache.NodeID
}

func newWatchedPair(t *testing.T, edit ...func(*Config)) *watchedPair {
	w := &watchedPair{net: memnet.New()}
	w.dialler, w.listener = w.start(t, 1, 1, edit...), w.start(t, 2, 2)
	w.dialler.knows(w.listener)
	settled(t, time.Second, w.dialler, w.listener)
	return w
}

func (w *watchedPair) start(t *testing.T, host int, id cache.NodeID, edit ...func(*Config)) *station {
	s := newStation(t, w.net, host, id, edit...)
	dial := s.c.Dial
	s.c.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		if w.rejecting.Load() {
			return nil, syscall.ECONNREFUSED
		}
		return dial(ctx, addr)
	}
	s.c.NewID, s.c.Rejoined = func() cache.NodeID { return id + 10 }, func(cache.NodeID, Absence) {}
	s.SetLayer(emptyLayer{})
	s.On.ProcessEnded.Add(func(node cache.NodeID) {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.ended = append(w.ended, node>>8)
	})
	s.run()
	return s
}

func (w *watchedPair) expectEnded(t *testing.T, after time.Duration, want ...cache.NodeID) {
	t.Helper()
	time.Sleep(after)
	synctest.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	if !slices.Equal(w.ended, want) {
		t.Errorf("reported as ended: %v, want %v", w.ended, want)
	}
}

// forgeFIN closes the connection that detects process exits while both processes keep running, as a firewall's
// idle timeout might.
func (w *watchedPair) forgeFIN() { w.listener.memberList.Links()[0].lifeline.Load().conn.Close() }

func TestEndOfProcessIsProven(t *testing.T) {
	for name, end := range map[string]func(*testing.T, *watchedPair) *station{
		"the dialler is killed":  func(_ *testing.T, w *watchedPair) *station { w.dialler.kill(); return w.dialler },
		"the listener is killed": func(_ *testing.T, w *watchedPair) *station { w.listener.kill(); return w.listener },
		"shutdown":               func(_ *testing.T, w *watchedPair) *station { w.listener.close(); return w.listener },
		"killed after an idle timeout": func(_ *testing.T, w *watchedPair) *station {
			w.forgeFIN()
			time.Sleep(3 * time.Second)
			w.listener.kill()
			return w.listener
		},
		"successor on its seat": func(t *testing.T, w *watchedPair) *station {
			w.rejecting.Store(true)
			w.net.Cut(at(1), at(2))
			w.listener.kill()
			w.expectEnded(t, time.Second)
			w.rejecting.Store(false)
			next := w.start(t, 2, 3, func(c *Config) {
				c.Listener.Close()
				c.Listener, _ = w.net.Host(at(2)).Process().Listen(w.listener.self.Port)
			})
			settled(t, time.Second, w.dialler, next)
			return w.listener
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWatchedPair(t)
				w.expectEnded(t, 10*time.Millisecond, end(t, w).id)
			})
		})
	}
}

func TestLiveProcessIsNotReportedAsEnded(t *testing.T) {
	for name, fault := range map[string]func(*watchedPair){
		"rejecting firewall":           func(w *watchedPair) { w.rejecting.Store(true); w.net.Cut(at(1), at(2)) },
		"link closed, dials rejected":  func(w *watchedPair) { w.rejecting.Store(true); w.listener.memberList.Links()[0].conn.Close() },
		"idle timeout, dials rejected": func(w *watchedPair) { w.rejecting.Store(true); w.forgeFIN() },
		"both connections closed":      func(w *watchedPair) { w.forgeFIN(); w.listener.memberList.Links()[0].conn.Close() },
		"rejoin":                       func(w *watchedPair) { w.listener.rejoin("the test") },
		"lifeline given up, dials rejected": func(w *watchedPair) {
			w.rejecting.Store(true)
			l := w.listener.memberList.Links()[0]
			l.lifeline.Load().interrupt()
			l.conn.Close()
		},
		"forget": func(w *watchedPair) {
			w.net.Partition(at(1), at(2))
			time.Sleep(6 * time.Second)
			w.dialler.Forget(w.listener.id.String())
			w.net.HealAll()
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWatchedPair(t)
				fault(w)
				w.expectEnded(t, 20*time.Second)
			})
		})
	}
}

// proxiedConn reports a different source port from the one that its peer sees, as if it passed through a
// proxy.
type proxiedConn struct{ net.Conn }

func (proxiedConn) LocalAddr() net.Addr { return &net.TCPAddr{IP: at(1).AsSlice(), Port: 1} }

// A process behind a proxy is never reported as exited, because the dialler cannot distinguish the
// listener's exit from the proxy's.
func TestProxyProvesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWatchedPair(t, func(c *Config) {
			dial := c.Dial
			c.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
				conn, err := dial(ctx, addr)
				return proxiedConn{conn}, err
			}
		})
		w.listener.kill()
		w.expectEnded(t, 20*time.Second)
	})
}

// A third host cannot fake a process exit, or break a link, by opening an exit-detection connection (a
// lifeline) and closing it.
func FuzzLifeline(f *testing.F) {
	f.Add([]byte(`{"from":"1","to":"2","dial":1,"port":32768}`))
	f.Add([]byte(`{"from":"7","port":-1}`))
	f.Fuzz(func(t *testing.T, opening []byte) {
		synctest.Test(t, func(t *testing.T) {
			w := newWatchedPair(t)
			l, conn := w.listener.memberList.Links()[0], dialRaw(t, w.net, 3, w.listener)
			conn.Write(AppendFrame([]byte(Magic), frameLifeline, opening))
			conn.Read(make([]byte, maxControl))
			conn.Close()
			w.expectEnded(t, 3*time.Second)
			if l.ended() {
				t.Errorf("the link has ended: %v", l.endReason())
			}
		})
	})
}
