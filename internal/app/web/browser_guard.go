// SPDX-License-Identifier: Apache-2.0

package web

import (
	"net"
	"net/http"
	"net/netip"
	"strings"
)

// browserGuard wraps h with protection against attacks through a user's browser. A page from
// another site can send requests to this server, though it cannot read the responses; with DNS
// rebinding it could do both.
//
// trustedAsLocal reports whether a request is trusted only because it comes from this machine. Such
// a request must have a local Host header, which defeats DNS rebinding.
func browserGuard(h http.Handler, trustedAsLocal func(*http.Request) bool) http.Handler {
	// Reject cross-origin writes. Clients other than browsers send neither Origin nor
	// Sec-Fetch-Site, and so pass this check.
	cross := http.NewCrossOriginProtection()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Content-Type-Options", "nosniff")
		if trustedAsLocal(r) && !isLocalHostName(r.Host) {
			writeFailure(w, &Failure{Status: http.StatusMisdirectedRequest, Code: "bad_host", Saw: "a request for host " + r.Host,
				Why: "this listener is for this machine alone; another host name may be DNS rebinding", Do: "use http://localhost or http://127.0.0.1"})
			return
		}
		if err := cross.Check(r); err != nil {
			writeFailure(w, &Failure{Status: http.StatusForbidden, Code: "cross_origin", Saw: err.Error(),
				Why: "a page of another site may not change anything here", Do: "use the dashboard, or a program"})
			return
		}
		if from := r.Header.Get("Sec-Fetch-Site"); from == "cross-site" || from == "same-site" {
			// Even a GET from another site could create a region that does not exist yet, so mark
			// it read-only.
			r.Header.Set(readOnlyHeader, "true")
		}
		h.ServeHTTP(w, r)
	})
}

// overSocket reports whether a request came through the service's unix socket.
func overSocket(r *http.Request) bool {
	a, ok := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	return ok && a.Network() == "unix"
}

// isLocalHostName reports whether a Host header can refer only to this machine. It accepts
// "lateral" because Client sends that name.
func isLocalHostName(host string) bool {
	name := host
	if h, _, err := net.SplitHostPort(host); err == nil {
		name = h
	}
	name = strings.Trim(strings.ToLower(name), "[]")
	if ip, err := netip.ParseAddr(name); err == nil {
		return ip.IsLoopback()
	}
	return name == "" || name == "localhost" || name == "lateral"
}

// writeFailure sends f as the JSON error response, with f's HTTP status.
func writeFailure(w http.ResponseWriter, f *Failure) {
	writeJSON(w, f.Status, struct {
		Error *Failure `json:"error"`
	}{f})
}
