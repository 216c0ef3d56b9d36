// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"time"

	"lateral/internal/transfer/rdb"
	"lateral/internal/transfer/respclient"
)

// A streamApplier applies the source's replication stream to a target that has loaded its snapshot.
type streamApplier struct {
	*importJob
	control *sourceServer
	stream  *replicationStream
	applied int64 // the replication offset applied so far
	stale   staleKeys
	// a lower bound for the time at which the source ran any write that is not applied yet
	since time.Time
}

// follow loads a snapshot of the source, and applies its writes until the target has nearly caught up. It then
// calls finish, which must lock the source and call drain.
func (j *importJob) follow(ctx context.Context, from *sourceServer, finish func(*streamApplier) error) error {
	snapshot, link, err := j.takeSnapshot(ctx, from)
	if err != nil {
		return err
	}
	backlog, err := j.newTempFile()
	if err != nil {
		snapshot.discard()
		link.conn.Close()
		return err
	}
	j.deadlines, j.origins = newDeadlines(), partOrigins{}
	f := &streamApplier{importJob: j, control: from, applied: link.offset, since: link.requestedAt}
	f.stream = newStream(link, backlog, rdb.StreamDatabase(snapshot))
	defer f.stream.close()
	err = j.load(ctx, snapshot.File, j.config.Existing)
	snapshot.discard()
	from.Close() // reconnect, since the connection has been idle
	if err == nil {
		err = f.approach(ctx)
	}
	if err == nil {
		err = finish(f)
	}
	if err != nil && ctx.Err() != nil && !errors.Is(err, ErrUndecided) {
		return errInterrupted
	}
	return err
}

// approach catches up again and again, until only the writes of a short moment are left. If the source is written too
// fast for that, approach returns when it stops gaining.
func (f *streamApplier) approach(ctx context.Context) error {
	const shortMoment, maxSetbacks = 100 * time.Millisecond, 3
	for best, setbacks := time.Duration(math.MaxInt64), 0; best > shortMoment && setbacks < maxSetbacks; {
		began := time.Now()
		if err := f.catchUp(ctx, CatchingUp); err != nil {
			return err
		}
		if took := time.Since(began); took < best {
			best = took
		} else {
			setbacks++
		}
	}
	return nil
}

// drain applies the last writes of a source that has been locked, and confirms that the lock has held.
func (f *streamApplier) drain(ctx context.Context, locks *sourceLocks) error {
	if err := f.catchUp(ctx, Draining); err != nil {
		return err
	}
	return cmp.Or(f.target.checkEvictions(), locks.confirm(ctx))
}

// catchUp applies all writes that the source has accepted up to now, and repairs the keys that they have made stale.
func (f *streamApplier) catchUp(ctx context.Context, phase Phase) error {
	asked := time.Now()
	info, err := f.control.Do(ctx, "INFO", "replication")
	if err != nil {
		return err
	}
	goal, err := f.offsetIn(info)
	f.report(phase, f.applied, goal)
	for err == nil && f.applied < goal {
		err = f.step(ctx)
		f.report(phase, f.applied, goal)
	}
	for mark := f.stale.mark(); err == nil && !f.stale.repaired(mark); {
		err = f.step(ctx)
	}
	f.since = asked
	return err
}

// step waits for new units, and applies them. It then repairs stale keys, and checks for evictions on the target.
func (f *streamApplier) step(ctx context.Context) error {
	select {
	case u, open := <-f.stream.units:
		if !open {
			return f.control.Failed(f.stream.err)
		}
		if err := f.applyUnits(ctx, f.collect(u)); err != nil {
			return err
		}
	case <-ctx.Done():
		return f.control.Failed(context.Cause(ctx))
	}
	if err := f.repair(ctx); err != nil {
		return err
	}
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

// offsetIn returns the replication offset in the source's reply to INFO. It fails unless the offset belongs to the
// stream that is being applied.
func (f *streamApplier) offsetIn(info respclient.Reply) (int64, error) {
	if info.Field("master_replid") != f.stream.replID || info.Field("role") != "master" {
		return 0, fmt.Errorf("%s has restarted or failed over", f.control.Address)
	}
	offset, err := strconv.ParseInt(info.Field("master_repl_offset"), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("%w: its INFO has no master_repl_offset", respclient.ErrProtocol)
	}
	return offset, nil
}
