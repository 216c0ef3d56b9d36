// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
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

// startOverRemedy is the advice for an import that keeps other keys, and has failed after applications may have
// started to use the target.
const startOverRemedy = "import again with --merge, which overwrites the keys that the source has too; " +
	"or with --flush, if Lateral has no keys of its own"

func (j *importJob) follow(ctx context.Context, from *Source) error {
	if j.config.PassesThrough() {
		if err := j.openGate(strings.TrimSuffix(from.Address+"/"+from.Master, "/")); err != nil {
			return err
		}
	}
	err := j.followMasters(ctx, from)
	// Add what to do next to the advice about the cause.
	next := resumeRemedy
	switch {
	case err == nil:
		return nil
	case j.result.PassesThrough && j.sentinels == nil && errors.As(err, new(failover)):
		return err
	case j.result.PassesThrough:
	case j.gate == nil && j.deadlines != nil && j.target.changed:
		next = startOverRemedy
	default:
		return err
	}
	if advised, ok := errors.AsType[*Error](err); ok && !errors.As(err, new(failover)) {
		next = advised.Do + "; " + next
	}
	return &Error{err, next}
}

// followMasters follows the source, and after a failover that a Sentinel reports, the new master.
func (j *importJob) followMasters(ctx context.Context, from *Source) error {
	from, err := j.locate(ctx, from)
	if err != nil {
		return err
	}
	if j.sentinels != nil {
		defer j.sentinels.conn.close()
	}
	j.stop = ctx
	for isFirst := true; ; isFirst = false {
		err := j.followServer(from, isFirst)
		if err == nil || j.sentinels == nil || !j.result.PassesThrough {
			return err
		}
		// The old master may have broken the import before the Sentinel was asked again.
		moved, ok := errors.AsType[failover](errors.Join(j.sentinels.check(from.Address), err))
		if !ok {
			return err
		}
		if j.stop.Err() != nil {
			j.config.Note("the hosts have not switched; press Ctrl-C again when the import has caught up")
			j.stop = j.config.NextStop()
		}
		j.config.Note(moved.Error() + ", whose keys are copied again")
		from = &Source{Source: from.Source}
		from.Address = moved.to
		j.config.Existing, j.resumes = Flush, true
	}
}

// followServer follows one server until j.stop is canceled.
func (j *importJob) followServer(from *Source, isFirst bool) error {
	c := &controlConn{source: from}
	defer c.close()
	if j.gate != nil {
		j.gate.source, j.gate.isOurs = from, false
	}
	err := j.inspect(j.stop, c)
	if err == nil && isFirst {
		err = j.compareServer(j.stop, c)
	}
	// Applications may have been moved already, so do not make them wait for the snapshot.
	if err == nil && j.resumes {
		err = j.putSourceInCharge()
	}
	if err != nil {
		return err
	}
	l, err := from.replicate(j.stop, "", 0)
	if errors.Is(err, errNoReplica) {
		return &Error{err, "allow the user PSYNC and REPLCONF; or stop the writers and import with --once, which then reads key by key; " +
			"or import a file that the provider has exported"}
	}
	// Each iteration handles one snapshot. A further snapshot replaces the keys of the previous
	// one.
	for existing := j.config.Existing; err == nil && l != nil; existing = Flush {
		f := &streamApplier{importJob: j, control: c, applied: l.offset, since: l.requestedAt}
		l, err = f.run(l, existing)
	}
	// A master that is demoted also breaks the replication stream. Report the cause.
	if err != nil && j.result.PassesThrough {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		c.close() // the demoted master may have closed this connection
		info, _ := c.do(ctx, "INFO", "replication")
		err = cmp.Or(j.checkStillMaster(info), err)
	}
	return err
}

// run loads the snapshot on l, and then applies the writes that follow it. If the source has
// started a new full sync and the import can continue with it, run returns that link as next.
func (f *streamApplier) run(l *replicationLink, existing Policy) (next *replicationLink, err error) {
	f.deadlines, f.origins = newDeadlines(), partOrigins{}
	err = f.start(f.stop, l, existing)
	if err == nil {
		err = f.keepUp()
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
	// safe only if it holds no other keys.
	_, overrun := errors.AsType[resync](err)
	if overrun && !f.config.keepsOtherKeys() && f.stop.Err() == nil {
		f.note("the source has overrun its backlog (repl-backlog-size), so everything is copied again")
		return next, nil
	}
	next.conn.Close()
	if overrun {
		err = errorWithRemedy("raise its repl-backlog-size", "the source has overrun its backlog, so writes are missing")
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

// keepUp applies writes and reports progress until f.stop is canceled. It then applies the remaining
// writes, and switches the clients to Lateral.
func (f *streamApplier) keepUp() error {
	ticker := time.NewTicker(tick)
	defer ticker.Stop()
	for {
		for f.stop.Err() == nil {
			if err := f.step(f.stop, ticker.C); err != nil {
				return err
			}
			f.report(f.phase(), f.applied, f.goalOffset)
		}
		if f.gate == nil {
			return f.drain(Draining, ticker.C)
		}
		switch agreed, err := f.awaitConsent(ticker.C); {
		case err != nil:
			return err
		case agreed:
			return f.switchOver(ticker.C)
		}
		f.stop = f.config.NextStop()
	}
}

func (f *streamApplier) phase() Phase {
	switch {
	case !f.stream.connected.Load():
		return Disconnected
	case time.Since(f.caughtUpAt) < caughtUpWindow:
		return CaughtUp
	}
	return CatchingUp
}

// catchUp applies all writes that the source has accepted up to now.
func (f *streamApplier) catchUp(phase Phase, ticks <-chan time.Time) error {
	began := time.Now()
	f.goalTime = time.Time{}
	return f.applyUntil(phase, ticks, func() bool { return !f.caughtUpAt.Before(began) })
}

// drain applies all writes that the source has accepted up to now, and fails unless all keys are then the same.
func (f *streamApplier) drain(phase Phase, ticks <-chan time.Time) error {
	began := time.Now()
	if err := f.catchUp(phase, ticks); err != nil {
		return err
	}
	// If the source is still being written to, new writes can make further keys stale. Allow a
	// little extra time to repair those too.
	isRepaired := func() bool { return f.stale.repaired(f.stale.mark()) }
	if err := f.applyUntil(phase, ticks, func() bool { return isRepaired() || time.Since(began) > caughtUpWindow }); err != nil {
		return err
	}
	if !isRepaired() {
		return errorWithRemedy("stop the programs that write to the source directly", "the source is still being written, and some keys have not been copied again")
	}
	return f.target.checkEvictions()
}

// applyUntil applies writes until done returns true. It fails if there is no progress for drainTime.
func (f *streamApplier) applyUntil(phase Phase, ticks <-chan time.Time, done func() bool) error {
	// The first step gets a tick at once, because clients may be waiting.
	now := make(chan time.Time, 1)
	now <- time.Now()
	for deadline := time.Now().Add(drainTime); !done(); {
		f.report(phase, f.applied, f.goalOffset)
		if time.Now().After(deadline) {
			return fmt.Errorf("%s does not answer, so its last writes may be missing", f.control.source.Address)
		}
		next := ticks
		if len(now) > 0 {
			next = now
		}
		before := f.result.Commands + f.result.Recopied
		ctx, cancel := context.WithDeadline(context.Background(), deadline)
		err := f.step(ctx, next)
		cancel()
		if err != nil {
			return err
		}
		if f.result.Commands+f.result.Recopied > before {
			deadline = time.Now().Add(drainTime)
		}
	}
	return nil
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
		if err = f.sentinels.poll(f.control.source.Address); err == nil {
			err = f.setGoal(ctx)
		}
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
	// A master whose machine has failed must not keep the import from asking the Sentinels.
	ctx, cancel := context.WithTimeout(ctx, caughtUpWindow)
	defer cancel()
	asked := time.Now()
	info, err := f.control.do(ctx, "INFO", "replication")
	if err != nil && isTransient(err) {
		return nil
	}
	if err != nil {
		return err
	}
	if err := f.checkStillMaster(info); err != nil {
		return err
	}
	if !f.stream.matchesInfo(info) {
		return nil
	}
	f.goalOffset, err = offsetOf(info)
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
