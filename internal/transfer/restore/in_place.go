// SPDX-License-Identifier: Apache-2.0

package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"

	"lateral/internal/storage/journal"
	"lateral/internal/storage/vfs"
	"lateral/internal/transfer/bulkload"
)

// loadInPlace saves the present keys and loads the file, while clients are blocked. If that fails, it
// rolls back to the saved keys where possible.
func (j *Job) loadInPlace(ctx context.Context, file io.ReaderAt) (err error) {
	if j.endsDamage {
		if err := j.config.Node.Damage().TakeOver(ctx); err != nil {
			return err
		}
	}
	if err := j.save(ctx, func() error { return nil }); err != nil {
		return err
	}
	// Keep the saved file only if the load failed and left the data changed.
	defer func() {
		switch {
		case err == nil:
			vfs.RemoveGradually(j.previousFile())
			vfs.RemoveGradually(filepath.Join(j.config.Dir, intactFile))
			j.confirmUndo()
		case j.needsSave() && !j.Status().Changed:
			vfs.RemoveGradually(j.savedFile())
		}
	}()
	if j.options.KeepAfter != nil {
		before, err := j.config.Node.Settle(ctx, j.plan.Regions())
		if err != nil {
			return err
		}
		j.update(func(s *Status) { s.VersionsBefore = before })
	}
	if err := cmp.Or(context.Cause(ctx), j.checkUndo()); err != nil {
		return err
	}
	discard, err := j.keepPrevious()
	if err != nil {
		return err
	}
	// The first change follows, so ignore cancellation from here on.
	ctx = context.WithoutCancel(ctx)
	j.config.Logger.Info("import started; clients wait", "regions", j.plan.Regions(), "flush", j.options.Flush)
	j.update(func(s *Status) { s.Changed = true })
	err = j.load(ctx, Loading, file, &j.plan, j.verify)
	if err == nil {
		j.noteEvictions()
		return nil
	}
	// A rollback clears the regions. It must not run if another import has taken over, if the saved
	// data is incomplete because of an earlier import, or if it would delete keys that exist only
	// in a remote tier.
	undoLoses := !j.options.Flush && j.anyRegionHad(isRemote)
	if errors.Is(err, bulkload.ErrDisplaced) || j.anyRegionHad(isMarked) || undoLoses {
		return err
	}
	if failure := j.undo(ctx); failure != nil {
		return fmt.Errorf("%w; the previous keys, which are in %s, were not put back: %v", err, cmp.Or(j.Status().Undo, j.previousFile()), failure)
	}
	discard()
	j.update(func(s *Status) { s.Changed, s.Undo = false, "" })
	return fmt.Errorf("%w; the import was undone", err)
}

func (j *Job) verify(reports []bulkload.Report) error {
	return j.plan.Verify(j.hold.First.Reports, reports)
}

func (j *Job) noteEvictions() {
	reports, _ := j.hold.Latest()
	if err := bulkload.Evictions(j.hold.First.Reports, reports); err != nil {
		j.note("%v", err)
	}
}

func (j *Job) undo(ctx context.Context) error {
	j.libraries.edit = j.libraries.undo
	j.options.Renumber = nil // the saved file has the cluster's own numbers
	// The regions are cleared, so all of the saved keys must come back.
	j.options.Scope, j.options.KeepAfter = j.options.Scope.withAllKeys(), nil
	file := EmptyFile()
	if j.needsSave() {
		saved, err := os.Open(j.previousFile())
		if err != nil {
			return err
		}
		defer saved.Close()
		file = saved
	}
	plan := bulkload.Plan{Growth: map[string]bulkload.Size{}, Clears: true}
	for region, u := range j.hold.First.Reports[0].Regions {
		plan.Growth[region] = u.Size
	}
	return j.load(ctx, Undoing, file, &plan, func([]bulkload.Report) error { return nil })
}

// load marks the regions of the plan, clears them if the plan says so, and writes the file's keys. It
// calls verify with the nodes' latest reports before each batch and at the end, and stops if verify fails.
func (j *Job) load(ctx context.Context, phase Phase, file io.ReaderAt, plan *bulkload.Plan, verify func([]bulkload.Report) error) error {
	node, regions := j.config.Node, plan.Regions()
	var cleared []string
	if plan.Clears {
		cleared = regions
	}
	return j.attempt(ctx, phase, verify, func(w *batchWriter) error {
		if err := node.Begin(ctx, cleared, plan.Markable(j.hold.First.Reports)); err != nil {
			return err
		}
		if err := j.writeInPieces(ctx, w, file, plan); err != nil {
			return err
		}
		// Remove the keys that mark the import as unfinished only after all nodes have the writes, and
		// fresh memory reports confirm that the data fitted.
		versions, err := node.Settle(ctx, regions)
		if err != nil {
			return err
		}
		j.update(func(s *Status) { s.Versions = versions })
		j.hold.Renew(ctx)
		if err := w.check(); err != nil {
			return err
		}
		if err := j.storeLibraries(ctx); err != nil {
			return err
		}
		return node.Unmark(ctx, regions)
	})
}

// writeInPieces writes the file's keys. It merges the stages into their regions whenever they hold a
// small share of the memory, because staged keys cannot be evicted, and may exist twice.
func (j *Job) writeInPieces(ctx context.Context, w *batchWriter, file io.ReaderAt, plan *bulkload.Plan) error {
	const perKey = 128
	maxPiece := int64(journal.MaxReportedKeys * perKey)
	for _, r := range j.hold.First.Reports {
		if r.Limit > 0 {
			maxPiece = min(maxPiece, r.Limit/64)
		}
	}
	var piece int64
	mergePiece := func() error {
		piece = 0
		if err := w.flushAll(ctx); err != nil {
			return err
		}
		if err := w.switchStages(ctx, false, func(string) uint64 { return math.MaxUint64 }).Err; err != nil {
			return attemptError{err}
		}
		return nil
	}
	err := w.writeFile(ctx, file, plan, func(r *fileRecord) error {
		piece += int64(perKey + len(r.put.Key) + len(r.put.Value.Bytes))
		if piece < maxPiece || r.entry.More || len(j.staged) == 0 {
			return nil
		}
		return mergePiece()
	})
	if err != nil {
		return err
	}
	return mergePiece()
}
