// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"context"
	"errors"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/mutant"
)

// errLoading has the words of Redis, since many programs compare the whole text. The reason is in
// the log and in INFO.
const errLoading = "LOADING Redis is loading the dataset in memory"

const (
	// pipelineGap is the longest pause between two parts of one pipeline.
	pipelineGap = 100 * time.Millisecond
	// loadingLogInterval is the least time between two log lines about refused commands.
	loadingLogInterval = 10 * time.Second
	// loadingPoll is how soon client caches are cleared when a region is no longer loaded, and how
	// soon blocked reads are served when it is loaded again.
	loadingPoll = 250 * time.Millisecond
)

// loadState is what a client knows about the loading of regions.
type loadState struct {
	// checked is a database whose regions are all loaded. It is reset for each batch and whenever
	// the client blocks, so a pipeline pays for one check per batch.
	checked *database
	// refuseUntil is the time up to which commands are refused without a wait. They belong to a
	// pipeline that has waited already.
	refuseUntil time.Time
	// forScript is a region for which a script was cancelled before its first write.
	forScript *region
}

// whyUnloaded returns nil if the region may answer clients. It does not block.
func (r *region) whyUnloaded() error {
	if !r.Loaded(r.nodeNow()) {
		if err := r.AwaitLoaded(ended); err != nil {
			return err
		}
	}
	if !r.wasLoaded.Load() {
		r.wasLoaded.Store(true)
	}
	return nil
}

func (r *region) unloaded() bool { return r.whyUnloaded() != nil }

// nodeNow is the node's clock. Now of an exact region is that of its group.
func (r *region) nodeNow() int64 {
	if local, ok := r.Region.(localCopy); ok {
		return local.Region.Now()
	}
	return r.Now()
}

// whyLoading returns the reason of the first open region that is not loaded, or nil. A change of
// mode does not count: it can last, and clients that see loading:1 in INFO send no command at all.
func (f *Front) whyLoading() error {
	for _, r := range f.regions() {
		if err := r.whyUnloaded(); err != nil && !errors.Is(err, cache.ErrModeChange) {
			return err
		}
	}
	return nil
}

// admit waits until the regions of a command are loaded. After false the command has been answered.
func (c *client) admit(cmd *command, args [][]byte) bool {
	if c.load.checked == c.db && cmd.flags&(otherDatabases|executes) == 0 {
		return true
	}
	return c.admitChecking(cmd, args)
}

func (c *client) admitChecking(cmd *command, args [][]byte) bool {
	if !c.needsData(cmd) || mutant.Off(mutant.CommandWaitsForLoad) {
		return true
	}
	if !slices.ContainsFunc(c.db.regions, (*region).unloaded) {
		c.load.checked = c.db
		if cmd.flags&(otherDatabases|executes) == 0 {
			return true
		}
	}
	if c.awaitLoaded(c.regionsUsed(nil, cmd, args)) {
		return true
	}
	switch {
	case cmd.flags&executes != 0:
		c.tx = transaction{}
	case cmd.flags&txControl != 0: // WATCH; the transaction that follows must not run unguarded
		c.tx.watchFailed(c.at(args[1]).keep())
	}
	c.track.forget()
	return false
}

// needsData reports whether a command has to wait for regions.
func (c *client) needsData(cmd *command) bool {
	switch {
	case cmd.flags&executes != 0:
		return c.tx.open && !c.tx.failed
	case cmd.flags&probe != 0:
		return c.subs == 0 // subscribers are served while regions load
	case cmd.flags&txControl != 0 && c.tx.open:
		return false // WATCH within MULTI is an error
	}
	return cmd.touches()
}

// regionsUsed appends the regions that a command may read or write.
func (c *client) regionsUsed(used []*region, cmd *command, args [][]byte) []*region {
	if cmd.flags&executes != 0 {
		return c.regionsOfTransaction(used)
	}
	keyless, inExact := true, false
	for i := range cmd.keys(args) {
		r := c.at(args[i]).r
		used = addRegions(used, r)
		keyless, inExact = false, inExact || r.exact != nil
	}
	switch {
	case cmd.flags&otherDatabases != 0 && keyless:
		c.f.openUsed()
		return addRegions(used, c.f.regions()...)
	case cmd.flags&otherDatabases != 0:
		if db, key := c.destination(args); db != nil {
			return addRegions(used, c.f.where(db, text(key)))
		}
	case cmd.flags&(scripted|indirect) != 0 && !inExact:
		if keyless {
			used = addRegions(used, c.db.base)
		}
		for _, r := range c.db.regions {
			if r.exact == nil { // it cannot be reached without a key that names it
				used = addRegions(used, r)
			}
		}
	case keyless && cmd.flags&(write|probe) != 0:
		return addRegions(used, c.db.base)
	case keyless:
		return addRegions(used, c.db.regions...)
	}
	return used
}

func (c *client) regionsOfTransaction(used []*region) []*region {
	for p := range c.tx.watched {
		used = addRegions(used, p.r)
	}
	db, lost := c.db, c.lost
	for _, q := range c.tx.queued {
		if q.cmd.name == "SELECT" {
			c.selectDB(q.args[1])
		} else if q.cmd.touches() {
			used = c.regionsUsed(used, q.cmd, q.args)
		}
	}
	c.db, c.lost = db, lost
	return used
}

func addRegions(to []*region, regions ...*region) []*region {
	for _, r := range regions {
		if !slices.Contains(to, r) {
			to = append(to, r)
		}
	}
	return to
}

// awaitLoaded waits until some regions are loaded. If they are not in time, it answers LOADING and
// returns false.
func (c *client) awaitLoaded(regions []*region) bool {
	if !slices.ContainsFunc(regions, (*region).unloaded) {
		return true
	}
	c.sendForwarded() // their answers come first
	if c.ending {
		return false
	}
	pipelined := c.inRefusedPipeline()
	reply := errLoading
	if !pipelined {
		err := c.waitForRegions(regions)
		if err == nil {
			return true
		}
		c.f.logLoading(err)
		if errors.Is(err, cache.ErrModeChange) {
			reply = "LOADING " + err.Error()
		}
	}
	c.refused(pipelined)
	c.out.Error(reply)
	return false
}

func (c *client) inRefusedPipeline() bool { return time.Now().Before(c.load.refuseUntil) }

// refused spares the rest of a pipeline the wait, if the current request is part of one.
func (c *client) refused(pipelined bool) {
	if pipelined || len(c.pending) > 1 || c.in.Buffered() > 0 || c.early.Len() > 0 {
		c.load.refuseUntil = time.Now().Add(pipelineGap)
	}
}

// waitForRegions gives up when the client hangs up: a pop that ran afterwards would lose its item.
func (c *client) waitForRegions(regions []*region) error {
	c.mayWait()
	if c.silence == speaks {
		c.flush() // the answers to earlier requests
	}
	c.waits.Store(true)
	defer c.used()
	hungUp, stop := c.watchConnection()
	defer stop()
	ctx, cancel := c.untilStop(c.ctx)
	defer cancel(nil)
	go func() {
		select {
		case <-hungUp:
			cancel(errHungUp)
		case <-ctx.Done():
		}
	}()
	c.mu.Unlock() // messages and invalidations are pushed meanwhile
	defer c.mu.Lock()

	// All wait at once, so that the time limit applies once.
	results := make(chan error, len(regions))
	for _, r := range regions {
		go func() { results <- r.AwaitLoaded(ctx) }()
	}
	for range regions {
		if err := <-results; err != nil {
			return err
		}
	}
	for _, r := range regions {
		r.wasLoaded.Store(true)
	}
	return context.Cause(ctx)
}

func (f *Front) logLoading(why error) {
	now, last := time.Now().UnixNano(), f.loadingLogged.Load()
	if now-last < int64(loadingLogInterval) {
		return
	}
	if f.loadingLogged.CompareAndSwap(last, now) {
		f.c.Logger.Warn("RESP commands are refused with LOADING", "because", why)
	}
}

// followLoading serves clients that send no command, until ctx ends. A region that is not loaded
// misses changes, so what clients have cached of it gets no invalidations and has to go.
func (f *Front) followLoading(ctx context.Context) error {
	tick := time.NewTicker(loadingPoll)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		for _, r := range f.regions() {
			if r.wasLoaded.Load() && r.unloaded() && !mutant.Off(mutant.UnloadedRegionClearsClientCaches) {
				r.wasLoaded.Store(false)
				f.tracking.flushRegion(r)
			}
		}
		f.waiters.retryPostponed()
	}
}
