// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/storage/remote/masters"
)

// A lane is the send queue for one Valkey master. Each lane has its own goroutine, so a master that
// is down delays only its own keys.
//
// After each batch the lane updates a timestamp on the master, its watermark. The lane is
// identified by the hash slot of the watermark's key, and follows that slot to a new master.
type lane struct {
	wake, uploadDue chan struct{}
	addr            string // the master's address; "" while the watermark's slot has no master
	queue           []*keyChange
	uploads         []*keyChange // large values; see runUploader
	// the writes that the master has stored but its replicas have not acknowledged, oldest first
	receipts []receipt
	replicas replicaTracker

	// The watermark is a timestamp that is written to the master after each batch. The next three
	// fields show how far it has come, with logged <= replicated <= confirmed.Time.
	confirmed  watermark // the watermark read back from the master after the last batch
	replicated uint64    // the latest watermark that Valkey's replicas have acknowledged
	// the latest watermark in Lateral's log; memory still holds all later writes
	logged uint64

	// the master refused the lane's last write of its watermark for lack of memory
	full   bool
	fullAt time.Time // when the last batch that found the master full was sent
	// send a batch even if no key has changed, to advance the master's watermark
	outdated bool
	checked  time.Time // when the last completed check of the master for lost keys began
	failure  masters.Failure
	stalled  bool // attempts have been failing for longer than the timeout
	// the ACL rules that the tier's user is missing on this master, such as "+wait"
	denied []string
	// non-nil if the master is configured to evict keys; see masters.Info.CheckPolicy
	evicts error

	lacksEval atomic.Bool // the server refuses EVAL, so masters.ReplaceField cannot be used
	// the last Valkey failover that checkPromotion has checked for lost keys, or nil
	checkedPromotion atomic.Pointer[promotion]

	// Only the lane's goroutine uses these fields.
	garbage          []masters.Command // commands that delete outdated versions, to be sent with the next request
	hasEvicted       bool              // the master has evicted keys, and the repair has not started yet
	startedPromotion promotion         // the last Valkey failover passed to checkPromotion
}

// resumeLanes restarts the send queues (lanes) recorded in the last checkpoint, provided that it
// belongs to the same tier. Each lane then checks that its master still has the logged watermark,
// which detects keys that Valkey has lost since.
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

// reroute gives each master of the current slot layout a send queue, and requeues the changes that
// were waiting for a master or for a retry. It returns how long to wait before the next call.
func (w *writer) reroute(ctx context.Context) (pause time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if layout := w.Layout(); layout != w.layout {
		w.assignLocked(ctx, layout)
	}
	if !slices.Equal(w.Claims(), w.tier.watermarks.Load().Epochs.Masters) {
		w.logWatermarks()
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

// assignLocked gives each master of a new slot layout one send queue (lane), and sets the queued
// changes aside to be routed again. Each lane then writes a new watermark, because its old
// watermark does not vouch for keys that have moved to its master since.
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

// firstWatermarkLocked returns the initial watermark for a master that has no send queue (lane).
//
// The master may have lost its lane because the slot of the lane's watermark moved to another
// master. The new watermark then copies the run_id and other details from the old one, so that a
// crash of the master in the meantime is still detected.
func (w *writer) firstWatermarkLocked(addr string) (first watermark) {
	for slot, l := range w.lanes {
		if b := l.confirmed; b.Addr != w.layout.Master(slot) && first.Addr != addr {
			// This watermark's slot has changed masters. Prefer a watermark that was recorded at
			// addr, but accept another, since a failover may have changed the master's address.
			first = b
		}
	}
	first.Slot, first.Time = w.layout.LastSlot(addr), 0
	return first
}

// runLane sends the queued writes to one Valkey master, and monitors that master. It returns when
// ctx ends, or when the lane has become redundant. That happens if slots have moved so that two
// lanes serve one master; the extra lane first checks for lost keys once more.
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

		// If there is nothing to write, wait until a check of the master is due. INFO is normally
		// appended to a batch of writes. It is sent alone only after an idle period, because it
		// would delay the next write.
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
		// Do not count the wait for the log to commit, or a slow host would lengthen the pause below.
		failure = failure.After(cmp.Or(b.sent, began), err)
		reached := err == nil || masters.IsFull(err)
		// Once per heartbeat, or on request, also check the master for evictions and moving slots.
		if reached && (due || (b.outdated && len(b.items) == 0)) {
			retired = w.examineMaster(ctx, l, b.addr, began, beats%trialEvery == 0)
			examined, beats = began, beats+1
		}
		// Check the progress of Valkey's replicas, which may cause the watermark to be logged. Do
		// this after examineMaster, which stores the current master's address in the watermark.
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

// changeMaster is called when a lane gets a new master. It resends the writes that Valkey's
// replicas had not acknowledged, since the new master may not have them. It also discards the
// deletions that were meant for the old master.
func (w *writer) changeMaster(l *lane) {
	l.garbage = nil
	w.mu.Lock()
	defer w.mu.Unlock()
	w.resendLocked(l)
}

// checkMaster fails if a lane's server has been replaced, which the lane learns only from the next
// reroute. Call it just before sending: a former master may hang, and the lane would wait for it.
func (w *writer) checkMaster(addr string) error {
	if slices.Contains(w.Layout().Masters, addr) {
		return nil
	}
	sleep.Wake(w.rerouteDue)
	return fmt.Errorf("%w: %s is no longer a master", masters.ErrDown, addr)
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
			if w.checkMaster(addr) == nil {
				w.Send(ctx, addr, l.garbage...) // on failure, the next write or sweep deletes these fields
			}
			l.garbage = nil
		}
	}
}

// noteAttempt updates the lane's failure state after a batch. The argument "waited" is the time
// spent waiting for Lateral's log to commit, which does not count toward the duration of the
// master's failure. errOtherWatermark counts as a success, since the master has answered.
func (l *lane) noteAttempt(sent time.Time, waited time.Duration, err error, limit time.Duration) {
	if err == errOtherWatermark {
		err = nil
	}
	if l.failure.Err != nil {
		l.failure.Since = l.failure.Since.Add(waited)
	}
	answered := func(err error) bool { return err != nil && !errors.Is(err, masters.ErrDown) }
	// Start the failure clock at the first error reply, and not when the batch was sent. Otherwise
	// a pause of this process would look like a long failure of the master.
	if answered(err) && !answered(l.failure.Err) {
		l.failure, sent = masters.Failure{}, time.Now()
	}
	l.failure = l.failure.After(sent, err)
	l.stalled = l.failure.Exceeds(limit)
}

// A large value is stored in two steps, so that it never delays the small writes to the same
// master. First the uploader sends the value on a separate connection. Then the key joins an
// ordinary batch, which only checks that the master has the uploaded version. From then on,
// replication and loss are tracked for the value as for any other write of that batch.

func isLarge(e *cache.Element) bool { return e.Value.Size() > masters.LargeBytes }

var errUploadLost = errors.New("the master changed while a large value was being sent")

// runUploader sends a lane's large values, until ctx ends.
func (w *writer) runUploader(ctx context.Context, l *lane) {
	for ctx.Err() == nil {
		transfer, abort := context.WithCancel(ctx)
		b := w.takeUploads(l, abort)
		if len(b.items) == 0 {
			sleep.Until(ctx, l.uploadDue, time.Hour)
		} else {
			w.finishUploads(&b, w.upload(transfer, l, &b))
		}
		abort()
	}
}

func (w *writer) takeUploads(l *lane, abort context.CancelFunc) writeBatch {
	w.mu.Lock()
	defer w.mu.Unlock()
	b, n := writeBatch{addr: l.addr}, 0
	for bytes := 0; n < len(l.uploads) && bytes < maxBatchBytes; n++ {
		if c := l.uploads[n]; !c.dropped {
			bytes += c.element.Value.Size()
			c.abortUpload = abort
			b.items = append(b.items, l.itemLocked(c))
		}
	}
	l.uploads = slices.Delete(l.uploads, 0, n)
	return b
}

// upload sends a batch of large values, and sets the error of each item. A returned error fails all
// items.
func (w *writer) upload(ctx context.Context, l *lane, b *writeBatch) error {
	var commands []masters.Command
	for i := range b.items {
		store, err := w.storeCommand(ctx, &b.items[i])
		if err != nil {
			return err
		}
		commands = append(commands, persistCommand(b.items[i].change.name), store)
	}
	if err := w.awaitCommit(ctx); err != nil {
		return err
	}
	if err := w.checkMaster(b.addr); err != nil {
		return err
	}
	b.sent = time.Now()
	replies := w.Upload(ctx, b.addr, commands...)
	for i := range b.items {
		l.noteScriptResult(commands[2*i+1], replies[2*i+1].Err)
		b.items[i].err = masters.FirstError(replies[2*i : 2*i+2])
	}
	return nil
}

func (w *writer) finishUploads(b *writeBatch, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, it := range b.items {
		c := it.change
		c.abortUpload = nil
		switch {
		case c.dropped:
		case err != nil:
			w.failLocked(c, b.sent, err)
		case it.err != nil:
			w.failLocked(c, b.sent, it.err)
		default:
			it.uploaded, it.element.Value = true, cache.Value{}
			c.uploaded = &it
			w.routeLocked(c)
		}
	}
}

// checkUploaded returns errUploadLost unless the master has the uploaded version or a later one.
// fields are the versions that the master has of the key.
func (w *writer) checkUploaded(it *batchItem, fields []string) error {
	if slices.Contains(fields, it.field) {
		return nil
	}
	if top, _ := w.newest(append(fields, it.field)); top.field != it.field {
		return nil
	}
	return errUploadLost
}
