// SPDX-License-Identifier: Apache-2.0

package web

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"lateral/internal/base/cache"
)

// An access is a permission level. A route requires one, and a listener or token grants one. Each
// level includes the lower levels. The zero value is invalid, so that a route that declares no
// access is never served.
type access int

const (
	accessMonitor access = iota + 1 // metrics and probes, which reveal no keys
	accessRead                      // keys, values and the state of the cluster
	accessWrite
	// accessAdmin is granted only on the Unix socket. It covers profiles, which expose memory, and
	// changes to the cluster.
	accessAdmin
)

// A route is a request pattern with its handler and the access that it requires.
type route struct {
	pattern string // in the syntax of http.ServeMux
	needs   access
	handler http.Handler
}

// A routeTable lists all routes that a Front serves.
type routeTable []route

// routes returns f's routes. The metrics, the dashboard and most administrative routes are included
// only if the corresponding field of f is set.
func (f *Front) routes() routeTable {
	return slices.Concat(f.monitorRoutes(), f.dataRoutes(), f.dashboardRoutes(), f.adminRoutes())
}

func (f *Front) monitorRoutes() []route {
	list := []route{
		{"GET /healthz", accessMonitor, http.HandlerFunc((&prober{f: f}).alive)},
		{"GET /readyz", accessMonitor, http.HandlerFunc(f.ready)},
	}
	return appendIf(f.Metrics != nil, list, route{"GET /metrics", accessMonitor, f.Metrics})
}

func (f *Front) dataRoutes() []route {
	return []route{
		{"GET /v1/status", accessRead, http.HandlerFunc(f.status)},
		{"GET /v1/cluster", accessRead, jsonRoute(f.cluster)},
		{"GET /v1/regions", accessRead, http.HandlerFunc(f.regions)},
		{"GET /v1/regions/{region}", accessRead, jsonRoute(f.region)},
		{"GET /v1/regions/{region}/keys", accessRead, jsonRoute(f.keys)},
		{"GET /v1/regions/{region}/elements/{key...}", accessRead, f.valueHandler(cache.Get)},
		{"GET /v1/regions/{region}/why/{key...}", accessRead, jsonRoute(f.explainKey)},
		{"GET /v1/regions/{region}/java", accessRead, jsonRoute(f.java)},
		{"GET /v1/regions/{region}/removals", accessRead, jsonRoute(f.removals)},
		{"PUT /v1/regions/{region}/elements/{key...}", accessWrite, http.HandlerFunc(f.put)},
		{"POST /v1/regions/{region}/touch/{key...}", accessWrite, jsonRoute(f.touch)},
		{"POST /v1/regions/{region}/take/{key...}", accessWrite, f.valueHandler(cache.Take)},
		{"DELETE /v1/regions/{region}/elements", accessWrite, f.remove(cache.RemoveAll)},
		{"DELETE /v1/regions/{region}/elements/{key...}", accessWrite, f.remove(cache.Remove)},
		{"DELETE /v1/regions/{region}/groups/{group}", accessWrite, f.remove(cache.RemoveGroup)},
		{"DELETE /v1/regions/{region}/tags/{tag}", accessWrite, f.remove(cache.RemoveTag)},
		{"POST /v1/verify", accessWrite, jsonRoute(f.verify)},
		{"POST /v1/survey", accessWrite, jsonRoute(f.survey)},
	}
}

func (f *Front) adminRoutes() []route {
	list := appendIf(f.Profiles != nil, nil, route{"GET /debug/pprof/", accessAdmin, f.Profiles})
	list = appendIf(f.Level != nil, list,
		route{"GET /v1/loglevel", accessAdmin, http.HandlerFunc(f.level)},
		route{"PUT /v1/loglevel", accessAdmin, http.HandlerFunc(f.setLevel)})
	list = appendIf(f.Recover != nil, list,
		route{"GET /v1/recover", accessAdmin, jsonRoute(f.recoverRegion)},
		route{"POST /v1/recover", accessAdmin, jsonRoute(f.recoverRegion)})
	list = appendIf(f.Hosts != nil, list,
		route{"POST /v1/remove", accessAdmin, jsonRoute(f.removeHost)},
		route{"POST /v1/leave", accessAdmin, jsonRoute(f.leave)},
		route{"POST /v1/reset", accessAdmin, jsonRoute(f.reset)},
		route{"GET /v1/takeover", accessAdmin, jsonRoute(f.takeover)},
		route{"POST /v1/takeover", accessAdmin, jsonRoute(f.takeover)})
	list = appendIf(f.Failover != nil, list, route{"POST /v1/failover", accessAdmin, jsonRoute(f.failover)})
	list = appendIf(f.Acknowledge != nil, list, route{"POST /v1/acknowledge", accessAdmin, jsonRoute(f.acknowledge)})
	list = appendIf(f.Secrets != nil, list,
		route{"GET /v1/secret", accessAdmin, jsonRoute(f.secret)},
		route{"GET /v1/rotate", accessAdmin, jsonRoute(f.rotationPlan)},
		route{"POST /v1/rotate", accessAdmin, jsonRoute(f.rotate)})
	return appendIf(f.Members != nil, list,
		route{"GET /v1/silent", accessAdmin, http.HandlerFunc(f.silent)},
		route{"POST /v1/forget", accessAdmin, http.HandlerFunc(f.forget)})
}

func appendIf(offered bool, list []route, rows ...route) []route {
	if !offered {
		return list
	}
	return append(list, rows...)
}

// grant returns a handler for the routes that the granted access permits. All other requests go to
// refuse. This is the only place that compares a route's required access with the granted access.
func (t routeTable) grant(granted access, refuse http.HandlerFunc) http.Handler {
	m := http.NewServeMux()
	for _, r := range t {
		if r.needs >= accessMonitor && r.needs <= granted {
			m.Handle(r.pattern, r.handler)
		}
	}
	m.Handle("/", refuse)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// The ServeMux would redirect to the shortened path. The removal of the key "." would then clear its region.
		if escaped := r.URL.EscapedPath(); strings.Contains(escaped+"/", "/./") || strings.Contains(escaped+"/", "/../") || strings.Contains(escaped, "//") {
			writeError(w, fmt.Errorf("%w: the path %.100q has an empty segment or one of dots; in a key, write %%2F for a slash and %%2E for a dot", ErrRequest, escaped))
			return
		}
		m.ServeHTTP(w, r)
	})
}

func notFound(w http.ResponseWriter, r *http.Request) {
	writeError(w, fmt.Errorf("%w: nothing is at %s %.100q", ErrRequest, r.Method, r.URL.Path))
}
