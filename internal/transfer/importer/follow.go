// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"lateral/internal/transfer/rdb"
	"lateral/internal/transfer/respclient"
)

// A streamApplier loads one snapshot, and then applies the source's replication stream to the
// target.
type streamApplier struct {
	*importJob
	control *controlConn
	stream  *replicationStream
	applied int64 // the replication offset applied so far
	stale   staleKeys

	// Catching up is measured against a goal. goalOffset was the source's replication offset at
	// goalTime. The goal is reached when that offset has been applied, and all keys that were stale
	// by then have been repaired.
	goalOffset int64
	goalTime   time.Time // zero if there is no current goal
	// the result of staleKeys.mark when goalOffset was applied, which identifies the keys to repair
	// first; -1 before that
	goalMark   int
	caughtUpAt time.Time // the target has all writes that the source had accepted by this time
	// a lower bound for the time at which the source ran any write that is not applied yet
	since time.Time
}

// startOverRemedy is the advice for an import that has failed after applications may have started
// to use the target.
const startOverRemedy = "if no application has moved to Lateral, import again with --flush; --merge keeps their keys, unless the source has them too"

func (j *importJob) follow(ctx context.Context, from *Source) error {
	c := &controlConn{source: from}
	defer c.close()
	if err := j.inspect(ctx, c); err != nil {
		return err
	}
	l, err := from.replicate(ctx, "", 0)
	if errors.Is(err, errNoReplica) {
		return &Error{err, "allow the user PSYNC and REPLCONF; or stop the writers and import with --once, which then reads key by key; " +
			"or import a file that the provider has exported"}
	}
	// Each iteration handles one snapshot. A further snapshot replaces the keys of the previous
	// one.
	for existing := j.config.Existing; err == nil && l != nil; existing = Flush {
		f := &streamApplier{importJob: j, control: c, applied: l.offset, since: l.requestedAt}
		l, err = f.run(ctx, l, existing)
	}
	return err
}

// run loads the snapshot on l, and then applies the writes that follow it. If the source has
// started a new full sync and the import can continue with it, run returns that link as next.
func (f *streamApplier) run(ctx context.Context, l *replicationLink, existing Policy) (next *replicationLink, err error) {
	f.deadlines, f.origins = newDeadlines(), partOrigins{}
	err = f.start(ctx, l, existing)
	if err == nil {
		err = f.keepUp(ctx)
	}
	if f.stream == nil {
		l.conn.Close()
		return nil, err
	}
	next = f.stream.close()
	if next == nil {
		return nil, err
	}
	// If the source has overrun its backlog, the target must be cleared and copied again. That is
	// safe only if it holds no other keys: none kept by --merge or --map-db, and none that
	// applications wrote after it caught up.
	_, overrun := errors.AsType[resync](err)
	if overrun && !f.keepsOtherKeys() && !f.caughtUp && ctx.Err() == nil {
		f.note("the source has overrun its backlog (repl-backlog-size), so everything is copied again")
		return next, nil
	}
	next.conn.Close()
	if overrun {
		err = errorWithRemedy("raise its repl-backlog-size; "+startOverRemedy, "the source has overrun its backlog, so writes are missing")
	}
	return nil, err
}

// start receives and loads the snapshot.
func (f *streamApplier) start(ctx context.Context, l *replicationLink, existing Policy) error {
	snapshot, err := f.newTempFile()
	if err != nil {
		return err
	}
	defer snapshot.discard()
	if err := f.receiveSnapshot(ctx, l, snapshot); err != nil {
		return err
	}
	backlog, err := f.newTempFile()
	if err != nil {
		return err
	}
	f.stream = newStream(f.control.source, l, backlog, rdb.StreamDatabase(snapshot))
	return f.load(ctx, snapshot.File, existing)
}

const (
	tick = 100 * time.Millisecond
	// caughtUpWindow is how far the target may be behind the source and still count as caught up.
	caughtUpWindow = 3 * time.Second
	// drainTime is how long the final drain may go without progress.
	drainTime = 10 * time.Second
)

// keepUp applies writes and reports progress until ctx is canceled, and then drains the remaining
// writes.
func (f *streamApplier) keepUp(ctx context.Context) error {
	ticker := time.NewTicker(tick)
	defer ticker.Stop()
	for ctx.Err() == nil {
		if err := f.step(ctx, ticker.C); err != nil {
			return err
		}
		switch {
		case !f.stream.connected.Load():
			f.report(Disconnected, f.applied, 0)
		case time.Since(f.caughtUpAt) < caughtUpWindow:
			f.caughtUp = true
			f.report(CaughtUp, f.applied, f.goalOffset)
		default:
			f.report(CatchingUp, f.applied, f.goalOffset)
		}
	}
	return f.drain(ticker.C)
}

// drain applies all writes that the source has accepted up to now.
func (f *streamApplier) drain(ticks <-chan time.Time) error {
	stopped := time.Now()
	deadline := stopped.Add(drainTime)
	f.goalTime = time.Time{}
	// If the source is still being written to, new writes can make further keys stale. Allow a
	// little extra time to repair those too.
	for f.caughtUpAt.Before(stopped) || (!f.stale.repaired(f.stale.mark()) && time.Since(stopped) < caughtUpWindow) {
		f.report(Draining, f.applied, f.goalOffset)
		if time.Now().After(deadline) {
			return errorWithRemedy("if the source had no writers at the end, nothing; "+startOverRemedy,
				"%s does not answer, so its last writes may be missing", f.control.source.Address)
		}
		before := f.result.Commands + f.result.Recopied
		ctx, cancel := context.WithDeadline(context.Background(), deadline)
		err := f.step(ctx, ticks)
		cancel()
		if err != nil {
			return err
		}
		if f.result.Commands+f.result.Recopied > before {
			deadline = time.Now().Add(drainTime)
		}
	}
	if !f.stale.repaired(f.stale.mark()) {
		return errorWithRemedy("stop the writers; "+startOverRemedy, "the source is still being written, and some keys have not been copied again")
	}
	return f.target.checkEvictions()
}

// step waits for new units or a tick, and handles them. It then repairs stale keys, and checks for
// progress and for evictions on the target.
func (f *streamApplier) step(ctx context.Context, ticks <-chan time.Time) (err error) {
	select {
	case u, open := <-f.stream.units:
		if !open {
			return f.stream.err
		}
		err = f.applyUnits(ctx, f.collect(u))
	case <-ticks:
		err = f.setGoal(ctx)
	case <-ctx.Done():
		return nil
	}
	if err == nil {
		err = f.repair(ctx)
	}
	if err != nil {
		return err
	}
	f.checkGoal()
	return f.target.pollEvictions()
}

// collect returns first and any units that are already waiting, up to the size of a batch.
func (f *streamApplier) collect(first streamUnit) []streamUnit {
	units := []streamUnit{first}
	for size := first.size; len(f.stream.units) > 0 && len(units) < batchCommands && size < batchBytes; {
		u := <-f.stream.units
		units = append(units, u)
		size += u.size
	}
	return units
}

// isTransient reports whether an error from the source may go away on retry.
func isTransient(err error) bool {
	if _, refused := errors.AsType[respclient.Error](err); refused {
		return respclient.Is(err, "LOADING") || respclient.Is(err, "BUSY") || respclient.Is(err, "MASTERDOWN")
	}
	return !errors.Is(err, respclient.ErrProtocol)
}

func offsetOf(info respclient.Reply) (int64, error) {
	offset, err := strconv.ParseInt(info.Field("master_repl_offset"), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("%w: its INFO has no master_repl_offset", respclient.ErrProtocol)
	}
	return offset, nil
}

// setGoal reads the source's current offset as the next goal, unless a goal is still pending.
func (f *streamApplier) setGoal(ctx context.Context) error {
	if !f.goalTime.IsZero() || !f.stream.connected.Load() {
		return nil
	}
	asked := time.Now()
	info, err := f.control.do(ctx, "INFO", "replication")
	if err != nil && isTransient(err) {
		return nil
	}
	if err != nil {
		return err
	}
	if !f.stream.matchesInfo(info) {
		return nil
	}
	f.goalOffset, err = offsetOf(info)
	if !f.caughtUp { // take a baseline, because evictions before catching up do not matter
		f.sampleEvictions(ctx)
	}
	f.goalTime, f.goalMark = asked, -1
	return err
}

func (f *streamApplier) checkGoal() {
	if f.goalTime.IsZero() || f.applied < f.goalOffset {
		return
	}
	if f.goalMark < 0 {
		f.goalMark = f.stale.mark()
	}
	if !f.stale.repaired(f.goalMark) {
		return
	}
	f.caughtUpAt, f.goalTime = f.goalTime, time.Time{}
	f.since = f.caughtUpAt
}
