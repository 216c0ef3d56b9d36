// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"
)

// serveSockets serves a fake node as the service "web", on both its control socket and its read-only dashboard socket.
func serveSockets(t *testing.T) (dir string) {
	f := newNode().front()
	f.Dashboard = &Dashboard{Look: func(context.Context) View { return View{} }, Writes: func(*http.Request) bool { return true },
		Diagnose: func(context.Context) (string, error) { return "all is well", nil }}
	dir, err := os.MkdirTemp("", "r") // socket paths must be short
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	all, err := Listen(dir, "web")
	if err != nil {
		t.Fatal(err)
	}
	view, err := ListenView(dir, "web")
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	serving.Go(func() { f.Serve(t.Context(), all, slog.New(slog.DiscardHandler)) })
	serving.Go(func() { f.ServeView(t.Context(), view, slog.New(slog.DiscardHandler)) })
	t.Cleanup(serving.Wait)
	return dir
}

// A Relay exposes only the dashboard. Reading data needs the bearer token and a local Host header, and actions also need Relay.Writes.
func TestRelay(t *testing.T) {
	dir := serveSockets(t)
	reads, writes, tokenless := Relay{dir, "web", "T", false}, Relay{dir, "web", "T", true}, Relay{dir, "web", "", true}
	const here = "http://127.0.0.1:7480"
	for _, c := range []struct {
		relay                      Relay
		method, url, token, origin string
		want                       int
	}{
		{reads, "GET", here + "/", "", "", 303},
		{reads, "GET", here + "/dashboard/", "", "", 200},
		{reads, "GET", here + "/dashboard/app.js", "", "", 200},
		{reads, "GET", here + "/dashboard/clients", "T", "", 200},
		{reads, "GET", "http://localhost:9000/dashboard/clients", "T", "", 200}, // through a tunnel
		{reads, "GET", here + "/dashboard/clients", "", "", 401},
		{reads, "GET", here + "/dashboard/clients", "t", "", 401},
		{reads, "GET", here + "/dashboard/keys?region=r&token=T", "", "", 401},
		{reads, "GET", "http://rebound.example:7480/dashboard/clients", "T", "", 421},
		{reads, "POST", here + "/dashboard/act", "T", here, 403},
		{writes, "POST", here + "/dashboard/act", "T", here, 200},
		{writes, "POST", here + "/dashboard/act", "", here, 401},
		{writes, "POST", here + "/dashboard/act", "T", "http://127.0.0.1:8000", 403},
		{writes, "GET", here + "/v1/status", "T", "", 403},
		{writes, "GET", here + "/dashboard/../v1/status", "T", "", 403},
		{writes, "PUT", here + "/debug/loglevel", "T", "", 403},
		{tokenless, "GET", here + "/dashboard/clients", "", "", 401},
	} {
		r := httptest.NewRequest(c.method, c.url, http.NoBody)
		if c.method == "POST" {
			r = httptest.NewRequest(c.method, c.url, strings.NewReader(`{"do":"diagnose"}`))
			r.Header.Set("Origin", c.origin)
			r.Header.Set("Content-Type", "application/json")
			r.Header.Set(actionHeader, "dashboard")
		}
		r.Header.Set("Authorization", "Bearer "+c.token)
		w := httptest.NewRecorder()
		c.relay.Handler(slog.New(slog.DiscardHandler)).ServeHTTP(w, r)
		if w.Code != c.want {
			t.Errorf("request %+v = %d %s, want %d", c, w.Code, w.Body, c.want)
		}
	}
}
