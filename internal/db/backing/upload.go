// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"context"
	"errors"
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/db/backing/masters"
)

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
