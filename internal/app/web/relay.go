// SPDX-License-Identifier: Apache-2.0

package web

import (
	"crypto/subtle"
	"fmt"
	"log/slog"
	"net/http"
	"path"
	"path/filepath"
	"strings"
)

// A Relay makes a service's dashboard available on a loopback port, by proxying to the service's
// Unix socket. Any local user and any web page can reach such a port, so every request except for
// the page's static files needs a token.
type Relay struct {
	Dir, Service string // the runtime directory, and the name of the service
	// Token is the bearer token that requests must send. The page reads it from the fragment of its
	// URL, #token=…. If Token is empty, no request that needs a token is accepted.
	Token  string
	Writes bool // the dashboard's actions are allowed
}

// Handler returns the proxy. It serves only the dashboard, and only requests whose Host header
// refers to this machine.
func (y Relay) Handler(log *slog.Logger) http.Handler {
	socket := filepath.Join(y.Dir, y.Service+viewSuffix)
	if y.Writes {
		socket = filepath.Join(y.Dir, y.Service+socketSuffix)
	}
	proxy := socketProxy(socket, y.Writes, log)
	return browserGuard(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case !y.allows(r):
			writeFailure(w, &Failure{Status: http.StatusForbidden, Code: "read_only", Saw: fmt.Sprintf("%s %.100s", r.Method, r.URL.Path),
				Why: "only the dashboard is served here", Do: "its actions need lateral dashboard --write; use the command line for everything else"})
		case isPublicRequest(r) || y.hasToken(r):
			proxy.ServeHTTP(w, r)
		default:
			w.Header().Set("WWW-Authenticate", "Bearer")
			w.Header().Set("Connection", "close")
			writeFailure(w, &Failure{Status: http.StatusUnauthorized, Code: "no_entry", Saw: "no token, or a wrong one",
				Why: "other users of this machine can reach this port", Do: "open the whole address that lateral dashboard has printed"})
		}
	}), func(*http.Request) bool { return true })
}

// allows reports whether r is a dashboard request that the relay's rights permit.
func (y Relay) allows(r *http.Request) bool {
	if r.Method == http.MethodPost {
		return y.Writes && r.URL.Path == "/dashboard/act"
	}
	p := r.URL.Path
	within := p == "/" || p == "/dashboard/" || path.Dir(path.Clean(p)) == "/dashboard"
	return within && r.Method == http.MethodGet
}

func (y Relay) hasToken(r *http.Request) bool {
	word, bearer := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	return bearer && word != "" && subtle.ConstantTimeCompare([]byte(word), []byte(y.Token)) == 1
}
