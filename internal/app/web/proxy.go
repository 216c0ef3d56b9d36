// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"strings"
)

// Showcase returns a read-only proxy for the dashboard of the service that listens on socket. It
// serves no other routes, and only requests whose Host header refers to this machine.
func Showcase(socket string, log *slog.Logger) http.Handler {
	p := socketProxy(socket, false, log)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if allowDashboardRead(w, r) {
			p.ServeHTTP(w, r)
		}
	})
}

// socketProxy returns a reverse proxy to a service's Unix socket. If writes is false, it marks all
// requests as read-only.
func socketProxy(socket string, writes bool, log *slog.Logger) http.Handler {
	return &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme, r.Out.URL.Host, r.Out.Host = "http", "lateral", "lateral"
			// The Origin header names this proxy, and would fail the service's cross-origin check
			// against the host "lateral".
			r.Out.Header.Del("Origin")
			if !writes {
				r.Out.Header.Set(readOnlyHeader, "true")
			}
		},
		Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			var d net.Dialer
			return d.DialContext(ctx, "unix", socket)
		}, DisableKeepAlives: true}, // this transport is never closed, so idle connections would leak
		FlushInterval: -1,
		ErrorLog:      slog.NewLogLogger(log.Handler(), slog.LevelDebug),
		ErrorHandler: func(w http.ResponseWriter, r *http.Request, err error) {
			writeFailure(w, &Failure{Status: http.StatusBadGateway, Code: "gone", Saw: fmt.Sprintf("the service does not answer: %v", err),
				Why: "the dashboard gets its data from that service", Do: "check with lateral status whether it is running"})
		},
	}
}

// allowDashboardRead reports whether r is a GET for the dashboard with a local Host header. If it
// is not, allowDashboardRead writes the error response.
func allowDashboardRead(w http.ResponseWriter, r *http.Request) bool {
	shown := r.URL.Path == "/" || strings.HasPrefix(r.URL.Path, "/dashboard/")
	if isLocalHostName(r.Host) && shown && r.Method == http.MethodGet {
		return true
	}
	writeFailure(w, &Failure{Status: http.StatusForbidden, Code: "read_only", Saw: fmt.Sprintf("%s %.100s at host %.100s", r.Method, r.URL.Path, r.Host),
		Why: "only the dashboard is shown here", Do: "use the command line for everything else"})
	return false
}

// ServeView serves only the dashboard, read-only, until ctx is done or the listener fails, and then
// closes the listener. It is meant for the socket that ListenView opens.
func (f *Front) ServeView(ctx context.Context, ln net.Listener, log *slog.Logger) error {
	h := browserGuard(f.routes().grant(accessRead, notFound), overSocket)
	return f.serve(ctx, ln, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if allowDashboardRead(w, r) {
			r.Header.Set(readOnlyHeader, "true")
			h.ServeHTTP(w, r)
		}
	}), log)
}
