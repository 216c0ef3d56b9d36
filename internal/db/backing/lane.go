// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"lateral/internal/base/sleep"
	"lateral/internal/db/backing/masters"
	"lateral/internal/storage/remote"
)

// A lane queues and sends the writes for one Valkey master. It is identified by the slot that holds
// its watermark, and follows that slot to a new master. Each lane has its own goroutine, so a
// master that is down delays only its own keys.
type lane struct {
	wake, uploadDue chan struct{}
	addr            string // "" while the slot has no master
	queue           []*keyChange
	uploads         []*keyChange // large values; see upload.go
	receipts        []receipt    // oldest first
	replicas        replicaTracker

	// Three stages of the watermark, with logged <= replicated <= confirmed.Time.
	confirmed  watermark // what the master had after the last batch
	replicated uint64    // the time that Valkey's replicas have acknowledged
	logged     uint64    // the time in the log; memory still holds all later writes

	full     bool      // the master refused the last watermark because it is out of memory
	outdated bool      // write the watermark even if no key has changed
	checked  time.Time // when the last completed check of the watermark began
	failure  masters.Failure
	stalled  bool     // attempts have been failing for longer than the timeout
	denied   []string // see masters.Client.Denied
	evicts   error    // see masters.Info.CheckPolicy

	lacksEval        atomic.Bool               // the server refuses EVAL, so masters.ReplaceField cannot be used
	checkedPromotion atomic.Pointer[promotion] // the last promotion that checkPromotion has finished, or nil

	// Only the lane's goroutine uses these fields.
	garbage          []masters.Command // deletions of replaced fields, for the next request
	hasEvicted       bool              // the master has evicted keys, and the repair has not started yet
	startedPromotion promotion         // the last promotion passed to checkPromotion
}

// resumeLanes starts a lane for each watermark in the log. Each lane checks its watermark on the
// master that currently owns the slot.
func (w *writer) resumeLanes(ctx context.Context) {
	w.mu.Lock()
	defer w.mu.Unlock()
	logged := w.tier.watermarks.Load()
	w.losses = logged.Losses
	for _, b := range logged.All {
		if logged.Owner == w.owner {
			w.startLaneLocked(ctx, b)
		}
	}
}

func (w *writer) startLaneLocked(ctx context.Context, b watermark) {
	l := &lane{wake: make(chan struct{}, 1), uploadDue: make(chan struct{}, 1), confirmed: b, replicated: b.Time, logged: b.Time}
	l.replicas.replicaSet, l.confirmed.Replicas = b.Replicas, replicaSet{}
	w.lanes[b.Slot] = l
	w.tasks.Go(func() { w.runLane(ctx, l) })
}

func (w *writer) routeLocked(c *keyChange) {
	l := w.byMaster[w.layout.MasterOf(c.name)]
	switch {
	case c.dropped:
	case l == nil:
		w.parkLocked(c)
	case c.uploaded == nil && isLarge(&c.element):
		l.uploads = append(l.uploads, c)
		sleep.Wake(l.uploadDue)
	default:
		l.queue = append(l.queue, c)
		sleep.Wake(l.wake)
	}
}

func (w *writer) parkLocked(c *keyChange) {
	w.parked = append(w.parked, c)
	if len(w.parked) == 1 {
		sleep.Wake(w.rerouteDue)
	}
}

// reroute adapts the lanes to the current slot layout, and requeues the parked changes whose retry
// is due. It returns how long to wait before the next call.
func (w *writer) reroute(ctx context.Context) (pause time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if layout := w.Layout(); layout != w.layout {
		w.assignLocked(ctx, layout)
	}
	now := time.Now()
	w.parked = slices.DeleteFunc(w.parked, func(c *keyChange) bool {
		due := c.dropped || (!c.retryAt.After(now) && w.layout.MasterOf(c.name) != "")
		if due {
			w.routeLocked(c)
		}
		return due
	})
	if len(w.parked) > 0 || w.layout.Mode == "" {
		return 5 * poll
	}
	return w.Heartbeat / 4
}

// assignLocked gives each master of a new layout one lane. Keys may have moved between masters, so
// all watermarks are written again to cover them.
func (w *writer) assignLocked(ctx context.Context, layout *masters.Layout) {
	w.layout, w.byMaster = layout, map[string]*lane{}
	for _, addr := range layout.Masters {
		served := slices.ContainsFunc(slices.Collect(maps.Keys(w.lanes)), func(slot int) bool { return layout.Master(slot) == addr })
		if !served {
			w.startLaneLocked(ctx, w.firstWatermarkLocked(addr))
		}
	}
	for _, slot := range slices.Sorted(maps.Keys(w.lanes)) {
		l := w.lanes[slot]
		w.parked = slices.Concat(w.parked, l.queue, l.uploads)
		if l.addr != layout.Master(slot) {
			l.failure, l.stalled, l.full = masters.Failure{}, false, false
		}
		l.addr, l.queue, l.uploads, l.outdated = layout.Master(slot), nil, nil, true
		w.byMaster[l.addr] = l
		sleep.Wake(l.wake)
	}
	delete(w.byMaster, "")
}

// firstWatermarkLocked returns the initial watermark for a master that has no lane. The master's
// previous watermark may have moved away with its slot. The new watermark then inherits what was
// known about the master's process, so that a crash in between is still reported.
func (w *writer) firstWatermarkLocked(addr string) (first watermark) {
	for slot, l := range w.lanes {
		if b := l.confirmed; b.Addr != w.layout.Master(slot) && first.Addr != addr {
			// Prefer a watermark with this address. Otherwise take another, whose address may
			// predate a failover.
			first = b
		}
	}
	first.Slot, first.Time = w.layout.LastSlot(addr), 0
	return first
}

// runLane sends a lane's batches and monitors its master. It returns when ctx ends, or when another
// lane serves the same master and this lane's watermark has been checked.
func (w *writer) runLane(ctx context.Context, l *lane) {
	const trialEvery = 10 // test the ACL permissions once in this many heartbeats
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	w.tasks.Go(func() { w.runUploader(ctx, l) })

	var examined, probed, finished time.Time
	var addr string
	var failure masters.Failure
	for beats, retired := 0, false; ctx.Err() == nil && !retired; {
		b, probeInterval := w.takeBatch(l)
		if b.addr != addr {
			addr, examined, beats = b.addr, time.Time{}, 0
			w.changeMaster(l)
		}

		// INFO normally travels with a batch. It is sent alone only after an idle period, since a
		// new write would have to wait for it.
		due := time.Since(examined) >= w.Heartbeat
		untilProbe := probeInterval - time.Since(finished)
		if b.addr == "" || (!b.writes && !due && untilProbe > 0) {
			w.idleLane(ctx, l, b.addr, untilProbe)
			continue
		}
		b.probes = len(b.items) == 0 || time.Since(probed) >= probeInterval
		b.writes = b.writes || b.full // only a write shows that the master has free memory again

		began := time.Now()
		err := w.sendBatch(ctx, l, &b)
		w.finishBatch(l, &b, began, err)
		failure = failure.After(began, err)
		reached := err == nil || masters.IsFull(err)
		if reached && (due || (b.outdated && len(b.items) == 0)) {
			retired = w.examineMaster(ctx, l, b.addr, began, beats%trialEvery == 0)
			examined, beats = began, beats+1
		}
		// Do this after examineMaster, so that a logged watermark carries the address of the master
		// that has it.
		if reached && b.probes && !retired {
			w.confirmReplication(ctx, l, b.addr, &b.info)
			probed = began
		}
		finished = time.Now()
		if err != nil {
			sleep.For(ctx, masters.RetryDelay(failure.Since))
		}
	}
}

// changeMaster resends a lane's unreplicated writes, which the new master may not have, and
// discards the deletions that were meant for the old master.
func (w *writer) changeMaster(l *lane) {
	l.garbage = nil
	w.mu.Lock()
	defer w.mu.Unlock()
	w.resendLocked(l)
}

// idleLane waits for work, or until the next INFO is due. Pending deletions of superseded versions
// normally go with the next batch, but are sent alone if no batch follows soon.
func (w *writer) idleLane(ctx context.Context, l *lane, addr string, untilProbe time.Duration) {
	const garbageDelay = 5 * poll
	switch {
	case addr == "":
		sleep.Until(ctx, l.wake, w.Heartbeat/4)
	case len(l.garbage) == 0 || untilProbe <= 2*garbageDelay:
		sleep.Until(ctx, l.wake, min(untilProbe, w.Heartbeat/4))
	default:
		select {
		case <-l.wake:
		case <-time.After(garbageDelay):
			w.Send(ctx, addr, l.garbage...) // on failure, the next write or sweep deletes these fields
			l.garbage = nil
		}
	}
}

// noteAttempt updates the lane's failure state after a batch. waited is the time spent waiting for
// the log to commit, which is not the master's fault and does not count as failure time. An
// unexpected watermark is no failure either, since the master has answered.
func (l *lane) noteAttempt(sent time.Time, waited time.Duration, err error, limit time.Duration) {
	if err == errOtherWatermark {
		err = nil
	}
	if l.failure.Err != nil {
		l.failure.Since = l.failure.Since.Add(waited)
	}
	answered := func(err error) bool { return err != nil && !errors.Is(err, remote.ErrDown) }
	// Start the failure clock at the first error reply, and not when the batch was sent. Otherwise
	// a pause of this process would look like a long failure of the master.
	if answered(err) && !answered(l.failure.Err) {
		l.failure, sent = masters.Failure{}, time.Now()
	}
	l.failure = l.failure.After(sent, err)
	l.stalled = l.failure.Exceeds(limit)
}
