// SPDX-License-Identifier: Apache-2.0

package node

import (
	"errors"
	"io/fs"
	"sync/atomic"

	"lateral/internal/base/cache"
	"lateral/internal/ops/health"
	"lateral/internal/storage/vfs"
)

// A diskWarning is one entry of cache.PersistenceStatus.Warnings, with its cause.
type diskWarning struct {
	text  string
	cause cache.Cause
	// If dir is set, the warning disappears when that directory is removed. Otherwise it lasts
	// until the process exits.
	dir *asideDir
}

func unrestored(text string) diskWarning {
	return diskWarning{text: text, cause: cache.Cause{Code: health.Unrestored}}
}

// untilRemoved returns a copy of the warning that disappears once the operator has removed dir.
func (w diskWarning) untilRemoved(dir *asideDir) diskWarning {
	w.dir = dir
	return w
}

func (w diskWarning) addTo(st *cache.PersistenceStatus) {
	if w.dir != nil && w.dir.isRemoved() {
		return
	}
	if st.Causes == nil {
		st.Causes = map[string]cache.Cause{}
	}
	st.Warnings = append(st.Warnings, w.text)
	st.Causes[w.text] = w.cause
}

// An asideDir is a backup directory to which unusable data files have been moved, or are about to
// be moved.
type asideDir struct {
	fs   vfs.FS
	path string
	// seen is set once a check has found the directory. Only the goroutine that runs check accesses
	// it.
	seen bool

	checking, removed atomic.Bool
}

// isRemoved reports whether the last check found the directory removed, and starts another check in
// the background. It does no I/O itself, because a status request must not block on a hung disk.
func (d *asideDir) isRemoved() bool {
	if d.removed.Load() {
		return true
	}
	idle := d.checking.CompareAndSwap(false, true)
	if idle {
		go d.check()
	}
	return false
}

func (d *asideDir) check() {
	defer d.checking.Store(false)
	_, err := d.fs.ReadDir(d.path)
	d.seen = d.seen || err == nil
	d.removed.Store(d.seen && errors.Is(err, fs.ErrNotExist))
}
