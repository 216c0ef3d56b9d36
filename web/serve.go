// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"lateral/cache"
)

// Limits of requests; see the package comment.
const (
	maxHeader      = 256 << 10              // bytes: a key of 64 KiB may be escaped threefold
	maxBody        = cache.MaxValue         // bytes: a value
	maxAct         = 6*cache.MaxKey + 4<<10 // bytes of an action of the dashboard: JSON writes a byte of a key as six at most
	maxLevel       = 16                     // bytes of the name of a log level
	maxFailureBody = 64 << 10               // bytes of a failure, as a client reads it
)

// Time limits of a connection.
const (
	headerTimeout       = 5 * time.Second
	readTimeout         = time.Minute
	idleTimeout         = 2 * time.Minute
	drainTimeout        = 5 * time.Second        // for requests in progress when Serve ends; one may wait 4 s for its region
	firstRequestTimeout = 250 * time.Millisecond // for connections that are new when Serve ends
)

// Serve answers on a listener until ctx ends or the listener fails, and closes it. Requests in
// progress are finished, for at most five seconds. On a unix socket, which only this user and
// root can open, it serves Admin, on any other listener Handler.
func (f *Front) Serve(ctx context.Context, ln net.Listener, log *slog.Logger) error {
	handler := f.Handler()
	if ln.Addr().Network() == "unix" {
		handler = f.Admin()
	}
	return f.serve(ctx, ln, handler, log)
}

func (f *Front) serve(ctx context.Context, ln net.Listener, handler http.Handler, log *slog.Logger) error {
	if log == nil {
		log = slog.Default()
	}
	fresh := &newConns{all: map[net.Conn]bool{}}
	s := &http.Server{Handler: handler, ConnState: fresh.track, MaxHeaderBytes: maxHeader, ReadHeaderTimeout: headerTimeout, ReadTimeout: readTimeout,
		WriteTimeout: readTimeout, IdleTimeout: idleTimeout, BaseContext: func(net.Listener) context.Context { return withShutdownSignal(ctx) }, ConnContext: withConn,
		ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelDebug)}
	ended := make(chan error, 1)
	go func() { ended <- s.Serve(ln) }()
	select {
	case err := <-ended:
		return err
	case <-ctx.Done():
	}
	// Shutdown would drop the request of a connection that has just been accepted.
	ln.Close()
	<-ended
	s.SetKeepAlivesEnabled(false)
	fresh.await()
	drain, cancel := context.WithTimeout(context.WithoutCancel(ctx), drainTimeout)
	defer cancel()
	if s.Shutdown(drain) != nil {
		s.Close()
	}
	return nil
}

// newConns are the connections whose first request has not been answered.
type newConns struct {
	mu  sync.Mutex
	all map[net.Conn]bool // true: no request has arrived
}

func (n *newConns) track(c net.Conn, state http.ConnState) {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch state {
	case http.StateNew:
		n.all[c] = true
	case http.StateActive:
		if n.all[c] {
			n.all[c] = false
		}
	default:
		delete(n.all, c)
	}
}

func (n *newConns) len() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.all)
}

// await waits for them for firstRequestTimeout at most, and closes those that have sent nothing.
func (n *newConns) await() {
	for end := time.Now().Add(firstRequestTimeout); n.len() > 0 && time.Now().Before(end); {
		time.Sleep(time.Millisecond)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	for c, silent := range n.all {
		if silent {
			c.SetDeadline(time.Now()) // Close might block under TLS
		}
	}
}
