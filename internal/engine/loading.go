// SPDX-License-Identifier: Apache-2.0

package engine

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/db/replication"
	"lateral/internal/regions/supervisor"
	"lateral/internal/transfer/bulkload"
)

// A region is loaded while it may answer clients. It can become loaded or unloaded at any time.

// LoadTimeout bounds how long a command waits for its region to be loaded.
const LoadTimeout = 4 * time.Second

// failoverTimeout replaces LoadTimeout on a host that has lost its lease or is reading its data
// files. It is longer than a failover with the largest down-after, so that clients see
// a failover as a delay rather than an error.
const failoverTimeout = 35 * time.Second

// loadPoll is how often a waiting command rechecks the region, since not every change is signaled.
const loadPoll = 10 * time.Millisecond

// Loaded reports whether the region may answer clients at now, a recent result of the node's clock. It
// is cheap enough to call for every command. If it returns false, call AwaitLoaded for the final answer.
func (r *Region) Loaded(now int64) bool { return now < r.loadedUntil() }

// LoadedNow reports whether the region may answer clients. It reads the clock only if necessary.
func (r *Region) LoadedNow() bool {
	if !r.passedGate.Load() {
		r.Gate.TryToStart()
	}
	until := r.loadedUntil()
	return until == supervisor.Always || r.Process.Now() < until
}

// loadedUntil returns the time, in ms, until which the region may answer clients. It is 0 if the
// region may not answer, and supervisor.Always if there is no deadline.
func (r *Region) loadedUntil() int64 {
	if r.heldByImport.Load() || r.Keys.Table.Marked() || (r.Replicator != nil && !r.Replicator.Reads.HasLease()) {
		return 0
	}
	if r.ModeRefusal() != "" {
		return 0
	}
	if r.passedGate.Load() {
		return supervisor.Always
	}
	until := r.Gate.ServingUntil()
	// From its first lease on, only the primary's log decides when a database may serve.
	if r.Cache == nil && until == supervisor.Always {
		r.passedGate.Store(true)
	}
	return until
}

// ModeRefusal returns why a database refuses commands although it may have a primary, or "". It refuses
// while another node may be granting the same locks on its own.
func (r *Region) ModeRefusal() string {
	if r.Replicator == nil {
		return ""
	}
	if why := r.whyUpgrading(); why != "" {
		return why
	}
	if peer := r.Local.OtherMode.Load(); peer != nil {
		return "it has Mode=" + r.WrittenMode().String() + " here, but another mode on " + *peer + "; give all nodes the same mode"
	}
	if r.Exact {
		return r.Local.Net.Mesh.TooOldPeer()
	}
	return ""
}

// AwaitLoaded waits until the region may answer clients or, if ctx allows relaying, until commands can
// be relayed to the primary. It fails when ctx ends, or after LoadTimeout (longer during a failover). The
// error is normally cache.ErrLoading with the reason.
func (r *Region) AwaitLoaded(ctx context.Context) error {
	if r.LoadedNow() {
		return nil
	}
	o, maxWait := r.Replicator, LoadTimeout
	// On a witness or a light host, a database never becomes loaded, so do not wait for that.
	switch {
	case o == nil:
	case r.Local.Net.Config.Witness:
		return cache.ErrWitness
	case o.IsLight() && !replication.MayRelay(ctx):
		return cache.ErrLight
	case o.Reads.Interrupted() || o.Loading():
		maxWait = failoverTimeout
	}
	began, timeout := time.Now(), time.NewTimer(maxWait)
	defer timeout.Stop()
	tick := time.NewTicker(loadPoll)
	defer tick.Stop()
	for {
		// Get the channel before the check, so that no signal is missed.
		signal := r.Gate.ServingStarted()
		if signal == nil && o != nil {
			signal = o.Changed()
		}
		if r.loadedFor(ctx) || (o != nil && replication.MayRelay(ctx) && o.Reads.Relays() && r.ModeRefusal() == "") {
			return nil
		}
		// The longer wait for a failover does not apply once only an import is left to wait for.
		if maxWait > LoadTimeout && r.heldByImport.Load() && o.Reads.HasLease() && time.Since(began) >= LoadTimeout {
			return r.loadingError()
		}
		select {
		case <-signal:
		case <-tick.C:
		case <-r.Process.Done:
			return cache.ErrClosed
		case <-timeout.C:
			return r.loadingError()
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", r.loadingError(), ctx.Err())
		}
	}
}

// loadedFor reports whether the region may serve a caller with the given context. A region that is
// closed to clients only because of an import still serves the import itself.
func (r *Region) loadedFor(ctx context.Context) bool {
	return r.LoadedNow() || (bulkload.IsExempt(ctx) && r.WhyImporting() != "" && r.WhyLoading() == "")
}

func (r *Region) loadingError() error {
	if why := r.ModeRefusal(); why != "" {
		return fmt.Errorf("%w: %s: %s", cache.ErrModeChange, r.Name(), why)
	}
	return fmt.Errorf("%w: %s: %s", cache.ErrLoading, textfmt.Database(r.Name()), cmp.Or(r.WhyLoading(), r.WhyImporting(), "it is syncing"))
}

// WhyLoading returns the reason why LoadedNow is false, or "" if there is no specific reason.
func (r *Region) WhyLoading() string {
	if why := r.Unready(); why != "" {
		return why
	}
	return cmp.Or(r.ModeRefusal(), r.Gate.WhyStarting())
}

// Unready returns the reason why the region keeps the node from being ready, or "".
func (r *Region) Unready() string {
	why := cmp.Or(r.whyUpgrading(), r.Gate.Unready(&r.Replica))
	if why == "" && r.Replicator != nil {
		why = r.Hosts.WhyDatabasesUnready()
	}
	if why == "" && r.Cache != nil {
		why = r.Cache.StalledDisk()
	}
	return why
}

// Unwritable returns the reason why every write currently fails, or "". It does not cover ModeRefusal.
// For a database it also omits problems that keep the whole host from serving, such as not being
// admitted to the cluster. The health checks report those once, rather than for each region.
func (r *Region) Unwritable() string {
	if r.Cache != nil {
		return r.Cache.Unwritable()
	}
	if r.Replicator == nil {
		return ""
	}
	st := r.Replicator.Status()
	if st.Obstacle != "" || r.Hosts.IsUnadmitted() {
		return ""
	}
	return st.Problem
}

// SetHeld closes the region to clients for an import, or opens it again.
func (r *Region) SetHeld(held bool) { r.heldByImport.Store(held) }

// WhyImporting returns the reason why an import keeps clients out of the region, or "": an import
// is running, or an interrupted import has left its marker key.
func (r *Region) WhyImporting() string {
	switch {
	case r.heldByImport.Load():
		return bulkload.WhyHeld
	case r.Keys.Table.Marked():
		return bulkload.WhyMarked
	}
	return ""
}
