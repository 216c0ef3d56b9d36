// SPDX-License-Identifier: Apache-2.0

//go:build ci

package httpsession_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"lateral/httpsession"
	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
	"lateral/lateraltest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// A site is a web application that runs on every node of a cluster, plus the cookie of one browser.
type site struct {
	t      *testing.T
	c      *lateraltest.Cluster
	config httpsession.Config
	cookie *http.Cookie
}

func run(t *testing.T, nodes int, f func(s *site)) {
	synctest.Test(t, func(t *testing.T) {
		f(&site{t: t, c: lateraltest.New(t, nodes), config: httpsession.Config{Region: "Sessions"}})
	})
}

func pages(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Page", r.URL.Path)
	ses := httpsession.From(r.Context())
	var err error
	switch r.URL.Path {
	case "/login":
		ses.Renew()
		err = ses.Set("user", r.FormValue("user"))
	case "/set":
		err = ses.Set(r.FormValue("name"), r.FormValue("value"))
	case "/unset":
		err = ses.Remove(r.FormValue("name"))
	case "/logout":
		err = ses.End()
	case "/early":
		w.WriteHeader(http.StatusEarlyHints)
		err = ses.Set("a", "1")
	case "/late":
		fmt.Fprint(w, "begun")
		if ses.Set("x", "y") != httpsession.ErrLate || ses.Renew() != httpsession.ErrLate || ses.End() != httpsession.ErrLate {
			panic("too late, and it is not said")
		}
		return
	}
	if err != nil {
		panic(err)
	}
	user, _ := ses.Get("user")
	fmt.Fprintf(w, "user=%s a=%s b=%s", user, first(ses.Get("a")), first(ses.Get("b")))
}

func first(v string, _ bool) string { return v }

// ask sends a GET request with the current session cookie to the web application on a node.
func (s *site) ask(node int, path string) *httptest.ResponseRecorder {
	s.t.Helper()
	return s.send(node, path, s.cookie)
}

func (s *site) send(node int, path string, with *http.Cookie) *httptest.ResponseRecorder {
	s.t.Helper()
	sessions, err := httpsession.New(s.c.Node(node), s.config)
	if err != nil {
		s.t.Fatal(err)
	}
	r := httptest.NewRequestWithContext(context.Background(), "GET", path, nil)
	if with != nil {
		r.AddCookie(with)
	}
	w := httptest.NewRecorder()
	sessions.Wrap(http.HandlerFunc(pages)).ServeHTTP(w, r)
	for _, c := range w.Result().Cookies() {
		if s.cookie = c; c.MaxAge < 0 {
			s.cookie = nil
		}
	}
	return w
}

func (s *site) expect(node int, path, want string) {
	s.t.Helper()
	if w := s.ask(node, path); w.Code != 200 || !strings.Contains(w.Body.String(), want) {
		s.t.Errorf("%s at node %d: %d %q, want %q", path, node, w.Code, w.Body, want)
	}
}

// A session is the same on every node, survives the node that created it, and ends everywhere
// at once.
func TestAcrossNodes(t *testing.T) {
	run(t, 3, func(s *site) {
		s.expect(0, "/login?user=anna", "user=anna")
		s.expect(1, "/", "user=anna")
		s.c.Kill(0)
		s.expect(2, "/set?name=a&value=1", "user=anna a=1")
		s.expect(1, "/", "user=anna a=1")
		was := s.cookie
		s.expect(1, "/logout", "user= ")
		if s.cookie != nil {
			s.t.Error("the cookie is still set after logout")
		}
		for node := 1; node <= 2; node++ {
			if w := s.send(node, "/", was); !strings.Contains(w.Body.String(), "user= ") {
				s.t.Errorf("page for the old cookie after logout = %q, want no user", w.Body)
			}
		}
	})
}

// A request sees what the last one wrote, even if the write has not been replicated to its
// node yet.
func TestReadYourWrites(t *testing.T) {
	run(t, 3, func(s *site) {
		s.expect(0, "/login?user=anna", "")
		s.c.Delay(0, 2, 100*time.Millisecond)
		for i := range 5 {
			s.expect(0, fmt.Sprintf("/set?name=a&value=%d", i), "")
			s.expect(2, "/", fmt.Sprintf("a=%d", i))
		}
	})
}

// The cookie has secure attributes and is set only by requests that write. The session ID is long and
// is not used as a cache key.
func TestCookie(t *testing.T) {
	run(t, 2, func(s *site) {
		if w := s.ask(0, "/"); len(w.Result().Cookies()) != 0 {
			s.t.Error("a request that stores nothing sets a cookie")
		}
		w := s.ask(0, "/login?user=anna")
		c := s.cookie
		if c == nil || c.Name != "__Host-session" || !c.Secure || !c.HttpOnly || c.SameSite != http.SameSiteLaxMode || c.Path != "/" || c.Domain != "" || c.MaxAge != 0 {
			s.t.Errorf("cookie = %+v, want a non-persistent __Host-session with Secure, HttpOnly, SameSite=Lax and Path=/", c)
		}
		if w.Header().Get("Vary") != "Cookie" || !strings.Contains(w.Header().Get("Cache-Control"), "Set-Cookie") {
			s.t.Errorf("headers = %v, want Vary: Cookie and a Cache-Control that covers Set-Cookie", w.Header())
		}
		id, _, _ := strings.Cut(c.Value, ".")
		if len(id) != 43 {
			s.t.Errorf("session ID = %q, want 43 characters", id)
		}
		st, _ := s.c.Node(0).Store("Sessions")
		if _, found := st.Get(st.Now(), id); found {
			s.t.Error("the id is a key of the region")
		}
		if w := s.ask(0, "/"); len(w.Result().Cookies()) != 0 {
			s.t.Error("a request that only reads sets a cookie")
		}
		s.config.Insecure, s.config.Persistent, s.cookie = true, true, nil
		if s.ask(0, "/login?user=anna"); s.cookie.Name != "session" || s.cookie.Secure || s.cookie.MaxAge != 12*3600 {
			s.t.Errorf("insecure persistent cookie = %+v, want name session, no Secure and a MaxAge of 12 hours", s.cookie)
		}
	})
}

// Session fixation is prevented: an ID that the client invents is not adopted, and a login invalidates
// the previous ID on every node.
func TestFixation(t *testing.T) {
	run(t, 2, func(s *site) {
		planted := &http.Cookie{Name: "__Host-session", Value: strings.Repeat("A", 43) + "."}
		s.send(0, "/login?user=anna", planted)
		if s.cookie == nil || strings.HasPrefix(s.cookie.Value, "AAAA") {
			s.t.Fatalf("cookie after login = %+v, want a new ID instead of the client's", s.cookie)
		}
		s.cookie = nil
		s.expect(0, "/set?name=a&value=1", "a=1")
		before := s.cookie
		for name, value := range map[string]string{"too long": before.Value + strings.Repeat("f", 1024), "no id": before.Value[:42]} {
			if w := s.send(0, "/", &http.Cookie{Name: before.Name, Value: value}); !strings.Contains(w.Body.String(), "a= ") {
				s.t.Errorf("page for invalid cookie (%s) = %q, want an empty session", name, w.Body)
			}
		}
		id, _, _ := strings.Cut(before.Value, ".")
		never := cache.Token{Stamp: cache.StampAt(time.Now().Add(time.Hour).UnixMilli(), 0)}
		if w := s.send(0, "/", &http.Cookie{Name: before.Name, Value: id + "." + never.String()}); w.Code != 200 || !strings.Contains(w.Body.String(), "a=1") {
			s.t.Errorf("response for a token from the future = %d %q, want 200 with a=1", w.Code, w.Body)
		}
		s.expect(1, "/login?user=anna", "user=anna a=1")
		if before.Value == s.cookie.Value {
			s.t.Error("login did not change the session ID")
		}
		for node := range 2 {
			if w := s.send(node, "/", before); !strings.Contains(w.Body.String(), "user= a= ") {
				s.t.Errorf("page for the ID from before login = %q, want an empty session", w.Body)
			}
		}
		for _, bad := range []string{"x", strings.Repeat("A", 5000), strings.Repeat("A", 43) + ".zzz", strings.Repeat("A", 43) + "." + strings.Repeat("f", 33)} {
			if w := s.send(0, "/", &http.Cookie{Name: "__Host-session", Value: bad}); w.Code != 200 {
				s.t.Errorf("status for cookie %.60q = %d, want 200", bad, w.Code)
			}
		}
	})
}

// A session expires after the idle time unless it is used on some node, and always expires after its
// maximum lifetime.
func TestTTLs(t *testing.T) {
	lab.Heavy(t) // simulates thirteen hours of heartbeats
	run(t, 2, func(s *site) {
		s.expect(0, "/login?user=anna", "")
		for i := range 35 { // 11 h 40 min
			time.Sleep(20 * time.Minute)
			s.expect(i%2, "/", "user=anna")
		}
		s.expect(0, "/set?name=a&value=1", "user=anna a=1") // a write does not extend the maximum lifetime
		time.Sleep(15 * time.Minute)
		s.expect(1, "/", "user=anna")
		time.Sleep(6 * time.Minute)
		s.expect(0, "/", "user= ")
		s.expect(1, "/", "user= ")

		s.expect(0, "/login?user=carl", "")
		time.Sleep(20 * time.Minute)
		s.config.Life = 15 * time.Minute // a shortened lifetime applies to existing sessions, too
		s.expect(0, "/", "user= ")
		s.config.Life = 0

		s.expect(0, "/login?user=berta", "")
		time.Sleep(31 * time.Minute)
		s.expect(0, "/", "user= ")
	})
}

func TestIdleSessionExpires(t *testing.T) {
	run(t, 2, func(s *site) {
		s.config.Idle = 5 * time.Second
		s.expect(0, "/login?user=anna", "user=anna")
		time.Sleep(6 * time.Second)
		s.expect(0, "/", "user= ")
		s.expect(1, "/", "user= ")
	})
}

// Concurrent requests in one session do not overwrite each other's changes, even on different nodes.
func TestConcurrent(t *testing.T) {
	run(t, 2, func(s *site) {
		s.expect(0, "/login?user=anna", "")
		cookie := s.cookie
		var all sync.WaitGroup
		s.c.Delay(0, 1, 5*time.Millisecond)
		for i, name := range []string{"a", "b"} {
			for k := range 20 {
				all.Go(func() {
					sessions, _ := httpsession.New(s.c.Node(i), s.config)
					r := httptest.NewRequest("GET", fmt.Sprintf("/set?name=%s&value=%d", []string{name, fmt.Sprint(name, k)}[k%2], k), nil)
					r.AddCookie(cookie)
					w := httptest.NewRecorder()
					sessions.Wrap(http.HandlerFunc(pages)).ServeHTTP(w, r)
					if w.Code != 200 {
						s.t.Errorf("concurrent request = %d %q, want 200", w.Code, w.Body)
					}
				})
			}
		}
		all.Wait()
		s.c.AssertConverged()
		w := s.ask(1, "/")
		if strings.Contains(w.Body.String(), "a= ") || strings.HasSuffix(w.Body.String(), "b=") {
			s.t.Errorf("page = %q, want values for both a and b", w.Body)
		}
	})
}

// If a session change cannot be replicated, the response is a 503 without a cookie or the handler's output.
func TestNotReplicated(t *testing.T) {
	run(t, 2, func(s *site) {
		s.expect(0, "/set?name=a&value=1", "a=1")
		before := s.cookie.Value
		s.c.Kill(1)
		for _, path := range []string{"/login?user=anna", "/set?name=a&value=2", "/logout"} {
			w := s.ask(0, path)
			if w.Code != 503 || w.Header().Get("Retry-After") == "" || w.Header().Get("Set-Cookie") != "" || w.Header().Get("Page") != "" || strings.Contains(w.Body.String(), "user=") {
				s.t.Errorf("%s without a peer = %d %v %q, want 503 with Retry-After, no cookie and no output of the handler", path, w.Code, w.Header(), w.Body)
			}
		}
		if s.cookie == nil || s.cookie.Value != before {
			s.t.Error("the cookie changed")
		}
	})
}

// A request in progress cannot revive a session that was logged out on another node.
func TestEndedMeanwhile(t *testing.T) {
	run(t, 2, func(s *site) {
		s.expect(0, "/login?user=anna", "")
		was := s.cookie
		sessions, _ := httpsession.New(s.c.Node(1), s.config)
		r, w := httptest.NewRequest("GET", "/", nil), httptest.NewRecorder()
		r.AddCookie(was)
		sessions.Wrap(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			s.expect(0, "/logout", "")
			time.Sleep(time.Second)
			httpsession.From(r.Context()).Set("a", "back")
		})).ServeHTTP(w, r)
		if c := w.Result().Cookies(); len(c) != 1 || c[0].MaxAge >= 0 {
			s.t.Errorf("cookies = %v, want one that deletes the session cookie", c)
		}
		s.c.AssertConverged()
		for node := range 2 {
			if w := s.send(node, "/", was); !strings.Contains(w.Body.String(), "user= a= ") {
				s.t.Errorf("page after logout = %q, want an empty session", w.Body)
			}
		}
	})
}

// A session cannot be changed after the response has started. A 1xx response does not count as the
// start.
func TestChangesAfterResponseStartFail(t *testing.T) {
	run(t, 2, func(s *site) {
		s.expect(0, "/late", "begun")
		if s.cookie != nil {
			s.t.Error("a change after the start of the response created a session")
		}
		s.expect(0, "/unset?name=a", "")
		if s.cookie != nil {
			s.t.Error("removing a missing value created a session")
		}
		if w := s.ask(0, "/early"); !strings.Contains(w.Body.String(), "a=1") { // the handler panics if Set fails after the 103
			s.t.Errorf("page after early hints = %q, want a=1", w.Body)
		}
		for want, c := range map[string]httpsession.Config{"Region is empty": {}, "negative": {Region: "Sessions", Idle: -1}} {
			if _, err := httpsession.New(s.c.Node(0), c); err == nil || !strings.Contains(err.Error(), want) {
				s.t.Errorf("New = %v, want an error with %q", err, want)
			}
		}
	})
}

// Responses carry Vary and Cache-Control headers that keep shared HTTP caches from showing one user's page to
// another.
func TestSharedCaches(t *testing.T) {
	run(t, 1, func(s *site) {
		s.config.Fail = func(http.ResponseWriter, *http.Request, error) {} // a single node has no peer to acknowledge writes
		sessions, err := httpsession.New(s.c.Node(0), s.config)
		if err != nil {
			s.t.Fatal(err)
		}
		ask := func(with *http.Cookie, h http.HandlerFunc) http.Header {
			r, w := httptest.NewRequest("GET", "/", nil), httptest.NewRecorder()
			if with != nil {
				r.AddCookie(with)
			}
			sessions.Wrap(h).ServeHTTP(w, r)
			return w.Result().Header
		}
		cookie := &http.Cookie{Name: "__Host-session", Value: strings.Repeat("A", 43) + "."}
		read := func(_ http.ResponseWriter, r *http.Request) { httpsession.From(r.Context()).Get("user") }
		with := func(name, value string) http.HandlerFunc {
			return func(w http.ResponseWriter, r *http.Request) { w.Header().Set(name, value); read(w, r) }
		}
		for name, test := range map[string]struct {
			cookie        *http.Cookie
			h             http.HandlerFunc
			vary, control string
		}{
			"a user's page":        {cookie, read, "Cookie", "private"},
			"with a time":          {cookie, with("Cache-Control", "max-age=60"), "Cookie", "max-age=60,private"},
			"as the handler says":  {cookie, with("Cache-Control", "max-age=60, Public"), "Cookie", "max-age=60, Public"},
			"no-store":             {cookie, with("Cache-Control", "no-store"), "Cookie", "no-store"},
			"varies already":       {cookie, with("Vary", "Accept, cookie"), "Accept, cookie", "private"},
			"varies otherwise":     {cookie, with("Vary", "Accept-Encoding"), "Accept-Encoding,Cookie", "private"},
			"without a cookie":     {nil, read, "Cookie", ""},
			"read behind the page": {cookie, func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, "<p>"); read(w, r) }, "Cookie", "private"},
		} {
			h := ask(test.cookie, test.h)
			if vary, control := strings.Join(h.Values("Vary"), ","), strings.Join(h.Values("Cache-Control"), ","); vary != test.vary || control != test.control {
				s.t.Errorf("%s: Vary = %q, Cache-Control = %q; want %q, %q", name, vary, control, test.vary, test.control)
			}
		}
	})
}
