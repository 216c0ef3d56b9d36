// SPDX-License-Identifier: Apache-2.0

package node

import (
	"errors"
	"io/fs"
	"sync/atomic"

	"lateral/cache"
	"lateral/internal/ops/health"
	"lateral/internal/storage/vfs"
)

// A diskWarning is one of the Warnings of cache.PersistenceStatus.
type diskWarning struct {
	text  string
	cause cache.Cause
	dir   *asideDir // nil if it lasts as long as the process
}

func unrestored(text string) diskWarning {
	return diskWarning{text: text, cause: cache.Cause{Code: health.Unrestored}}
}

// untilRemoved returns a warning that ends when the operator has removed a directory.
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

// An asideDir has files that were set aside, or is about to.
type asideDir struct {
	fs   vfs.FS
	path string
	seen bool // it has existed; belongs to the goroutine that has set checking

	checking, removed atomic.Bool
}

// isRemoved returns the result of the last check, and begins the next. A status must not wait for a disk that hangs.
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
