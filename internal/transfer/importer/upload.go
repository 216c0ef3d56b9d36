// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"lateral/internal/transfer/restore"
)

// The size range of one uploaded part, in bytes. minPart fits in a request even under the lowest
// memory limit.
const minPart, maxPart = 64 << 10, 1 << 20

// loadPlanned has the service load the file that it has planned, and records the result.
func (j *importJob) loadPlanned(ctx context.Context, keys int) error {
	status, err := j.proceed(ctx, keys)
	if err != nil {
		return err
	}
	j.result.Keys, j.result.Expired = status.Keys, status.Expired
	j.result.Undo = status.Undo
	j.result.Skipped += status.Kept
	j.sparing.noteLoad(&status)
	if j.deadlines == nil {
		return nil
	}
	// count evictions afresh, because the service has already checked those during the load
	clear(j.target.lost)
	return j.target.readLayout()
}

// startPlan sends an RDB file to the service, which begins to measure it.
func (j *importJob) startPlan(ctx context.Context, file *io.SectionReader, o restore.Options) error {
	partSize := int64(min(max(j.target.layout.MaxRequest/64, minPart), maxPart))
	part := make([]byte, partSize)
	for sent := int64(0); sent < file.Size(); {
		if ctx.Err() != nil {
			return errInterrupted
		}
		j.report(Sending, sent, file.Size())
		n, err := file.ReadAt(part[:min(partSize, file.Size()-sent)], sent)
		if err != nil {
			return err
		}
		if _, err := j.target.do("LATERAL.IMPORT", "PART", string(part[:n])); err != nil {
			return err
		}
		sent += int64(n)
	}
	options, _ := json.Marshal(o)
	_, err := j.target.do("LATERAL.IMPORT", "PLAN", string(options))
	return err
}

// awaitPlan waits until the service knows how it would load the file.
func (j *importJob) awaitPlan(ctx context.Context, keys int) (status restore.Status, err error) {
	status, err = j.awaitPhase(ctx, restore.Asking, keys)
	if j.onlyChecks {
		j.result.Keys = keys
	}
	return status, cmp.Or(err, failureOf(&status))
}

// ErrLostDuringLoad means that the service has stopped answering after it was told to load the keys.
var ErrLostDuringLoad = errors.New("the result of the load is unknown")

// proceed has the service load the file that it has planned, and waits until it has finished.
func (j *importJob) proceed(ctx context.Context, keys int) (status restore.Status, err error) {
	if ctx.Err() != nil {
		return status, errInterrupted
	}
	if _, err = j.target.do("LATERAL.IMPORT", "LOAD"); err == nil {
		status, err = j.awaitPhase(ctx, restore.Ended, keys)
	}
	if err != nil {
		j.target.changed = true
		return status, &Error{fmt.Errorf("%w: %w", ErrLostDuringLoad, err), "the service's log says whether it has loaded the keys; if not, import again with --flush or --merge"}
	}
	j.target.changed = j.target.changed || status.Changed
	return status, failureOf(&status)
}

func failureOf(status *restore.Status) error {
	if status.Error == "" {
		return nil
	}
	return &Error{errors.New(status.Error), status.Remedy}
}

var phasesOfLoad = map[restore.Phase]Phase{
	restore.Measuring: Measuring, restore.Asking: Measuring, restore.Waiting: Waiting, restore.Saving: Saving, restore.Loading: Loading, restore.Undoing: Undoing,
}

// awaitPhase polls the service's job until it has reached a phase, or has ended.
func (j *importJob) awaitPhase(ctx context.Context, phase restore.Phase, keys int) (status restore.Status, err error) {
	for err == nil {
		status, err = j.target.loadStatus(ctx.Err() != nil)
		if err == nil {
			j.result.Aside = status.Aside
		}
		for _, text := range status.Notes {
			j.note("%s", text)
		}
		if err != nil || status.Phase == phase || status.Phase == restore.Ended {
			break
		}
		if ctx.Err() != nil && status.Changed {
			j.note("the service has begun to store the keys, and completes that with or without this command")
		}
		j.report(phasesOfLoad[status.Phase], int64(status.Keys+status.Expired), int64(keys))
	}
	return status, err
}

func (t *target) loadStatus(cancel bool) (status restore.Status, err error) {
	if cancel {
		if _, err := t.do("LATERAL.IMPORT", "CANCEL"); err != nil {
			return status, err
		}
	}
	reply, err := t.do("LATERAL.IMPORT", "STATUS")
	if err != nil {
		return status, err
	}
	err = json.Unmarshal([]byte(reply.Text), &status)
	return status, err
}
