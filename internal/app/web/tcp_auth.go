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

	"lateral/internal/cluster/rawsock"
	"lateral/internal/cluster/secret"
)

// An Entrance configures authentication and TLS for a Front's TCP listener.
type Entrance struct {
	// Door checks bearer tokens. If it is nil, every client has full access unless Password is
	// required, which is suitable only for loopback listeners.
	Door *secret.Door
	// Password takes the place of a missing Door. It may be nil.
	Password Password
	TLS      *tls.Config // nil disables TLS
	// Handshakes is told of failed TLS handshakes. It may be nil.
	Handshakes HandshakeObserver
}

// A Password is a bearer token that may be set or removed while a listener runs.
type Password interface {
	tokenChecker
	IsRequired() bool
}

// A tokenChecker has the method of secret.Door that checks a token.
type tokenChecker interface {
	Enter(addr, token string) (secret.Rights, error)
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
	ln = net.Listener(newLimitListener(rawsock.Direct(ln), maxConns, maxConnsPerIP))
	if e.TLS != nil {
		ln = tls.NewListener(ln, e.TLS)
	}
	return f.serve(ctx, ln, f.routes().tcpHandler(e), log, e.noteFailedHandshake)
}

func (e Entrance) noteFailedHandshake(conn net.Conn, state http.ConnState) {
	secured, ok := conn.(*tls.Conn)
	if ok && state == http.StateClosed && e.Handshakes != nil && !secured.ConnectionState().HandshakeComplete {
		e.Handshakes.HandshakeFailed(secured)
	}
}

// tcpHandler returns the handler for a TCP listener. Without a Door, it requires a local Host header.
func (t routeTable) tcpHandler(e Entrance) http.Handler {
	forReader, forWriter := t.grant(accessRead, refuseReader), t.grant(accessWrite, notFound)
	if e.Door != nil {
		return browserGuard(requireToken(e.Door, forReader, forWriter), func(*http.Request) bool { return false })
	}
	// Metrics and probes reveal no keys, and must keep working when a password is set.
	withPassword := t.grant(accessMonitor, requireToken(e.Password, forReader, forWriter).ServeHTTP)
	return browserGuard(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if e.Password != nil && e.Password.IsRequired() {
			withPassword.ServeHTTP(w, r)
			return
		}
		if e.Password != nil {
			w = openResponse{w, e.Password}
		}
		markAuthenticated(r)
		forWriter.ServeHTTP(w, r)
	}), func(*http.Request) bool { return true })
}

// An openResponse answers a request that needed no password when it arrived, and is aborted if one is
// required by now. A new host learns the password while the request waits for the keys, and the
// dashboard's events can run for days.
type openResponse struct {
	http.ResponseWriter
	password Password
}

func (w openResponse) Write(b []byte) (int, error) {
	if w.password.IsRequired() {
		panic(http.ErrAbortHandler)
	}
	return w.ResponseWriter.Write(b)
}

// Unwrap is for http.ResponseController.
func (w openResponse) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// requireToken returns a handler that checks the bearer token, and passes the request to forReader
// or forWriter according to the token's rights. Public requests need no token.
func requireToken(d tokenChecker, forReader, forWriter http.Handler) http.Handler {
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
		Do: "send it as Authorization: Bearer TOKEN; it is in the file of --http-token-file or --http-read-token-file. " +
			"Without those flags, it is the Redis password, unless ACL rules restrict the user default"})
}
