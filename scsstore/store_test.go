// SPDX-License-Identifier: Apache-2.0

//go:build ci

package scsstore_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/alexedwards/scs/v2"
	"github.com/alexedwards/scs/v2/memstore"
	"go.uber.org/goleak"

	"lateral"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/lateraltest"
	"lateral/scsstore"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var (
	_ scs.CtxStore = (*scsstore.Store)(nil)
	_ scs.Store    = (*scsstore.Store)(nil)

	_ map[scsstore.Store]bool // Store was released as a comparable type and must stay one
)

// A shop is a small web application with one instance per node.
type shop struct {
	t        *testing.T
	c        *lateraltest.Cluster
	managers []*scs.SessionManager

	meanwhile func() // called once during a request for /
}

func newShop(t *testing.T, nodes int) *shop {
	file := strings.Replace(lateraltest.Default, "Acks=1", "Acks=all", 1)
	s := &shop{t: t, c: lateraltest.New(t, nodes, ccf.Source{Name: "cache.ccf", Data: []byte(file)})}
	for range nodes {
		m := scs.New()
		synctest.Wait() // scs starts a goroutine that can only be stopped once it runs
		m.Store.(*memstore.MemStore).StopCleanup()
		m.Lifetime, m.IdleTimeout = time.Hour, 10*time.Minute
		s.managers = append(s.managers, m)
	}
	return s
}

func (s *shop) store(i int) *scsstore.Store {
	st, err := scsstore.New(s.c.Node(i), "Sessions")
	if err != nil {
		s.t.Fatal(err)
	}
	return st
}

// handler returns the application's HTTP handler on node i.
func (s *shop) handler(i int) http.Handler {
	m := s.managers[i]
	m.Store = s.store(i) // the node may have been replaced
	mux := http.NewServeMux()
	mux.HandleFunc("/login", func(w http.ResponseWriter, r *http.Request) {
		if err := m.RenewToken(r.Context()); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		m.Put(r.Context(), "user", r.FormValue("user"))
	})
	mux.HandleFunc("/put", func(w http.ResponseWriter, r *http.Request) {
		m.Put(r.Context(), r.FormValue("k"), r.FormValue("v"))
	})
	mux.HandleFunc("/logout", func(w http.ResponseWriter, r *http.Request) {
		if err := m.Destroy(r.Context()); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		if s.meanwhile != nil {
			do := s.meanwhile
			s.meanwhile = nil
			do()
		}
		for _, k := range m.Keys(r.Context()) {
			fmt.Fprintf(w, "%s=%s ", k, m.GetString(r.Context(), k))
		}
	})
	return m.LoadAndSave(mux)
}

// A browser keeps one cookie.
type browser struct{ cookie string }

// get sends a request to instance i and returns the answer.
func (b *browser) get(s *shop, i int, path string) string {
	s.t.Helper()
	r := httptest.NewRequest(http.MethodGet, path, nil)
	if b.cookie != "" {
		r.Header.Set("Cookie", b.cookie)
	}
	w := httptest.NewRecorder()
	s.handler(i).ServeHTTP(w, r)
	res := w.Result()
	for _, c := range res.Cookies() {
		b.cookie = c.Name + "=" + c.Value
	}
	body, _ := io.ReadAll(res.Body)
	if res.StatusCode != http.StatusOK {
		return res.Status
	}
	return strings.TrimSpace(string(body))
}

func (b *browser) expect(s *shop, i int, path, want string) {
	s.t.Helper()
	if got := b.get(s, i, path); got != want {
		s.t.Errorf("node %d, %s: %q, want %q", i, path, got, want)
	}
}

// A session is visible on every node and survives the loss of the node that created it. A logout or an
// idle timeout takes effect on all nodes.
func TestSessions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShop(t, 3)
		b := new(browser)
		b.expect(s, 0, "/login?user=anna", "")
		s.c.Kill(0)
		b.expect(s, 1, "/", "user=anna")
		b.expect(s, 2, "/put?k=cart&v=book", "")
		s.c.Restart(0)
		s.c.AssertConverged()
		b.expect(s, 0, "/", "cart=book user=anna")
		old := *b
		b.expect(s, 1, "/login?user=berta", "") // logging in again invalidates the old session cookie
		s.c.AssertConverged()
		old.expect(s, 2, "/", "")
		b.expect(s, 2, "/", "cart=book user=berta")

		time.Sleep(9 * time.Minute)
		b.expect(s, 0, "/", "cart=book user=berta") // scs saves the session again to extend its idle timeout
		time.Sleep(9 * time.Minute)
		b.expect(s, 1, "/", "cart=book user=berta")
		gone := *b
		time.Sleep(11 * time.Minute)
		gone.expect(s, 2, "/", "")

		b.expect(s, 2, "/login?user=carla", "")
		b.expect(s, 2, "/logout", "")
		s.c.AssertConverged()
		for i := range 3 {
			b.expect(s, i, "/", "")
			if st, _ := s.c.Node(i).Store("Sessions"); st.Len() != 0 {
				t.Errorf("node %d holds %d sessions after logout, want 0", i, st.Len())
			}
		}
	})
}

// After concurrent requests in one session on two nodes, both nodes have the same complete session,
// with at least one request's change.
func TestConcurrentRequestsConverge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShop(t, 2)
		b := new(browser)
		b.expect(s, 0, "/login?user=anna", "")
		s.c.AssertConverged()
		s.c.Delay(0, 1, 5*time.Millisecond)
		for n := range 20 {
			var both sync.WaitGroup
			for i := range 2 {
				both.Go(func() { one := *b; one.get(s, i, fmt.Sprintf("/put?k=n%d&v=%d", i, n)) })
			}
			both.Wait()
			s.c.AssertConverged()
			at0, at1 := b.get(s, 0, "/"), b.get(s, 1, "/")
			if at0 != at1 || !strings.HasSuffix(at0, "user=anna") || !strings.Contains(at0, fmt.Sprintf("=%d ", n)) {
				t.Fatalf("round %d: node 0 has %q, node 1 has %q; want equal sessions with the user and this round's value", n, at0, at1)
			}
		}
	})
}

// Commit, Find and Delete behave as scs expects, and Commit fails if the session cannot be replicated.
func TestStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShop(t, 2)
		a := s.store(0)
		if err := a.Delete("none"); err != nil {
			t.Error(err)
		}
		for _, data := range []string{"one", "", "\x00bytes"} {
			if err := a.Commit("token:", []byte(data), time.Now().Add(time.Second)); err != nil {
				t.Fatal(err)
			}
			got, ok, err := s.store(1).Find("token:")
			if !ok || err != nil || string(got) != data {
				t.Errorf("Find after Commit(%q) = %q, %v, %v; want the same data", data, got, ok, err)
			}
			for i := range got {
				got[i] = '!' // the caller may change its data
			}
			if again, _, _ := s.store(1).Find("token:"); string(again) != data {
				t.Errorf("modifying Find's result changed the stored %q to %q", data, again)
			}
		}
		for key := range lateraltest.In(s.c, 0, "Sessions", lateral.Text).Keys() {
			if strings.Contains(key, "token") {
				t.Errorf("the region shows a token: %s", key)
			}
		}
		time.Sleep(1100 * time.Millisecond)
		if _, ok, err := a.Find("token:"); ok || err != nil {
			t.Errorf("Find of an expired session: found %v, error %v; want a miss", ok, err)
		}
		if err := a.Commit("k", []byte("v"), time.Now().Add(time.Hour)); err != nil {
			t.Error(err)
		}
		if err := a.Commit("k", []byte("v"), time.Now().Add(-time.Second)); err != nil {
			t.Error(err)
		}
		if _, ok, _ := a.Find("k"); ok {
			t.Error("Find returned a session that was committed with an expiry in the past")
		}
		s.c.Partition(0)
		time.Sleep(10 * time.Second)
		if err := a.Commit("k", []byte("v"), time.Now().Add(time.Hour)); !errors.Is(err, cache.ErrNotReplicated) {
			t.Errorf("Commit during a partition = %v, want ErrNotReplicated", err)
		}
		if _, err := scsstore.New(s.c.Node(0), ""); err == nil {
			t.Error("New accepted an empty region name")
		}
	})
}

// scs saves a session again after a read-only request. That must not undo a concurrent change or
// logout on any node. A request that writes must not revive a logged-out session either.
func TestReadersUndoNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShop(t, 2)
		other := s.handler(0) // serves the concurrent requests
		ask := func(b *browser, path string) {
			ctx, end := context.WithCancel(t.Context())
			defer end()
			r := httptest.NewRequestWithContext(ctx, http.MethodGet, path, nil)
			r.Header.Set("Cookie", b.cookie)
			other.ServeHTTP(httptest.NewRecorder(), r)
		}
		for node := range 2 {
			for _, path := range []string{"/", "/put?k=late&v=1"} {
				b := new(browser)
				b.expect(s, 0, "/login?user=anna", "")
				b.expect(s, 0, "/put?k=cart&v=old", "")
				s.c.AssertConverged()
				s.meanwhile = func() { ask(b, "/put?k=cart&v=new") }
				b.expect(s, node, "/", "cart=old user=anna")
				s.c.AssertConverged()
				for i := range 2 {
					b.expect(s, i, "/", "cart=new user=anna")
				}
				was := *b
				s.meanwhile = func() { ask(b, "/logout"); s.c.AssertConverged() }
				if path == "/" {
					b.expect(s, node, path, "cart=new user=anna")
				} else {
					m := s.managers[node]
					m.Store = s.store(node)
					r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, nil)
					r.Header.Set("Cookie", b.cookie)
					m.LoadAndSave(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
						s.meanwhile()
						m.Put(r.Context(), "late", "1")
					})).ServeHTTP(httptest.NewRecorder(), r)
				}
				s.meanwhile = nil
				s.c.AssertConverged()
				for i := range 2 {
					was.expect(s, i, "/", "")
				}
			}
		}
	})
}
