// SPDX-License-Identifier: Apache-2.0

package raftlog

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"lateral/internal/storage/vfs"
)

// Kinds and suffixes of files.
const (
	kindLog      = "log"
	kindSnapshot = "snap"

	suffixUnfinished = "~"
	suffixDamaged    = ".damaged"
	suffixSetAside   = ".old"
)

// A fileName is the parsed name of a log or snapshot file, such as 7.log or 8.snap~.
type fileName struct {
	number       uint64
	kind, suffix string
}

func (n fileName) String() string { return fmt.Sprintf("%d.%s%s", n.number, n.kind, n.suffix) }

func (n fileName) with(suffix string) fileName { return fileName{n.number, n.kind, suffix} }

func parseName(text string) (fileName, bool) {
	digits, _, _ := strings.Cut(text, ".")
	number, err := strconv.ParseUint(digits, 10, 63)
	for _, kind := range []string{kindLog, kindSnapshot} {
		for _, suffix := range []string{"", suffixUnfinished, suffixDamaged, suffixSetAside} {
			if n := (fileName{number, kind, suffix}); err == nil && n.String() == text {
				return n, true
			}
		}
	}
	return fileName{}, false
}

// A directory manages the files of one member. The log writer and a concurrent snapshot writer
// share it.
type directory struct {
	fs  vfs.FS
	dir string

	mu sync.Mutex
	// sizes of the files of the current state, without preallocated zeros; guarded by mu
	sizes map[fileName]int64
}

func (d *directory) path(n fileName) string { return filepath.Join(d.dir, n.String()) }

// list returns the files in the order of their numbers.
func (d *directory) list() (names []fileName, err error) {
	texts, err := d.fs.ReadDir(d.dir)
	for _, text := range texts {
		if n, ok := parseName(text); ok {
			names = append(names, n)
		}
	}
	slices.SortStableFunc(names, func(a, b fileName) int { return cmp.Compare(a.number, b.number) })
	return names, err
}

func (d *directory) create(n fileName) (*recordWriter, error) {
	file, err := d.fs.OpenFile(d.path(n.with(suffixUnfinished)), os.O_RDWR|os.O_CREATE|os.O_TRUNC)
	if err != nil {
		return nil, err
	}
	return newRecordWriter(file), nil
}

// publish renames an unfinished file to its final name, and syncs the directory.
func (d *directory) publish(n fileName) error {
	if err := d.fs.Rename(d.path(n.with(suffixUnfinished)), d.path(n)); err != nil {
		return err
	}
	return d.fs.SyncDir(d.dir)
}

// removeBefore deletes the files whose number is below limit, except those marked as damaged or
// old. If keep is set, it appends ".old" to finished files instead of deleting them. Errors are
// ignored: a leftover file is harmless, and the next call tries again.
func (d *directory) removeBefore(limit uint64, keep bool) {
	names, _ := d.list()
	for _, n := range names {
		switch {
		case n.number >= limit, n.suffix == suffixDamaged, n.suffix == suffixSetAside:
		case keep && n.suffix == "":
			d.fs.Rename(d.path(n), d.path(n.with(suffixSetAside)))
		default:
			d.fs.Remove(d.path(n))
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for n := range d.sizes {
		if n.number < limit {
			delete(d.sizes, n)
		}
	}
}

// addSuffix appends suffix to the name of every file that has no suffix, and returns how many files
// it renamed.
func (d *directory) addSuffix(suffix string) (marked int, err error) {
	names, err := d.list()
	if err != nil {
		return 0, err
	}
	for _, n := range names {
		if n.suffix != "" {
			continue
		}
		if err := d.fs.Rename(d.path(n), d.path(n.with(suffix))); err != nil {
			return marked, err
		}
		marked++
	}
	if marked == 0 {
		return 0, nil
	}
	return marked, d.fs.SyncDir(d.dir)
}

func (d *directory) setSize(n fileName, size int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.sizes[n] = size
}

// Size returns the sizes of the snapshot and of the logs, in bytes. It may be called from any
// goroutine.
func (d *directory) Size() (snapshot, logs int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for n, size := range d.sizes {
		if n.kind == kindSnapshot {
			snapshot += size
		} else {
			logs += size
		}
	}
	return snapshot, logs
}

// SetAside appends ".old" to the name of each file in dir that has no suffix yet, so that Open
// ignores it. It reports whether it renamed any.
func SetAside(fsys vfs.FS, dir string) (found bool, err error) {
	marked, err := (&directory{fs: fsys, dir: dir}).addSuffix(suffixSetAside)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return marked > 0, err
}
