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

	"lateral/secret"
)

// An Entrance configures the TCP listener of a Front and access to it.
type Entrance struct {
	// Door checks bearer tokens; nil gives everyone full access, which is for loopback.
	Door *secret.Door
	TLS  *tls.Config // nil: none
}

// ServeTCP is Serve for a TCP listener with access control. What is only for the socket is not
// served.
func (f *Front) ServeTCP(ctx context.Context, ln net.Listener, e Entrance, log *slog.Logger) error {
	ln = net.Listener(limit(ln, maxConns, maxConnsOfOne))
	if e.TLS != nil {
		ln = tls.NewListener(ln, e.TLS)
	}
	return f.serve(ctx, ln, f.routes().behind(e.Door), log)
}

// behind returns the handler of a TCP listener with a Door, or without one.
func (t routeTable) behind(d *secret.Door) http.Handler {
	h := t.grant(writes, notFound)
	if d == nil {
		return guard(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			letIn(r)
			h.ServeHTTP(w, r)
		}), func(*http.Request) bool { return true })
	}
	return guard(judged(d, t.grant(reads, refuseReader), h), func(*http.Request) bool { return false })
}

// judged admits requests with a valid token, as far as its rights go.
func judged(d *secret.Door, forReader, forWriter http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if open(r) {
			forReader.ServeHTTP(w, r)
			return
		}
		word, bearer := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
		if !bearer || word == "" { // no failed attempt: a browser sends its first request without a token
			turnAway(w, http.StatusUnauthorized, "no token", "")
			return
		}
		rights, err := d.Enter(r.RemoteAddr, word)
		if err == nil {
			letIn(r)
		}
		switch {
		case errors.Is(err, secret.ErrGuesses):
			w.Header().Set("Retry-After", "60")
			turnAway(w, http.StatusTooManyRequests, err.Error(), "; the right one is looked at again in a minute")
		case err != nil:
			turnAway(w, http.StatusUnauthorized, "a token that is none of this service's", "")
		case rights == secret.Reads:
			r.Header.Set(readOnlyHeader, "true")
			forReader.ServeHTTP(w, r)
		default:
			forWriter.ServeHTTP(w, r)
		}
	})
}

// refuseReader answers a request that has no route for the token for reading.
func refuseReader(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodGet || r.Method == http.MethodHead {
		notFound(w, r)
		return
	}
	refuse(w, &Failure{Status: http.StatusForbidden, Code: "read_only", Saw: r.Method + " with a token for reading",
		Why: "it may look and change nothing", Do: "use the token of --http-token-file"})
}

// open reports whether a request needs no token: those for the health of the process, and the
// page with which a browser asks for a token. Neither reveals anything.
func open(r *http.Request) bool {
	if r.Method != http.MethodGet {
		return false
	}
	return r.URL.Path == "/healthz" || r.URL.Path == "/" || r.URL.Path == "/dashboard/" || pageNames[r.URL.Path]
}

// turnAway refuses a request without a valid token and closes the connection, so that an
// unauthenticated client cannot hold many.
func turnAway(w http.ResponseWriter, status int, saw, more string) {
	w.Header().Set("WWW-Authenticate", "Bearer")
	w.Header().Set("Connection", "close")
	refuse(w, &Failure{Status: status, Code: "no_entry", Saw: saw + more, Why: "this listener requires a token",
		Do: "send it as Authorization: Bearer TOKEN; it is in the file of --http-token-file or --http-read-token-file"})
}
