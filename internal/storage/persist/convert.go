// SPDX-License-Identifier: Apache-2.0

package persist

import (
	"errors"
	"io/fs"
	"os"
	"time"

	"lateral/internal/storage/vfs"
)

// The functions in this file let a node add keys from other files to its databases at startup.

// Inspect reads the files in dir as Store.Load does, but changes nothing. It also returns the number
// of the newest snapshot, which is 0 if there is none. A missing directory counts as empty.
func Inspect(fsys vfs.FS, dir string, open func(region string) Target) (_ Loaded, snapshot uint64, _ error) {
	s := New(Config{FS: unchangedFS{fsys}, Dir: dir})
	defer s.Abandon()
	l := s.newLoader(open)
	files, err := s.list()
	if errors.Is(err, fs.ErrNotExist) {
		return l.Loaded, 0, nil
	}
	if err == nil {
		err = l.load(files)
	}
	return l.Loaded, l.snapshotNumber, err
}

// An unchangedFS ignores the repairs that loading makes.
type unchangedFS struct{ vfs.FS }

func (unchangedFS) Remove(string) error  { return nil }
func (unchangedFS) SyncDir(string) error { return nil }

func (u unchangedFS) OpenFile(path string, _ int) (vfs.File, error) {
	f, err := u.FS.OpenFile(path, os.O_RDONLY)
	return unchangedFile{f}, err
}

type unchangedFile struct{ vfs.File }

func (unchangedFile) WriteAt(b []byte, _ int64) (int, error) { return len(b), nil }
func (unchangedFile) Truncate(int64) error                   { return nil }
func (unchangedFile) Sync() error                            { return nil }
func (unchangedFile) DropCache(int64, int64)                 {}

// SaveUnlogged stores changes that were made to the databases before Start, and so are in no log. It
// records that the databases have changed after the mark, and then waits until a snapshot is committed.
// If it fails, the snapshot may still be committed later.
func (s *Store) SaveUnlogged() error {
	q := &s.queue
	q.mu.Lock()
	q.latest.after = true
	q.end.markState = q.latest
	q.end.events++
	q.mu.Unlock()
	s.Compact()
	for s.Status().Snapshots == 0 {
		if err := s.lastFailure(); err != nil {
			return err
		}
		time.Sleep(writeEvery / 10)
	}
	return nil
}
