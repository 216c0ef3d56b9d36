// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"strings"

	"lateral/internal/cluster/secret"
)

// An Entrance configures authentication and TLS for a Front's TCP listener.
type Entrance struct {
	// Door checks bearer tokens. If it is nil, every client has full access, which is suitable only
	// for loopback listeners.
	Door *secret.Door
	TLS  *tls.Config // nil disables TLS
	// Handshakes is told of failed TLS handshakes. It may be nil.
	Handshakes HandshakeObserver
}

// A HandshakeObserver records failed TLS handshakes.
type HandshakeObserver interface {
	// HandshakeFailed is called with each connection that was closed before its handshake was complete.
	// The connection's Handshake method returns the error.
	HandshakeFailed(*tls.Conn)
}

// ServeTCP serves the HTTP API on a TCP listener, with the access control in e, until ctx is done
// or the listener fails. It then closes the listener, as Serve does. The administrative routes of
// the Unix socket are not served.
func (f *Front) ServeTCP(ctx context.Context, ln net.Listener, e Entrance, log *slog.Logger) error {
	ln = net.Listener(newLimitListener(ln, maxConns, maxConnsPerIP))
	if e.TLS != nil {
		ln = tls.NewListener(ln, e.TLS)
	}
	return f.serve(ctx, ln, f.routes().tcpHandler(e.Door), log, e.noteFailedHandshake)
}

func (e Entrance) noteFailedHandshake(conn net.Conn, state http.ConnState) {
	secured, ok := conn.(*tls.Conn)
	if ok && state == http.StateClosed && e.Handshakes != nil && !secured.ConnectionState().HandshakeComplete {
		e.Handshakes.HandshakeFailed(secured)
	}
}

// tcpHandler returns the handler for a TCP listener. If d is nil, it requires a local Host header
// instead of a token.
func (t routeTable) tcpHandler(d *secret.Door) http.Handler {
	h := t.grant(accessWrite, notFound)
	if d == nil {
		return browserGuard(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			markAuthenticated(r)
			h.ServeHTTP(w, r)
		}), func(*http.Request) bool { return true })
	}
	return browserGuard(requireToken(d, t.grant(accessRead, refuseReader), h), func(*http.Request) bool { return false })
}

// requireToken returns a handler that checks the bearer token, and passes the request to forReader
// or forWriter according to the token's rights. Public requests need no token.
func requireToken(d *secret.Door, forReader, forWriter http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isPublicRequest(r) {
			forReader.ServeHTTP(w, r)
			return
		}
		word, bearer := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
		// A missing token does not count as a failed guess, because a browser sends its first
		// request without one.
		if !bearer || word == "" {
			rejectUnauthenticated(w, http.StatusUnauthorized, "no token", "")
			return
		}
		rights, err := d.Enter(r.RemoteAddr, word)
		if err == nil {
			markAuthenticated(r)
		}
		switch {
		case errors.Is(err, secret.ErrGuesses):
			w.Header().Set("Retry-After", "60")
			rejectUnauthenticated(w, http.StatusTooManyRequests, err.Error(), "; try again in a minute")
		case err != nil:
			rejectUnauthenticated(w, http.StatusUnauthorized, "an invalid token", "")
		case rights == secret.Reads:
			r.Header.Set(readOnlyHeader, "true")
			forReader.ServeHTTP(w, r)
		default:
			forWriter.ServeHTTP(w, r)
		}
	})
}

// refuseReader answers a request that matches none of the routes that the read-only token allows.
func refuseReader(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodGet || r.Method == http.MethodHead {
		notFound(w, r)
		return
	}
	writeFailure(w, &Failure{Status: http.StatusForbidden, Code: "read_only", Saw: r.Method + " with a read-only token",
		Why: "this token does not allow changes", Do: "use the token of --http-token-file"})
}

// isPublicRequest reports whether r needs no token. That applies to /healthz and to the dashboard's
// static files, with which a browser prompts for the token. Neither reveals any data.
func isPublicRequest(r *http.Request) bool {
	if r.Method != http.MethodGet {
		return false
	}
	return r.URL.Path == "/healthz" || r.URL.Path == "/" || r.URL.Path == "/dashboard/" || pageNames[r.URL.Path]
}

// rejectUnauthenticated rejects a request that has no valid token. It closes the connection, so
// that an unauthenticated client cannot keep many connections open.
func rejectUnauthenticated(w http.ResponseWriter, status int, saw, more string) {
	w.Header().Set("WWW-Authenticate", "Bearer")
	w.Header().Set("Connection", "close")
	writeFailure(w, &Failure{Status: status, Code: "no_entry", Saw: saw + more, Why: "this listener requires a token",
		Do: "send it as Authorization: Bearer TOKEN; it is in the file of --http-token-file or --http-read-token-file"})
}
