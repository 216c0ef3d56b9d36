// SPDX-License-Identifier: Apache-2.0

package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"lateral/internal/base/coherence"
	"lateral/internal/base/textfmt"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/vfs"
	"lateral/internal/transfer/bulkload"
)

// chooseMethod decides from the nodes' reports which regions get a stage, and whether the keys can be
// built aside. It returns a sentence that tells the operator how long clients will wait, or "" if they
// will hardly notice.
func (j *Job) chooseMethod(reports []bulkload.Report) (pause string) {
	// Rough rates of a host with two cores and a replica.
	const perSavedKey, perLoadedKey, perCopiedKey, perByte = time.Microsecond, 2 * time.Microsecond, 1500 * time.Nanosecond, 6 * time.Nanosecond
	var inPlace, atSwitch time.Duration
	j.staged, j.aside = nil, !j.endsDamage && len(j.plan.Growth) > 0
	for _, region := range j.plan.Regions() {
		present, imported := reports[0].Regions[region], j.plan.Sizes[region]
		if present.Stages {
			j.staged = append(j.staged, region)
		}
		// A stage's keys are older than the writes during its build, which would break the fencing
		// tokens of an exact region.
		mode := coherence.Mode(j.config.Space.RegionNamed(region).Store.Mode())
		j.aside = j.aside && present.Stages && !present.Marked && mode == coherence.Ordered
		inPlace += time.Duration(present.Keys)*perSavedKey + time.Duration(imported.Keys)*perLoadedKey + time.Duration(present.Bytes+imported.Bytes)*perByte
		atSwitch += time.Duration(j.plan.CopiedBySwitch(region, present).Keys) * perCopiedKey
	}

	const noticeable = time.Second / 2
	describe := func(wait time.Duration, why string) string {
		return fmt.Sprintf("Clients wait for about %v, because %s.", max(wait.Round(time.Second), time.Second), why)
	}
	switch {
	case j.aside && !j.plan.FitsAside(reports, true):
		j.aside = false
		return describe(inPlace, "the present and the new keys do not fit in memory together")
	case j.aside && atSwitch >= noticeable:
		return describe(atSwitch, "many keys are merged with many others")
	case !j.aside && inPlace >= noticeable:
		return describe(inPlace, "a region's mode or a tier prevents building the new keys aside")
	}
	return ""
}

// loadAside builds the file's keys in stages while clients use the old keys, and then switches to them.
func (j *Job) loadAside(ctx context.Context, file io.ReaderAt) error {
	if err := j.checkUndo(); err != nil {
		return err
	}
	j.update(func(s *Status) { s.Aside = true })
	verify := func(reports []bulkload.Report) error {
		if j.plan.FitsAside(reports, false) {
			return nil
		}
		return &bulkload.CapacityError{Text: "the memory that the new keys need has been used for other keys", Remedy: "run the command again"}
	}
	return j.attempt(ctx, Loading, verify, func(w *batchWriter) error {
		if err := w.writeFile(ctx, file, &j.plan, func(*fileRecord) error { return nil }); err != nil {
			return err
		}
		if err := w.flushAll(ctx); err != nil {
			return err
		}
		return j.switchAndSave(ctx, w)
	})
}

// switchAndSave switches to the complete stages, and saves the keys that they replace.
func (j *Job) switchAndSave(ctx context.Context, w *batchWriter) error {
	// Block the clients from before the snapshot until after the switch, so that the snapshot has
	// every acknowledged write that the switch overwrites.
	unblock := sync.OnceFunc(j.hold.Unblock)
	defer unblock()
	if err := j.blockForSwitch(ctx, w); err != nil {
		return err
	}
	var switchErr error
	ctx = context.WithoutCancel(ctx)
	saveErr := j.save(ctx, func() error {
		defer unblock()
		switchErr = j.switchStages(ctx, w)
		if !j.Status().Changed {
			return switchErr
		}
		return nil
	})
	if !j.Status().Changed {
		return cmp.Or(switchErr, saveErr)
	}

	if saveErr == nil {
		_, saveErr = j.keepPrevious()
	}
	vfs.RemoveGradually(j.previousFile())
	j.confirmUndo()
	if saveErr != nil {
		w.isAbandoned = true
		j.note("%v; lateral restore lists them as a flush if a host can keep them", saveErr)
	}
	return switchErr
}

// blockForSwitch blocks the clients, and returns when this host has applied their last writes.
func (j *Job) blockForSwitch(ctx context.Context, w *batchWriter) error {
	if err := j.hold.Block(ctx); errors.Is(err, bulkload.ErrDisplaced) {
		return err
	} else if err != nil {
		return attemptError{err}
	}
	if err := w.check(); err != nil {
		return err
	}
	// A replica without the stage would have to discard its data at the switch. That is acceptable
	// only if no write depends on that replica.
	for _, r := range j.hold.First.Reports {
		for _, u := range r.Regions {
			if r.InSync && u.Stage != w.stage {
				return attemptError{fmt.Errorf("%s has lost the new keys", textfmt.Host(r.Name))}
			}
		}
	}
	// The reply to any step arrives after the earlier log.
	if err := w.step(ctx, journal.Step{Kind: journal.KeepStage}, nil).Err; err != nil {
		return attemptError{err}
	}
	return context.Cause(ctx)
}

// switchStages switches the databases, and then the function libraries. It sets Status.Changed unless
// it is certain that the databases have not switched.
func (j *Job) switchStages(ctx context.Context, w *batchWriter) error {
	missingOnly := j.options.Scope != nil && j.options.Scope.Missing
	receipt := w.switchStages(ctx, j.plan.Clears, func(region string) uint64 {
		switch {
		case missingOnly:
			return 0
		case j.options.KeepAfter != nil:
			return j.options.KeepAfter[region]
		}
		return j.firstStage
	})
	if errors.Is(receipt.Err, journal.ErrNoStage) {
		return attemptError{receipt.Err}
	}
	before, after := map[string]uint64{}, map[string]uint64{}
	for _, region := range j.staged {
		before[region], after[region] = w.began.Before, w.began.Time
	}
	j.update(func(s *Status) {
		s.Changed, s.VersionsBefore, s.Versions = true, before, after
		s.Keys, s.Kept = s.Keys-receipt.Kept, s.Kept+receipt.Kept
	})
	if receipt.Err != nil {
		return fmt.Errorf("the databases have either all old keys or all new keys: %w", receipt.Err)
	}
	return j.storeLibraries(ctx)
}
