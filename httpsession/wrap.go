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

// Wrap returns a handler that loads each request's session for next, which gets it with [From].
// Changes to the session are stored before the response begins. If that fails, Config.Fail writes
// the response, and the output of next is discarded.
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

// A sessionWriter is a ResponseWriter that stores the session before the first byte of the response
// is sent.
type sessionWriter struct {
	http.ResponseWriter
	r      *http.Request
	ses    *Session
	begun  bool
	failed bool
}

// begin stores the session and sets its headers on the first call. It reports whether the handler's
// response may be sent.
func (a *sessionWriter) begin() bool {
	if a.begun {
		return !a.failed
	}
	a.begun = true
	changed, err := a.ses.commit(a.r.Context())
	switch {
	case err != nil:
		a.failed = true
		clear(a.Header()) // drop the headers of the handler's discarded response
		a.ses.s.c.Fail(a.ResponseWriter, a.r, err)
	case changed:
		a.ses.s.setCookie(a.ResponseWriter, a.ses.id, a.ses.token)
	}
	if !a.failed {
		preventSharedCaching(a.Header(), changed || a.ses.cookieID != "")
	}
	return !a.failed
}

// preventSharedCaching keeps shared caches from showing the response to other users. Every response
// gets Vary: Cookie, because any handler may read the session, even after the first byte. Some
// caches ignore Vary, so a response to a browser with a session is also marked private, unless the
// handler has made its own choice in Cache-Control.
func preventSharedCaching(h http.Header, personal bool) {
	if !headerContains(h, "Vary", "cookie", "*") {
		h.Add("Vary", "Cookie")
	}
	if personal && !headerContains(h, "Cache-Control", "private", "no-store", "public", "s-maxage") {
		h.Add("Cache-Control", "private")
	}
}

// headerContains reports whether the named header lists one of words, which must be in lower case.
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
	// Informational responses such as 100 and 103 precede the final one, so the session can still
	// change.
	if status < 200 && status != http.StatusSwitchingProtocols {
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

// Hijack stores the session, and then hands the connection over to the handler.
func (a *sessionWriter) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	if !a.begin() {
		return nil, nil, http.ErrNotSupported
	}
	return http.NewResponseController(a.ResponseWriter).Hijack()
}

// Unwrap lets http.ResponseController reach the underlying writer, to set deadlines and enable full
// duplex.
func (a *sessionWriter) Unwrap() http.ResponseWriter { return a.ResponseWriter }
