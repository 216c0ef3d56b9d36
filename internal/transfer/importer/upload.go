// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"

	"lateral/internal/transfer/restore"
)

// The size range of one uploaded part, in bytes. minPart fits in a request even under the lowest
// memory limit.
const minPart, maxPart = 64 << 10, 1 << 20

// upload sends an RDB file to the service, waits for the service to load it, and records the
// result.
func (j *importJob) upload(ctx context.Context, file *io.SectionReader, o restore.Options, keys int) error {
	status, err := j.sendFile(ctx, file, o, keys)
	if err != nil {
		return err
	}
	j.result.Keys, j.result.Expired = status.Keys, status.Expired
	// The keys that a resumed import replaces are only an outdated copy, so restoring them would undo nothing.
	if !j.resumes {
		j.result.Undo = cmp.Or(j.result.Undo, status.Undo)
	}
	j.result.Skipped += status.Kept
	j.sparing.noteLoad(&status)
	if j.deadlines == nil {
		return nil
	}
	// count evictions afresh, because the service has already checked those during the load
	clear(j.target.lost)
	return j.target.readLayout()
}

func (j *importJob) sendFile(ctx context.Context, file *io.SectionReader, o restore.Options, keys int) (status restore.Status, err error) {
	partSize := int64(min(max(j.target.layout.MaxRequest/64, minPart), maxPart))
	part := make([]byte, partSize)
	for sent := int64(0); sent < file.Size(); {
		if ctx.Err() != nil {
			return status, errInterrupted
		}
		j.report(Sending, sent, file.Size())
		n, err := file.ReadAt(part[:min(partSize, file.Size()-sent)], sent)
		if err != nil {
			return status, err
		}
		if _, err := j.target.do("LATERAL.IMPORT", "PART", string(part[:n])); err != nil {
			return status, err
		}
		sent += int64(n)
	}
	// All parts have arrived. Have the service load the file, and poll until it has finished.
	options, _ := json.Marshal(o)
	status, err = j.awaitLoad(ctx, string(options), keys)
	if err != nil {
		j.target.changed = true
		return status, &Error{err, "the service's log says whether it has loaded the keys; if not, import again with --flush or --merge"}
	}
	j.target.changed = j.target.changed || status.Changed
	if status.Error != "" {
		return status, &Error{errors.New(status.Error), status.Remedy}
	}
	return status, nil
}

var phasesOfLoad = map[restore.Phase]Phase{
	restore.Measuring: Measuring, restore.Waiting: Waiting, restore.Saving: Saving, restore.Loading: Loading, restore.Undoing: Undoing,
}

func (j *importJob) awaitLoad(ctx context.Context, options string, keys int) (status restore.Status, err error) {
	_, err = j.target.do("LATERAL.IMPORT", "LOAD", options)
	for err == nil {
		status, err = j.target.loadStatus(ctx.Err() != nil)
		for _, text := range status.Notes {
			j.note("%s", text)
		}
		if err != nil || status.Phase == restore.Ended {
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
