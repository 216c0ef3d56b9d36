// SPDX-License-Identifier: Apache-2.0

package web

import (
	"net"
	"net/http"
	"net/netip"
	"strings"
)

// browserGuard protects users' browsers from being used against this server: pages of other sites can
// send it requests, though not read the answers, and with DNS rebinding they could do both.
// alone reports whether a request is admitted only because it comes from this machine.
func browserGuard(h http.Handler, alone func(*http.Request) bool) http.Handler {
	cross := http.NewCrossOriginProtection() // programs send neither Origin nor Sec-Fetch-Site, and pass
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Content-Type-Options", "nosniff")
		if alone(r) && !isLocalHostName(r.Host) {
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
			r.Header.Set(readOnlyHeader, "true") // a GET on a region that does not exist would create it
		}
		h.ServeHTTP(w, r)
	})
}

// overSocket reports whether a request came through the service's unix socket.
func overSocket(r *http.Request) bool {
	a, ok := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	return ok && a.Network() == "unix"
}

// isLocalHostName reports whether a Host header names this machine and cannot name another. Client
// sends "lateral".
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

// writeFailure answers with a failure that is not an error of the node.
func writeFailure(w http.ResponseWriter, f *Failure) {
	writeJSON(w, f.Status, struct {
		Error *Failure `json:"error"`
	}{f})
}
