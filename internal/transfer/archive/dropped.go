// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"errors"
	"io"
	"path/filepath"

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

// KeepDropped makes a restore point from the RDB file that write produces, and returns the point's
// name. dropped describes the file's content; its File is ignored. KeepDropped fails if the point
// does not fit on the disk, or if WhyNotKept gives a reason.
func (a *Archive) KeepDropped(ctx context.Context, kind Kind, dropped Replaced, write func(io.Writer) error) (name string, err error) {
	select {
	case a.savingDropped <- struct{}{}:
		defer func() { <-a.savingDropped }()
	case <-ctx.Done():
		return "", context.Cause(ctx)
	}
	if err := (vfs.OS{}).MkdirAll(a.c.Dir); err != nil {
		return "", err
	}
	dropped.File = filepath.Join(a.c.Dir, droppedFile)
	defer a.removeDroppedFile()
	out := diskReserveWriter{dir: a.c.Dir, reserve: retention.MinReserve(a.c.Bytes())}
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
