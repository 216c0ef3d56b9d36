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

// A lane writes to the master that has one slot, in which it keeps its beacon. Each lane has a goroutine, so a master
// that is down holds up only its own keys.
type lane struct {
	wake, uploadDue chan struct{}
	addr            string // "" while the slot has no master
	queue           []*change
	uploads         []*change // large values; see upload.go
	receipts        []receipt // oldest first
	replicas        replicaTracker

	// The times of these beacons are in the order logged <= replicated <= confirmed.Time.
	confirmed  watermark // the master has had it after the last batch
	replicated uint64    // the replicas have acknowledged it
	logged     uint64    // the log has it; memory still has what was written after it

	full     bool      // the master has refused the last beacon for lack of memory
	outdated bool      // the beacon is to be written although no key has changed
	checked  time.Time // when the last test of the beacon began
	failure  masters.Failure
	stalled  bool     // its attempts have failed for the time limit
	denied   []string // see masters.Client.Denied
	evicts   error    // see masters.Info.CheckPolicy

	lacksEval        atomic.Bool               // so masters.ReplaceField cannot be used
	checkedPromotion atomic.Pointer[promotion] // the last one for which checkPromotion has ended, or nil

	// Only the goroutine uses these.
	garbage          []masters.Command // deletions of replaced fields, for the next request
	hasEvicted       bool              // the master has lost keys, and has not been given them again
	startedPromotion promotion         // the last one for which checkPromotion has begun
}

// resumeLanes has the beacons of the log tested, wherever their slots are now.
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
	w.tasks.Go(func() { w.serve(ctx, l) })
}

func (w *writer) routeLocked(c *change) {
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

func (w *writer) parkLocked(c *change) {
	w.parked = append(w.parked, c)
	if len(w.parked) == 1 {
		sleep.Wake(w.rerouteDue)
	}
}

// reroute follows the layout, and gives the lanes the parked changes that are due. It returns the time until its next call.
func (w *writer) reroute(ctx context.Context) (pause time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if layout := w.Layout(); layout != w.layout {
		w.assignLocked(ctx, layout)
	}
	now := time.Now()
	w.parked = slices.DeleteFunc(w.parked, func(c *change) bool {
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

// assignLocked gives each master one lane. Keys may have moved, so all beacons are written again to cover them.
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

// firstWatermarkLocked returns the beacon of a master that has none. Its last one may have moved away with a slot. What was
// known of its process then goes to the new one, so that a failure in between is reported.
func (w *writer) firstWatermarkLocked(addr string) (first watermark) {
	for slot, l := range w.lanes {
		if b := l.confirmed; b.Addr != w.layout.Master(slot) && first.Addr != addr {
			first = b // with another address, it may be from before a failover
		}
	}
	first.Slot, first.Time = w.layout.LastSlot(addr), 0
	return first
}

// serve runs until ctx ends, or until another lane has the same master and the beacon of this one is tested.
func (w *writer) serve(ctx context.Context, l *lane) {
	const trialEvery = 10 // heartbeats
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	w.tasks.Go(func() { w.runUploader(ctx, l) })

	var examined, probed, finished time.Time
	var addr string
	var failure masters.Failure
	for beats, retired := 0, false; ctx.Err() == nil && !retired; {
		b, probeInterval := w.take(l)
		if b.addr != addr {
			addr, examined, beats = b.addr, time.Time{}, 0
			w.changeMaster(l)
		}

		// INFO normally travels with a batch. It is sent by itself only after a pause, since a write would have to wait for it.
		due := time.Since(examined) >= w.Heartbeat
		untilProbe := probeInterval - time.Since(finished)
		if b.addr == "" || (!b.writes && !due && untilProbe > 0) {
			w.rest(ctx, l, b.addr, untilProbe)
			continue
		}
		b.probes = len(b.items) == 0 || time.Since(probed) >= probeInterval
		b.writes = b.writes || b.full // only a write shows that the master has free memory again

		began := time.Now()
		err := w.send(ctx, l, &b)
		w.finish(l, &b, began, err)
		failure = failure.After(began, err)
		reached := err == nil || masters.IsFull(err)
		if reached && (due || (b.outdated && len(b.items) == 0)) {
			retired = w.examine(ctx, l, b.addr, began, beats%trialEvery == 0)
			examined, beats = began, beats+1
		}
		if reached && b.probes && !retired { // after examine, so that a logged beacon names the master that has it
			w.confirm(ctx, l, b.addr, &b.info)
			probed = began
		}
		finished = time.Now()
		if err != nil {
			sleep.For(ctx, masters.Pause(failure.Since))
		}
	}
}

// changeMaster forgets what a lane knew of the contents of its last master, since the new one may lack the last writes.
func (w *writer) changeMaster(l *lane) {
	l.garbage = nil
	w.mu.Lock()
	defer w.mu.Unlock()
	w.resendLocked(l)
}

// rest waits for work, or until a probe is due. The deletions of the last batch go with the next one, unless none follows soon.
func (w *writer) rest(ctx context.Context, l *lane, addr string, untilProbe time.Duration) {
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
			w.Send(ctx, addr, l.garbage...) // what this fails to delete, the next write or sweep does
			l.garbage = nil
		}
	}
}

// noteAttempt counts only the time in which the master has failed. The wait for the commit is a follower's fault, and a
// master that shows another beacon works.
func (l *lane) noteAttempt(sent time.Time, waited time.Duration, err error, limit time.Duration) {
	if err == errOtherWatermark {
		err = nil
	}
	if l.failure.Err != nil {
		l.failure.Since = l.failure.Since.Add(waited)
	}
	answered := func(err error) bool { return err != nil && !errors.Is(err, remote.ErrDown) }
	if answered(err) && !answered(l.failure.Err) { // a first refusal has not lasted, however late this process reads it
		l.failure, sent = masters.Failure{}, time.Now()
	}
	l.failure = l.failure.After(sent, err)
	l.stalled = l.failure.Exceeds(limit)
}
