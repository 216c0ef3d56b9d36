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

	"lateral/cache"
	"lateral/internal/ops/health"
)

// ServeMetrics is Serve for a TCP listener that offers metrics and probes to everyone, and nothing else.
func (f *Front) ServeMetrics(ctx context.Context, ln net.Listener, log *slog.Logger) error {
	return f.serve(ctx, newLimitListener(ln, maxConns, maxConnsPerIP), f.routes().forMetrics(), log)
}

// forMetrics answers under any host name, since a scraper may know the machine by one.
func (t routeTable) forMetrics() http.Handler {
	return browserGuard(t.grant(accessMonitor, refuseAllButMetrics), func(*http.Request) bool { return false })
}

func refuseAllButMetrics(w http.ResponseWriter, r *http.Request) {
	writeFailure(w, &Failure{Status: http.StatusNotFound, Code: "metrics_only", Saw: fmt.Sprintf("%s %.100q", r.Method, r.URL.Path),
		Why: "this port serves only /metrics, /healthz and /readyz", Do: "use --http for the HTTP API and the dashboard"})
}

// Alive is the answer of a process that serves requests.
type Alive struct {
	Alive bool `json:"alive"`
}

const (
	// probeTimeout is how long the node may take before it counts as hanging.
	probeTimeout = 3 * time.Second
	// probeReuse is how long a probe counts: /healthz needs no token, and must not cost much.
	probeReuse = 100 * time.Millisecond
)

var errHangs = errors.New("the host does not respond")

// A prober runs one probe at a time, so that a hanging node collects no goroutines.
type prober struct {
	f *Front

	mu    sync.Mutex    // guards the fields below
	done  chan struct{} // closed when the last probe has returned; nil: there was none
	began time.Time
}

// probe begins a probe, unless one is running or has just run.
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

// alive is for supervisors that restart a hanging process. It ignores what the node says: a restart
// does not help one that is loading, or has no peers.
func (p *prober) alive(w http.ResponseWriter, r *http.Request) {
	select {
	case <-p.probe():
		writeJSON(w, http.StatusOK, Alive{true})
	case <-time.After(probeTimeout):
		writeError(w, fmt.Errorf("%w within %v", errHangs, probeTimeout))
	case <-r.Context().Done():
	}
}

// Ready reports whether a node is ready for work, and if not why.
type Ready struct {
	Ready   bool           `json:"ready"`
	Serves  bool           `json:"serves,omitempty"` // it is not ready, but the primary answers its clients
	Reasons []cache.Reason `json:"reasons,omitempty"`
	Error   *Failure       `json:"error,omitempty"` // the same as readable text, and for clients of the other paths
	Notes   []string       `json:"notes,omitempty"` // problems of a node that is ready all the same
	// Disk has the problems and warnings of the regions with Persist. They leave a node ready.
	Disk []string `json:"disk,omitempty"`
}

func (f *Front) reasons(st *cache.Status) []cache.Reason {
	if f.Reasons != nil {
		return f.Reasons(st)
	}
	return health.Reasons(st)
}

// ready is for load balancers.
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
