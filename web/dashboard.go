// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"crypto/sha256"
	"embed"
	"encoding/base64"
	"encoding/json"
	"io/fs"
	"net/http"
	"path"
	"sync"
	"time"

	"lateral/cache"
	"lateral/internal/ops/health"
	"lateral/internal/ops/history"
)

// A Dashboard is the web page for people, with the functions that it needs beside those of
// Front.
type Dashboard struct {
	// Look returns what is to be shown now. It is called once a second at most, however many
	// readers there are, and never concurrently.
	Look func(ctx context.Context) View
	// Watch opens a queue of events of a region; see lateral.Node.WatchRegion.
	Watch func(region string, room int) (cache.Watcher, error)
	// Tree returns a value as readable text; ok is false if it is only bytes.
	Tree func(v cache.Value) (text string, ok bool)
	// Writes reports whether a request may change something. nil: none may.
	Writes func(r *http.Request) bool
	// History is lateral.Node.History. nil: the page has no overview, plots, busiest keys or memory analysis.
	History *history.Monitor
	// Browser lets the page show keys as a tree, with their types and lifetimes. It may be nil.
	Browser *Browser
	// Clients returns at most so many Redis clients and slow commands. It may be nil.
	Clients func(most int) RedisClients
	// Diagnose returns what lateral doctor --cluster prints; it may be nil. It makes all
	// members send and dial, so it is offered only where Writes allows actions.
	Diagnose func(ctx context.Context) (string, error)

	mu       sync.Mutex // guards the fields below
	frame    *viewFrame // the last
	building chan struct{}
	streams  int
}

// readOnlyHeader is set by a proxy that gives its users fewer rights than it has itself.
const readOnlyHeader = "Lateral-Read-Only"

// contentSecurityPolicy lets the page load only what comes from this server, and forbids it to turn text into
// markup.
const contentSecurityPolicy = "default-src 'self'; object-src 'none'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'"

//go:embed dashboard
var pageFiles embed.FS

// pageTypes are the types of the files that are served, by extension.
var pageTypes = map[string]string{".html": "text/html; charset=utf-8", ".css": "text/css; charset=utf-8", ".js": "text/javascript; charset=utf-8", ".svg": "image/svg+xml"}

// pageNames are the paths of these files.
var pageNames = func() map[string]bool {
	names := map[string]bool{}
	fs.WalkDir(pageFiles, "dashboard", func(name string, _ fs.DirEntry, err error) error {
		names["/"+name] = err == nil && pageTypes[path.Ext(name)] != ""
		return nil
	})
	return names
}()

// A dashboardHandler is a dashboard with its Front.
type dashboardHandler struct {
	*Dashboard
	front *Front
}

// dashboardRoutes returns the page and the requests that it makes, if there is one.
func (f *Front) dashboardRoutes() []route {
	if f.Dashboard == nil {
		return nil
	}
	b := &dashboardHandler{f.Dashboard, f}
	list := []route{
		{"GET /{$}", accessRead, http.HandlerFunc(redirectToDashboard)},
		{"GET /dashboard/{$}", accessRead, pageHandler("dashboard/index.html", pageTypes[".html"])},
		{"GET /dashboard/events", accessRead, http.HandlerFunc(b.events)},
		{"GET /dashboard/keys", accessRead, jsonRoute(b.keys)},
		{"GET /dashboard/element", accessRead, jsonRoute(b.element)},
		{"GET /dashboard/why", accessRead, jsonRoute(b.explainKey)},
		{"GET /dashboard/clients", accessRead, jsonRoute(b.clients)},
		{"POST /dashboard/act", accessWrite, http.HandlerFunc(b.act)},
	}
	for name, served := range pageNames {
		if served {
			list = append(list, route{"GET " + name, accessRead, pageHandler(name[1:], pageTypes[path.Ext(name)])})
		}
	}
	list = appendIf(b.Browser != nil, list, route{"GET /dashboard/tree", accessRead, jsonRoute(b.tree)})
	return appendIf(b.History != nil, list,
		route{"GET /dashboard/health", accessRead, http.HandlerFunc(b.health)},
		route{"GET /dashboard/timeline", accessRead, jsonRoute(b.timeline)},
		route{"GET /dashboard/activity", accessRead, jsonRoute(b.activity)},
		route{"GET /dashboard/usage", accessRead, jsonRoute(b.usage)})
}

func redirectToDashboard(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Location", "dashboard/") // relative, for proxies that serve it under another path
	w.WriteHeader(http.StatusSeeOther)
}

// pageHandler serves one file of the page.
func pageHandler(name, kind string) http.HandlerFunc {
	body, err := pageFiles.ReadFile(name)
	if err != nil {
		panic(err) // it is embedded in the program
	}
	sum := sha256.Sum256(body)
	tag := `"` + base64.RawURLEncoding.EncodeToString(sum[:12]) + `"`
	return func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", contentSecurityPolicy)
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("Cross-Origin-Opener-Policy", "same-origin")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("Cache-Control", "no-cache")
		h.Set("ETag", tag)
		if r.Header.Get("If-None-Match") == tag {
			w.WriteHeader(http.StatusNotModified)
			return
		}
		h.Set("Content-Type", kind)
		body, _ := pageFiles.ReadFile(name) // again, so that the heap keeps no copy
		w.Write(body)                       // this fails only if the client has disconnected
	}
}

// mayWrite reports whether a request may change something.
func (b *dashboardHandler) mayWrite(r *http.Request) bool {
	return b.Writes != nil && r.Header.Get(readOnlyHeader) == "" && b.Writes(r)
}

// checkRegionExists refuses regions that do not exist: a command on one would create it.
func (f *Front) checkRegionExists(region string) error {
	_, err := f.statusOf(region)
	return err
}

// A viewFrame is an encoded View, shared by all readers.
type viewFrame struct {
	number  int
	at      time.Time
	data    []byte
	summary health.Summary
}

// Limits of calls of Look.
const (
	viewInterval = time.Second     // between two calls
	lookTimeout  = 2 * time.Second // for one call: services that have not answered by then are shown as such
)

// currentFrame returns the current frame. The first reader that needs a new one makes it.
func (d *Dashboard) currentFrame(ctx context.Context) (*viewFrame, error) {
	for {
		d.mu.Lock()
		last, busy := d.frame, d.building
		if last != nil && time.Since(last.at) < viewInterval {
			d.mu.Unlock()
			return last, nil
		}
		if busy == nil {
			d.building = make(chan struct{})
			d.mu.Unlock()
			d.buildFrame(ctx, last)
			continue
		}
		d.mu.Unlock()
		select {
		case <-busy:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// buildFrame calls Look. Other readers wait for the result, so it continues when its own reader
// leaves.
func (d *Dashboard) buildFrame(ctx context.Context, last *viewFrame) {
	f := &viewFrame{number: 1}
	if last != nil {
		f.number += last.number
	}
	defer func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		close(d.building)
		d.building = nil
		if f.data != nil {
			d.frame = f
		}
	}()
	ctx = context.WithoutCancel(ctx)
	var loads []history.Load
	if d.History != nil {
		loads = d.History.Loads(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	view := d.Look(ctx)
	view.addLoads(loads)
	f.summary = health.Summary{Complete: view.Complete, SettingsDiffer: view.SettingsDiffer, Standalone: view.Standalone}
	data, _ := json.Marshal(view)   // a View has only plain fields
	f.data, f.at = data, time.Now() // after Look: a slow one is not followed by the next at once
}
