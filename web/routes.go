// SPDX-License-Identifier: Apache-2.0

package web

import (
	"fmt"
	"net/http"
	"net/http/pprof"
	"slices"

	"lateral/cache"
)

// An access is what a route requires of its caller, and what a listener or a token grants. Each includes the lower ones.
// The zero value is none of them, so that a route without a rule is served nowhere.
type access int

const (
	accessMonitor access = iota + 1 // metrics and probes, which show no key
	accessRead                      // keys, values and the state of the cluster
	accessWrite
	accessAdmin // only by the socket: profiles, which show what is in memory, and changes of the cluster
)

// A route is a row of the table of requests.
type route struct {
	pattern string // of http.ServeMux
	needs   access
	handler http.Handler
}

// A routeTable has all requests that a Front answers.
type routeTable []route

// routes returns the table, without the rows for which the Front lacks a function.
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
	list := []route{
		{"GET /debug/pprof/", accessAdmin, http.HandlerFunc(pprof.Index)},
		{"GET /debug/pprof/block", accessAdmin, http.HandlerFunc(blockProfile)},
		{"GET /debug/pprof/cmdline", accessAdmin, http.HandlerFunc(pprof.Cmdline)},
		{"GET /debug/pprof/profile", accessAdmin, http.HandlerFunc(pprof.Profile)},
		{"GET /debug/pprof/symbol", accessAdmin, http.HandlerFunc(pprof.Symbol)},
		{"GET /debug/pprof/trace", accessAdmin, http.HandlerFunc(pprof.Trace)},
	}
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

// grant serves the routes that an access suffices for, and has refuse answer all other requests. It is the one
// place that compares the two.
func (t routeTable) grant(granted access, refuse http.HandlerFunc) http.Handler {
	m := http.NewServeMux()
	for _, r := range t {
		if r.needs >= accessMonitor && r.needs <= granted {
			m.Handle(r.pattern, r.handler)
		}
	}
	m.Handle("/", refuse)
	return m
}

func notFound(w http.ResponseWriter, r *http.Request) {
	writeError(w, fmt.Errorf("%w: nothing is at %s %.100q", ErrRequest, r.Method, r.URL.Path))
}
