// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"lateral/internal/base/textfmt"
	"lateral/internal/storage/vfs"
	"lateral/internal/transfer/archive/retention"
)

// This file saves the keys that a lower memory limit or the removal of a prefix is about to drop.
// The files become undo points (undo.go).

// droppedFile is the file in Config.Dir to which the keys are written. Writing can take long, so it
// does not happen in the undo directory, whose lock an import needs while its clients wait.
const droppedFile = "dropped.rdb"

// WhyNotKept says why this host saves no keys before a flush or another step that drops keys. It
// returns "" if the host saves them.
func (a *Archive) WhyNotKept() string {
	switch {
	case a.c.Flushes == nil, a.c.Dir == "":
		return a.c.Name + " keeps no data on disk"
	case a.c.KeepFlushed().For == 0:
		return retention.FlushedName + " is off"
	}
	return ""
}

// WhyFlushNotKept says why this host would not keep the state before a flush, or returns "".
// fileBytes is the size of the node's data files, all of which the state retains. flushedBytes is
// the size of the keys that the flush removes.
func (a *Archive) WhyFlushNotKept(fileBytes, flushedBytes int64) string {
	if why := a.WhyNotKept(); why != "" {
		return why
	}
	data := a.c.Bytes()
	needed, remaining, allowed := max(fileBytes, data), max(data-flushedBytes, 0), a.c.KeepFlushed().Max
	// The state is charged for the files once a snapshot of the remaining keys has replaced them.
	if free, err := a.c.FS.Free(a.c.DataDir); err == nil {
		allowed = min(allowed, retention.AllowedSpace(free-remaining+needed, remaining))
	}
	if needed <= allowed {
		return ""
	}
	return fmt.Sprintf("the saved state takes %s, and the free disk space and %s allow %s on %s",
		textfmt.Bytes(needed), retention.FlushedName, textfmt.Bytes(allowed), a.c.Name)
}

// CheckSpace returns an error if a new file of the given size would leave too little disk space for
// the node's data, or for the existing restore points.
func (a *Archive) CheckSpace(size int64) error {
	if err := a.PrepareDir(a.c.Dir); err != nil {
		return err
	}
	free, err := a.c.FS.Free(a.c.Dir)
	// If the free space is unknown, pruning deletes nothing.
	if err != nil {
		return nil
	}
	if lacking := size + a.reserveForDropped(size) - free; lacking > 0 {
		return fmt.Errorf("%s needs %s more free disk space, in order to keep its data and its older restore points too", a.c.Name, textfmt.Bytes(lacking))
	}
	return nil
}

// reserveForDropped returns the disk space that must stay free after a new undo point of the given
// size has been written.
func (a *Archive) reserveForDropped(size int64) int64 {
	data, flushBytes, undoBytes := a.c.Bytes(), a.flushedBytes(), int64(0)
	for _, p := range a.undoPoints() {
		if !p.Expires.IsZero() {
			undoBytes += p.Bytes
		}
	}
	if flushBytes+undoBytes == 0 {
		return retention.MinReserve(data)
	}
	// Pruning deletes older points as soon as they exceed retention.AllowedSpace. That happens if
	// the free space falls below the full reserve, or below the size of the points themselves.
	return max(retention.Reserve(data), flushBytes, undoBytes+size)
}

// KeepDropped makes a restore point from the RDB file that write produces, and returns the point's
// name. size is the file's length. dropped describes the file's content; its File is ignored.
// KeepDropped fails if the point does not fit on the disk, or if WhyNotKept gives a reason.
func (a *Archive) KeepDropped(ctx context.Context, kind Kind, dropped Replaced, size int64, write func(io.Writer) error) (name string, err error) {
	select {
	case a.savingDropped <- struct{}{}:
		defer func() { <-a.savingDropped }()
	case <-ctx.Done():
		return "", context.Cause(ctx)
	}
	if err := a.CheckSpace(size); err != nil {
		return "", err
	}
	dropped.File = filepath.Join(a.c.Dir, droppedFile)
	defer a.removeDroppedFile()
	out := diskReserveWriter{dir: a.c.Dir, reserve: a.reserveForDropped(size)}
	err = vfs.WriteFile(vfs.OS{}, dropped.File, func(to io.Writer) error {
		out.to = to
		return write(&out)
	})
	if err == nil {
		name, _, err = a.KeepReplaced(kind, dropped)
	}
	if err != nil {
		return "", err
	}
	kept := a.CanUndo(name)
	if !kept {
		return "", errors.New("there is too little free disk space on " + a.c.Name)
	}
	return name, nil
}

// removeDroppedFile deletes droppedFile, and the temporary file that a crash may have left while
// writing it.
func (a *Archive) removeDroppedFile() {
	if a.c.Dir == "" {
		return
	}
	for _, name := range []string{droppedFile, droppedFile + "~"} {
		vfs.RemoveAll(vfs.OS{}, filepath.Join(a.c.Dir, name)) // after an error, the next start tries again
	}
}

// Summaries describes this host's backups and the restore points that expire.
func (a *Archive) Summaries() (all []Summary) {
	for _, points := range [][]Point{a.flushPoints(), a.undoPoints(), a.backups()} {
		for _, p := range points {
			all = append(all, p.Summary)
		}
	}
	return all
}
