// SPDX-License-Identifier: Apache-2.0

package persist

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"lateral/internal/base/sleep"
	"lateral/internal/storage/vfs"
)

// Writes to an open file still succeed after the file has been deleted, so the writer has to look
// for its files by name. The regions are in memory, and a new snapshot replaces whatever is gone.

// deletionCheckEvery is how often the writer checks that its files exist.
const deletionCheckEvery = time.Second

// noticeDeletion starts over with a new log and snapshot if a file that a restart would need has
// been deleted or replaced.
func (w *writer) noticeDeletion() {
	w.checkedAt = time.Now()
	// Files that an unmount has hidden are not deleted. Keep the open log, which is still on the right disk.
	misplaced := vfs.CheckDisk(w.c.FS, w.c.Dir)
	w.mu.Lock()
	w.misplaced = misplaced
	w.mu.Unlock()
	if misplaced != nil {
		return
	}
	if w.c.RepairDir != nil {
		w.dirFailure = w.c.RepairDir()
	}
	if w.log == nil {
		return
	}
	if w.isMissing(w.boundPath()) {
		sleep.Wake(w.boundChanged)
	}
	lost := ""
	if i := slices.IndexFunc(w.needed, w.isMissing); i >= 0 {
		lost = w.needed[i]
	}
	if !w.log.isAtPath(w.c.FS) {
		lost = w.log.path
	}
	if lost == "" {
		return
	}
	if w.isMissing(lost) {
		w.queue.drop()
	} else {
		w.Supersede() // somebody has put another file there, and may want to keep it
	}
	w.noticeOverflow()
	// Number the new files above any foreign files, which a restart would otherwise prefer.
	files, _ := w.list()
	for _, f := range files {
		w.number = max(w.number, f.number)
	}
	if w.c.Deleted != nil {
		w.c.Deleted(filepath.Base(lost))
	}
}

func (s *Store) isMissing(path string) bool {
	_, err := vfs.Size(s.c.FS, path)
	return errors.Is(err, fs.ErrNotExist)
}

// isAtPath reports whether the file's path still leads to everything that was written to the file.
// It returns true if the disk cannot tell, because the next write reports a failing disk.
func (f *file) isAtPath(fsys vfs.FS) bool {
	atPath, err := fsys.OpenFile(f.path, os.O_RDONLY)
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	defer atPath.Close()
	// A padded log keeps its size for many blocks, so compare the end of the last block instead.
	const compared = 4 << 10
	from := max(f.size-compared, 0)
	want, got := make([]byte, f.size-from), make([]byte, f.size-from)
	_, openErr := f.ReadAt(want, from)
	_, pathErr := atPath.ReadAt(got, from)
	if err := errors.Join(openErr, pathErr); err != nil {
		return !errors.Is(err, io.EOF)
	}
	return bytes.Equal(got, want)
}

// closeDeleted closes the tail files that have been deleted, so that they are created again.
func (t *tail) closeDeleted() {
	if time.Since(t.checkedAt) < deletionCheckEvery {
		return
	}
	t.checkedAt = time.Now()
	if vfs.CheckDisk(t.store.c.FS, t.store.c.Dir) != nil {
		return
	}
	for i, f := range t.files {
		if f.file != nil && !f.isAtPath(t.store.c.FS) {
			f.Close()
			t.files[i] = tailFile{}
		}
	}
}
