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

	"lateral/internal/base/cache"
	"lateral/internal/ops/history"
)

// A Dashboard configures the web page that a Front serves. It holds the functions that the page
// needs in addition to the Front's.
type Dashboard struct {
	// Look returns the current View. It is called at most once a second, regardless of the number
	// of readers, and never concurrently.
	Look func(ctx context.Context) View
	// Watch subscribes to a region's events, with a queue of the given capacity. See
	// lateral.Node.WatchRegion.
	Watch func(region string, room int) (cache.Watcher, error)
	// Tree formats a structured value as readable text. ok is false for a value that is just bytes.
	Tree func(v cache.Value) (text string, ok bool)
	// Writes reports whether a request may make changes. If it is nil, no request may.
	Writes func(r *http.Request) bool
	// History is the result of lateral.Node.History. If it is nil, the page has no overview,
	// charts, busiest keys or memory analysis.
	History *history.Monitor
	// Browser lets the page show keys as a tree, with their types and TTLs. It may be nil.
	Browser *Browser
	// Clients returns the Redis clients and slow commands. Its argument limits the length of each
	// list. It may be nil.
	Clients func(most int) RedisClients
	// Diagnose returns the output of lateral doctor --cluster. It may be nil. Because it makes all
	// members send packets and open connections, it is offered only to requests that Writes allows.
	Diagnose func(ctx context.Context) (string, error)

	mu    sync.Mutex // guards the fields below
	frame *viewFrame // the latest frame; nil before the first
	// building is non-nil while a frame is being built, and is closed when that ends.
	building chan struct{}
	// streams is the number of open event streams.
	streams int
}

// readOnlyHeader marks a request as read-only. A proxy sets it to give its users fewer rights than
// it has itself, and so do the access checks in this package.
const readOnlyHeader = "Lateral-Read-Only"

// contentSecurityPolicy allows the page to load resources only from this server, and forbids it to
// turn strings into markup.
const contentSecurityPolicy = "default-src 'self'; object-src 'none'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'"

//go:embed dashboard
var pageFiles embed.FS

// pageTypes maps the extensions of the dashboard files that are served to their content types.
var pageTypes = map[string]string{".html": "text/html; charset=utf-8", ".css": "text/css; charset=utf-8", ".js": "text/javascript; charset=utf-8", ".svg": "image/svg+xml"}

// pageNames maps the URL path of each embedded file to whether the file is served.
var pageNames = func() map[string]bool {
	names := map[string]bool{}
	fs.WalkDir(pageFiles, "dashboard", func(name string, _ fs.DirEntry, err error) error {
		names["/"+name] = err == nil && pageTypes[path.Ext(name)] != ""
		return nil
	})
	return names
}()

// A dashboardHandler implements the dashboard's routes, using both the Dashboard and its Front.
type dashboardHandler struct {
	*Dashboard
	front *Front
}

// dashboardRoutes returns the routes for the dashboard's files and for the requests that its page
// makes. It returns nil if f has no Dashboard.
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

// pageHandler returns a handler for the embedded file name, with the content type kind.
func pageHandler(name, kind string) http.HandlerFunc {
	body, err := pageFiles.ReadFile(name)
	if err != nil {
		panic(err) // cannot happen, because the file is embedded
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
		body, _ := pageFiles.ReadFile(name) // read for each request, so that no copy stays on the heap
		w.Write(body)                       // this fails only if the client has disconnected
	}
}

// mayWrite reports whether a request may make changes.
func (b *dashboardHandler) mayWrite(r *http.Request) bool {
	return b.Writes != nil && r.Header.Get(readOnlyHeader) == "" && b.Writes(r)
}

// checkRegionExists returns an error if the region does not exist. Handlers call it before a
// command that would otherwise create the region.
func (f *Front) checkRegionExists(region string) error {
	_, err := f.statusOf(region)
	return err
}

// A viewFrame is a View encoded as JSON, which all readers share.
type viewFrame struct {
	number   int
	at       time.Time
	data     []byte
	complete bool // View.Complete
}

// Limits on calls of Dashboard.Look.
const (
	viewInterval = time.Second // the minimum time between two calls
	// lookTimeout limits one call. Services that have not answered by then are shown as not
	// answering.
	lookTimeout = 2 * time.Second
)

// currentFrame returns a frame that is less than viewInterval old. The first reader that needs a
// new frame builds it, and other readers wait for the result.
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

// buildFrame calls Look and publishes the result as the frame after last. It ignores the
// cancellation of ctx, because other readers may be waiting for the frame.
func (d *Dashboard) buildFrame(ctx context.Context, last *viewFrame) {
	f := &viewFrame{number: 1}
	if last != nil {
		f.number += last.number
	}
	// Wake the waiting readers even if Look panics.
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
	f.complete = view.Complete
	data, _ := json.Marshal(view) // a View has only plain fields
	// Take the time after Look has returned, so that a slow call is not followed immediately by the
	// next.
	f.data, f.at = data, time.Now()
}
