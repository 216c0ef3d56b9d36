// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/rawsock"
)

// Size limits on requests and responses; see the package comment.
const (
	maxHeader = 256 << 10      // bytes; escaping can triple the size of a 64 KiB key
	maxBody   = cache.MaxValue // bytes of a request body, which is a value
	// maxAct limits the bytes of a dashboard action. JSON needs up to six bytes for each byte of a
	// key.
	maxAct         = 6*cache.MaxKey + 4<<10
	maxLevel       = 16       // bytes of the name of a log level
	maxFailureBody = 64 << 10 // bytes of an error response that a Client reads
)

// Time limits of a connection.
const (
	headerTimeout = 5 * time.Second
	readTimeout   = time.Minute
	idleTimeout   = 2 * time.Minute
	// drainTimeout is how long requests in progress may take at shutdown. It exceeds the 4 s that a
	// request normally waits for its region to load.
	drainTimeout        = 5 * time.Second
	firstRequestTimeout = 250 * time.Millisecond // for connections that were accepted just before shutdown
)

// Serve serves HTTP on ln until ctx is done or the listener fails, and then closes the listener.
// When ctx is done, requests in progress get up to five seconds to finish. On a Unix socket, which
// only this user and root can open, it serves Admin. On any other listener it serves Handler.
func (f *Front) Serve(ctx context.Context, ln net.Listener, log *slog.Logger) error {
	handler := f.Handler()
	if ln.Addr().Network() == "unix" {
		handler = f.Admin()
	}
	return f.serve(ctx, rawsock.Direct(ln), handler, log)
}

// serve serves a handler until ctx is done. The observers are told when a connection changes its state.
func (f *Front) serve(ctx context.Context, ln net.Listener, handler http.Handler, log *slog.Logger, observers ...func(net.Conn, http.ConnState)) error {
	if log == nil {
		log = slog.Default()
	}
	fresh := &newConns{all: map[net.Conn]bool{}}
	track := func(conn net.Conn, state http.ConnState) {
		fresh.track(conn, state)
		for _, observe := range observers {
			observe(conn, state)
		}
	}
	s := &http.Server{Handler: handler, ConnState: track, MaxHeaderBytes: maxHeader, ReadHeaderTimeout: headerTimeout, ReadTimeout: readTimeout,
		WriteTimeout: readTimeout, IdleTimeout: idleTimeout, BaseContext: func(net.Listener) context.Context { return withShutdownSignal(ctx) }, ConnContext: withConn,
		ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelDebug)}
	ended := make(chan error, 1)
	go func() { ended <- s.Serve(ln) }()
	select {
	case err := <-ended:
		return err
	case <-ctx.Done():
	}
	// Shutdown would drop a connection that was just accepted and has not sent its request yet. So
	// stop accepting first, and give such connections a moment.
	ln.Close()
	<-ended
	s.SetKeepAlivesEnabled(false)
	fresh.await()
	// Let the remaining requests finish, and then close whatever is still open.
	drain, cancel := context.WithTimeout(context.WithoutCancel(ctx), drainTimeout)
	defer cancel()
	if s.Shutdown(drain) != nil {
		s.Close()
	}
	return nil
}

// newConns tracks the connections whose first request has not been answered yet.
type newConns struct {
	mu  sync.Mutex
	all map[net.Conn]bool // true if no request has arrived yet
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

// await waits up to firstRequestTimeout for the new connections to finish their first request. It
// then expires the deadline of the connections that have sent nothing, so that the server closes
// them.
func (n *newConns) await() {
	for end := time.Now().Add(firstRequestTimeout); n.len() > 0 && time.Now().Before(end); {
		time.Sleep(time.Millisecond)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	for c, silent := range n.all {
		if silent {
			// Expire the deadline instead of calling Close, which might block under TLS.
			c.SetDeadline(time.Now())
		}
	}
}
