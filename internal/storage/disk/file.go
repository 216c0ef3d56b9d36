// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"

	"lateral/internal/base/cache"
	"lateral/internal/storage/vfs"
)

// A File gives read-only access to the elements that a Disk has left in its directory. It ignores
// Trust, and returns expired elements too.
type File struct {
	Path string // of elements.db
	// LastUsed is when a Disk last opened or closed the directory, or saw its peers change. It is zero
	// if that is unknown.
	LastUsed time.Time

	store  *boltStore // nil if elements.db is missing
	hidden floors
}

// retiredSuffix is added to the name of a file that no Disk may use again.
const retiredSuffix = ".imported"

// OpenFile opens and verifies the files of a region. It returns nil if dir has none. If a running Disk
// has them open, OpenFile fails, or reads a temporary copy if mayCopy is set.
func OpenFile(dir, region string, mayCopy bool) (*File, error) {
	f := &File{Path: filepath.Join(dir, elementsFile), hidden: floors{}}
	if until := readState(dir, region).Until; until != 0 {
		f.LastUsed = time.UnixMilli(until)
	}
	var err error
	f.store, err = openReadOnly(f.Path)
	if errors.Is(err, errLocked) && mayCopy {
		f.store, err = openCopy(f.Path)
	}
	switch {
	case errors.Is(err, fs.ErrNotExist) && f.LastUsed.IsZero():
		return nil, nil
	case ignoreMissing(err) != nil:
		return nil, fmt.Errorf("%s: %w", f.Path, err)
	}
	return f, nil
}

func openReadOnly(path string) (*boltStore, error) {
	s := &boltStore{path: path, storeStats: noContents()}
	options := s.options()
	options.ReadOnly = true
	err := guard(func() (err error) {
		if s.db, err = bbolt.Open(path, 0, options); err == nil {
			_, err = s.readAll()
		}
		return err
	})
	switch {
	case err == nil:
		return s, nil
	case errors.Is(err, berrors.ErrTimeout):
		return nil, errLocked
	case s.db == nil:
		s.abandon()
	default:
		s.close()
	}
	return nil, err
}

// openCopy opens a copy of a file that a running Disk has locked. The copy is corrupt if the Disk has
// reused pages while it was made.
func openCopy(path string) (*boltStore, error) {
	source, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer source.Close()
	copied, err := os.CreateTemp(filepath.Dir(path), "image")
	if err != nil {
		return nil, err
	}
	defer os.Remove(copied.Name())
	_, err = io.Copy(copied, source)
	if err := errors.Join(err, copied.Close()); err != nil {
		return nil, err
	}
	return openReadOnly(copied.Name())
}

// Exists reports whether the directory has an elements.db.
func (f *File) Exists() bool { return f.store != nil }

// IsEmpty reports whether the file has no elements.
func (f *File) IsEmpty() bool { return f.store == nil || f.store.live == 0 }

// Hide makes Lookup and Each skip the elements that a removal of many keys covers.
func (f *File) Hide(removal *cache.Change) {
	if k, ok := floorOf(removal); ok {
		f.hidden.raise(floor{k.op, strings.Clone(k.name)}, removal.Element.Stamp)
	}
}

func (f *File) isVisible(e *cache.Element) bool {
	return e.State == cache.Live && !f.hidden.covers(e, true)
}

// Lookup returns the element with the given key.
func (f *File) Lookup(key string) (e cache.Element, found bool, err error) {
	if f.IsEmpty() {
		return e, false, nil
	}
	e, record, err := f.store.record(key)
	return e, err == nil && record != nil && f.isVisible(&e), err
}

// Each calls visit for every element, in the order of the keys, and stops at the first error.
func (f *File) Each(visit func(e *cache.Element) error) (err error) {
	for last, more := "", !f.IsEmpty(); more && err == nil; more = last != "" {
		last, err = f.store.each("", last, listChunk, func(e *cache.Element, _ []byte, _ uint64) error {
			if !f.isVisible(e) {
				return nil
			}
			return visit(e)
		})
	}
	return err
}

// Close closes the file, which is empty from then on.
func (f *File) Close() {
	if f.store != nil {
		f.store.close()
		f.store = nil
	}
}

// Retire closes the file and durably renames it to elements.db.imported, where neither Open nor
// OpenFile finds it.
func (f *File) Retire() error {
	f.Close()
	dir := filepath.Dir(f.Path)
	err := ignoreMissing(os.Rename(f.Path, f.Path+retiredSuffix))
	if err == nil {
		err = ignoreMissing(os.Remove(filepath.Join(dir, stateFile)))
	}
	return errors.Join(err, vfs.OS{}.SyncDir(dir))
}
