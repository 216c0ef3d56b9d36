// SPDX-License-Identifier: Apache-2.0

package service

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"time"

	"lateral/internal/app/node"
	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/base/sleep"
	"lateral/internal/base/textfmt"
	"lateral/internal/ops/health"
)

// unreadyReasons lists why this service should not get requests yet. With --ready-nodes, the mesh
// must have been complete once. If it had to stay complete, the loss of one node would make all
// others unready.
func (v *service) unreadyReasons(st *cache.Status) []cache.Reason {
	st.Stopping = st.Stopping || v.stopping.Load()
	why := health.Reasons(st)
	switch {
	case v.loadsRedisData.Load():
		why = append(why, cache.Reason{Name: cache.ReasonRegion, Why: "loading " + v.options.redisData})
	// The probes are served before the Redis ports are open, and the service exits if one of them is taken.
	case len(v.clients.addresses) > 0 && v.resp.Load() == nil:
		why = append(why, cache.Reason{Name: cache.ReasonRegion, Why: "the ports for Redis clients are not open yet"})
	}
	if v.options.ReadyNodes <= 0 || v.wasComplete.Load() {
		return why
	}
	// Consider only missing links, and not faults such as differing settings. Otherwise a host that
	// restarts with a changed setting would never become ready, and settings could not be changed
	// one host at a time.
	links := health.Of(*st).Links()
	err := node.IncompleteError(links, v.options.ReadyNodes)
	if err == nil {
		v.wasComplete.Store(true)
		return why
	}
	return append(why, cache.Reason{Name: cache.ReasonMesh, Why: health.NounsOf(*st).Either("the mesh has not been complete yet: ", "not all hosts have been linked yet: ") + strings.ReplaceAll(err.Error(), "\n", "; ")})
}

// probe returns the node's status. It takes the locks that commands need, so it blocks if the
// service hangs.
func (v *service) probe() cache.Status {
	if f := v.resp.Load(); f != nil {
		f.Probe()
	}
	return v.node.Status()
}

const (
	// stateInterval is how often the state is polled. One poll takes half a millisecond of CPU with
	// the regions of Open-Xchange.
	stateInterval = 500 * time.Millisecond
	// The cost of a poll grows with the number of regions, and with the number of peers, whose settings
	// it compares. A ready service therefore waits one more stateInterval for each regionsPerInterval
	// regions and for each linksPerInterval links. It waits at least twice stateInterval, and at most
	// maxStateInterval.
	regionsPerInterval = 100
	linksPerInterval   = 6
	maxStateInterval   = 5 * time.Second
	// meshGrace is how long a mesh may be incomplete before that is logged. It is
	// incomplete for a moment whenever a member joins.
	meshGrace = time.Second
	// maxMissingNamed bounds the number of missing links listed in one log line.
	maxMissingNamed = 3
)

// A stateLog logs changes in the overall state of a service, one line for each. Changes of
// individual links and members are logged where they happen.
//
// "Mesh complete" and "ready" are derived from a Status. The service polls for them, so that
// embedded and simulated nodes do not pay the cost.
type stateLog struct {
	log *slog.Logger

	mesh             meshSize  // the size that was last logged
	incompleteSince  time.Time // zero if the mesh is complete
	incompleteLogged bool      // the current incomplete period has been logged
	regions          map[string]bool
	ready            bool
	faults           faultLog
	memory           memoryLog
}

// A meshSize is the size of a complete mesh.
type meshSize struct{ nodes, links int }

func newStateLog(log *slog.Logger) *stateLog {
	return &stateLog{log: log, mesh: meshSize{nodes: 1}, regions: map[string]bool{}}
}

// logState logs changes of the state until ctx ends.
func (v *service) logState(ctx context.Context) {
	c := newStateLog(v.log)
	for ctx.Err() == nil {
		st := v.node.Status()
		if st.Stopping || v.stopping.Load() {
			return
		}
		c.update(time.Now(), &st, health.Mesh(st), v.unreadyReasons(&st))
		sleep.For(ctx, sleep.Aligned(c.pollInterval(&st)))
	}
}

// pollInterval returns the time until the next poll.
func (c *stateLog) pollInterval(st *cache.Status) time.Duration {
	if !c.ready {
		return stateInterval
	}
	links := 0
	for i := range st.Endpoints {
		links += len(st.Endpoints[i].Links)
	}
	return min(stateInterval*time.Duration(max(2, 1+len(st.Regions)/regionsPerInterval+links/linksPerInterval)), maxStateInterval)
}

// update logs what has changed since the last call.
func (c *stateLog) update(now time.Time, st *cache.Status, m cache.MeshStatus, why []cache.Reason) {
	c.updateMesh(now, m)
	c.faults.update(c.log, now, m.Faults)
	c.memory.update(c.log, now, &st.Memory)
	for i := range st.Regions {
		r := &st.Regions[i]
		if !coherence.Mode(r.Mode).Replicated() || !r.Ready || c.regions[r.Region] {
			continue
		}
		c.regions[r.Region] = true
		if r.Incomplete == "" { // the node has already logged an error for an incomplete region
			c.log.Info(textfmt.NounsFor(r.Region).Region()+" filled", "region", r.Region, "elements", r.Elements)
		}
	}
	if ready := len(why) == 0; ready != c.ready {
		c.ready = ready
		if ready {
			c.log.Info("ready")
		} else {
			c.log.Warn("not ready", "because", reasonsText(why))
		}
	}
}

func (c *stateLog) updateMesh(now time.Time, m cache.MeshStatus) {
	is := meshSize{max(m.Nodes, 1), m.Present}
	switch {
	case m.Complete && (is != c.mesh || c.incompleteLogged):
		c.log.Info("mesh complete", "nodes", is.nodes, "links", is.links)
		c.mesh, c.incompleteLogged, c.incompleteSince = is, false, time.Time{}
	case len(m.Missing) == 0, slices.ContainsFunc(m.Faults, isMissingHost): // faults are logged separately
		c.incompleteSince = time.Time{}
	case c.incompleteSince.IsZero():
		c.incompleteSince = now
	case !c.incompleteLogged && now.Sub(c.incompleteSince) >= meshGrace:
		c.incompleteLogged = true
		c.log.Warn("mesh incomplete", "nodes", is.nodes, "links", is.links, "expected", m.Expected, "missing", missingText(m.Missing))
	}
}

func isMissingHost(f cache.Fault) bool { return f.Kind == health.HostMissing }

func missingText(list []cache.MissingLink) string {
	var parts []string
	for _, l := range list[:min(len(list), maxMissingNamed)] {
		parts = append(parts, health.MissingText(l))
	}
	if len(list) > maxMissingNamed {
		parts = append(parts, "…")
	}
	return strings.Join(parts, "; ")
}

func reasonsText(why []cache.Reason) string {
	var parts []string
	for _, r := range why {
		if !slices.Contains(parts, r.Why) { // each region repeats the reason of its endpoint
			parts = append(parts, r.Why)
		}
	}
	return strings.Join(parts, "; ")
}
