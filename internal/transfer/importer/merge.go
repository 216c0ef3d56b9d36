// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"context"
	"errors"

	"lateral/internal/transfer/passthrough"
)

// MergeServer copies a running server into a cluster that keeps serving its other keys. It catches up, locks the
// server, and applies the last writes. If it fails after that lock, it unlocks the server again.
func MergeServer(ctx context.Context, c Config, from *Source) (Result, error) {
	return run(c, false, func(j *importJob) error {
		master, err := j.locate(ctx, from)
		if err != nil {
			return err
		}
		defer master.Close()
		locks, err := planLocks(ctx, master, &passthrough.State{})
		if err != nil {
			return err
		}
		defer locks.close()
		if err := j.compareServer(ctx, master.Conn); err != nil {
			return err
		}
		j.effects, j.isRisky = locks.effects()
		// A command that was killed leaves its lock behind, so a locked source is no reason to refuse.
		if locks.checkUnlocked() != nil {
			j.effects, j.isRisky = append(j.effects, "An earlier import has locked the source. If that import has finished, this one replaces newer values by old ones."), true
		}
		err = j.follow(ctx, master, func(f *streamApplier) error { return f.lockAndDrain(ctx, locks) })
		if _, isAdvised := errors.AsType[*Error](err); err != nil && !isAdvised && j.target.changed {
			return &Error{err, "import again with --merge, which overwrites the keys that the source has too; or with --flush, if the databases have no other keys"}
		}
		return err
	})
}

func (f *streamApplier) lockAndDrain(ctx context.Context, locks *sourceLocks) error {
	if err := locks.checkRoles(ctx); err != nil {
		return err
	}
	unsaved, err := locks.set(ctx)
	if err == nil {
		err = f.drain(ctx, locks)
	}
	if err == nil {
		f.reportLocked(locks, unsaved)
		return nil
	}
	for _, s := range locks.servers {
		s.conn.Close() // it may be broken
		if s.isLocked || s.Remove(context.WithoutCancel(ctx), s.conn) != nil {
			f.result.Locked = append(f.result.Locked, s.Lock)
		}
	}
	return err
}
