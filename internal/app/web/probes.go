// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/ops/health"
)

// ServeMetrics serves only /metrics, /healthz and /readyz on a TCP listener, without
// authentication. Like Serve, it runs until ctx is done or the listener fails.
func (f *Front) ServeMetrics(ctx context.Context, ln net.Listener, log *slog.Logger) error {
	return f.serve(ctx, newLimitListener(ln, maxConns, maxConnsPerIP), f.routes().forMetrics(), log)
}

// forMetrics returns the handler for ServeMetrics. It accepts any Host header, because a scraper
// may know the machine by any name.
func (t routeTable) forMetrics() http.Handler {
	return browserGuard(t.grant(accessMonitor, refuseAllButMetrics), func(*http.Request) bool { return false })
}

func refuseAllButMetrics(w http.ResponseWriter, r *http.Request) {
	writeFailure(w, &Failure{Status: http.StatusNotFound, Code: "metrics_only", Saw: fmt.Sprintf("%s %.100q", r.Method, r.URL.Path),
		Why: "this port serves only /metrics, /healthz and /readyz", Do: "use --http for the HTTP API and the dashboard"})
}

// Alive is the response of /healthz if the node is responsive.
type Alive struct {
	Alive bool `json:"alive"`
}

const (
	// probeTimeout is how long a probe may take before the node counts as hanging.
	probeTimeout = 3 * time.Second
	// probeReuse is how long the result of a probe is reused. /healthz needs no token, so it must
	// be cheap to call.
	probeReuse = 100 * time.Millisecond
)

var errHangs = errors.New("the host does not respond")

// A prober runs the probes for /healthz one at a time, so that goroutines do not pile up while the
// node hangs.
type prober struct {
	f *Front

	mu    sync.Mutex    // guards the fields below
	done  chan struct{} // closed when the latest probe returns; nil before the first probe
	began time.Time
}

// probe returns a channel that is closed when a probe has returned. It starts a new probe, unless
// one is still running or started less than probeReuse ago.
func (p *prober) probe() <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.done != nil {
		select {
		case <-p.done:
		default:
			return p.done
		}
		if time.Since(p.began) < probeReuse {
			return p.done
		}
	}
	done := make(chan struct{})
	p.done, p.began = done, time.Now()
	go func() {
		defer close(done)
		if p.f.Probe != nil {
			p.f.Probe()
		}
	}()
	return done
}

// alive serves /healthz, for supervisors that restart a hanging process. It checks only that the
// node responds, because a restart would not help a node that is loading or has no peers.
func (p *prober) alive(w http.ResponseWriter, r *http.Request) {
	select {
	case <-p.probe():
		writeJSON(w, http.StatusOK, Alive{true})
	case <-time.After(probeTimeout):
		writeError(w, fmt.Errorf("%w within %v", errHangs, probeTimeout))
	case <-r.Context().Done():
	}
}

// Ready is the response of /readyz. It says whether a node is ready for work, and if not, why.
type Ready struct {
	Ready bool `json:"ready"`
	// Serves is set if the node is not ready, but forwards its clients' commands to the primary.
	Serves  bool           `json:"serves,omitempty"`
	Reasons []cache.Reason `json:"reasons,omitempty"`
	Error   *Failure       `json:"error,omitempty"` // Reasons in the error format of the other routes
	Notes   []string       `json:"notes,omitempty"` // problems that do not make the node unready
	// Disk lists the persistence problems and warnings. They do not make a node unready.
	Disk []string `json:"disk,omitempty"`
}

func (f *Front) reasons(st *cache.Status) []cache.Reason {
	if f.Reasons != nil {
		return f.Reasons(st)
	}
	return health.Reasons(st)
}

// ready serves /readyz, for load balancers. With the parameter serving, a node that can forward its
// clients to the primary also gets status 200.
func (f *Front) ready(w http.ResponseWriter, r *http.Request) {
	st := f.Status()
	reasons := f.reasons(&st)
	var disk []string
	if p := st.Persistence; p != nil {
		disk = slices.Concat(p.Problems, p.Warnings)
	}
	if len(reasons) == 0 {
		writeJSON(w, http.StatusOK, Ready{Ready: true, Notes: st.Alone(), Disk: disk})
		return
	}
	serves := health.Serves(&st, reasons)
	if serves && r.URL.Query().Has("serving") {
		writeJSON(w, http.StatusOK, Ready{Serves: true, Reasons: reasons, Disk: disk})
		return
	}
	var why []string
	for _, x := range reasons {
		why = append(why, x.String())
	}
	failure := failureOf(fmt.Errorf("%w: %s", cache.ErrNotReady, strings.Join(why, "; ")))
	failure.setRetryAfter(w)
	writeJSON(w, failure.Status, Ready{Serves: serves, Reasons: reasons, Error: failure, Disk: disk})
}
