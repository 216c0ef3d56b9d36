// SPDX-License-Identifier: Apache-2.0

package httpsession

import (
	"bufio"
	"context"
	"net"
	"net/http"
	"slices"
	"strings"
)

type contextKey struct{}

// From returns the session of the request with this context. It panics if the handler is not
// wrapped by Wrap.
func From(ctx context.Context) *Session {
	ses, ok := ctx.Value(contextKey{}).(*Session)
	if !ok {
		panic("httpsession: no session in this context: wrap the handler with Sessions.Wrap")
	}
	return ses
}

// Wrap provides each request with its session, and writes the changes of the handler before
// the response begins. If that fails Config.Fail answers, and the handler's response is
// dropped.
func (s *Sessions) Wrap(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		id, token := s.cookieOf(r)
		ses, err := s.load(r.Context(), id, token)
		if err != nil {
			s.c.Fail(w, r, err)
			return
		}
		a := &sessionWriter{ResponseWriter: w, r: r, ses: ses}
		next.ServeHTTP(a, r.WithContext(context.WithValue(r.Context(), contextKey{}, ses)))
		a.begin()
	})
}

// An sessionWriter is a ResponseWriter that writes the session before the first byte of the response.
type sessionWriter struct {
	http.ResponseWriter
	r      *http.Request
	ses    *Session
	begun  bool
	failed bool
}

// begin reports whether the handler's response may be sent.
func (a *sessionWriter) begin() bool {
	if a.begun {
		return !a.failed
	}
	a.begun = true
	changed, err := a.ses.commit(a.r.Context())
	switch {
	case err != nil:
		a.failed = true
		clear(a.Header()) // of a response that is not sent
		a.ses.s.c.Fail(a.ResponseWriter, a.r, err)
	case changed:
		a.ses.s.setCookie(a.ResponseWriter, a.ses.id, a.ses.token)
	}
	if !a.failed {
		preventSharedCaching(a.Header(), changed || a.ses.cookieID != "")
	}
	return !a.failed
}

// preventSharedCaching prevents shared caches from showing the response to other users. Any handler may
// read the session, even after the first byte, so every response varies with the cookie. Some
// caches ignore Vary; so the response to a browser with a session is private, unless the
// handler sets Cache-Control.
func preventSharedCaching(h http.Header, personal bool) {
	if !headerContains(h, "Vary", "cookie", "*") {
		h.Add("Vary", "Cookie")
	}
	if personal && !headerContains(h, "Cache-Control", "private", "no-store", "public", "s-maxage") {
		h.Add("Cache-Control", "private")
	}
}

// headerContains reports whether a header contains one of some words, in lower case.
func headerContains(h http.Header, name string, words ...string) bool {
	for _, line := range h.Values(name) {
		for item := range strings.SplitSeq(line, ",") {
			word, _, _ := strings.Cut(strings.ToLower(strings.TrimSpace(item)), "=")
			if slices.Contains(words, word) {
				return true
			}
		}
	}
	return false
}

func (a *sessionWriter) WriteHeader(status int) {
	if status < 200 && status != http.StatusSwitchingProtocols { // 100, 103: the final response follows
		a.ResponseWriter.WriteHeader(status)
	} else if a.begin() {
		a.ResponseWriter.WriteHeader(status)
	}
}

func (a *sessionWriter) Write(p []byte) (int, error) {
	if !a.begin() {
		return len(p), nil
	}
	return a.ResponseWriter.Write(p)
}

// Flush sends what has been written, for handlers that stream.
func (a *sessionWriter) Flush() {
	if a.begin() {
		http.NewResponseController(a.ResponseWriter).Flush()
	}
}

// Hijack hands the connection over, after writing the session.
func (a *sessionWriter) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	if !a.begin() {
		return nil, nil, http.ErrNotSupported
	}
	return http.NewResponseController(a.ResponseWriter).Hijack()
}

// Unwrap is for http.ResponseController: deadlines and full duplex.
func (a *sessionWriter) Unwrap() http.ResponseWriter { return a.ResponseWriter }
