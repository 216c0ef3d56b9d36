// SPDX-License-Identifier: Apache-2.0

// Package vfs abstracts the file system operations needed for durable state, so that tests can
// substitute a file system that loses unsynced data. It also frees large files gradually (reclaim.go).
//
// Files are created with mode 0600, and directories with mode 0700.
package vfs

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
)

// ErrLocked is returned by Lock while another process or node holds the lock.
var ErrLocked = errors.New("it is in use")

// Unlimited is the free space reported for a file system whose free space is unknown.
const Unlimited = 1 << 60

// An FS is a file system. It is safe for concurrent use. A file's contents are durable after Sync.
// Creating, renaming or removing a file is durable after SyncDir on its directory.
//
// After a failed Sync the data stays readable, even by the next process, but no later Sync makes it
// durable unless it is written again. A process must therefore rewrite anything that an earlier
// process may have left unsynced (rewrite.go).
type FS interface {
	// OpenFile takes the flags of os.OpenFile, except os.O_APPEND.
	OpenFile(path string, flag int) (File, error)
	Rename(from, to string) error
	// Link creates a hard link, like os.Link. The new path must not exist.
	Link(from, to string) error
	// Free returns the bytes that can still be written in a directory. That includes the space of
	// removed files that is still being freed.
	Free(dir string) (int64, error)
	// Remove removes a file or an empty directory.
	Remove(path string) error
	// ReadDir returns the sorted names in a directory.
	ReadDir(dir string) ([]string, error)
	// MkdirAll makes a directory and its parents, durably.
	MkdirAll(dir string) error
	SyncDir(dir string) error
	// Lock creates and locks a file. The lock is held until Close is called or the process exits.
	Lock(path string) (io.Closer, error)
}

// A File is an open file.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	Size() (int64, error)
	Truncate(size int64) error
	Sync() error
	// DropCache evicts the clean pages in a range from the page cache. A length of 0 means up to
	// the end of the file.
	DropCache(offset, length int64)
}

// OS is the file system of the machine. It frees large files gradually when they are removed or
// replaced (reclaim.go).
type OS struct{}

type osFile struct{ *os.File }

func (f osFile) Size() (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

func (OS) OpenFile(path string, flag int) (File, error) {
	f, err := os.OpenFile(path, flag, 0o600)
	if err != nil {
		return nil, err
	}
	return osFile{f}, nil
}

func (OS) Rename(from, to string) error { return RenameGradually(from, to) }
func (OS) Link(from, to string) error   { return os.Link(from, to) }
func (OS) Remove(path string) error     { return RemoveGradually(path) }

func (OS) ReadDir(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	names := make([]string, len(entries))
	for i, e := range entries {
		names[i] = e.Name()
	}
	return names, err
}

func (o OS) MkdirAll(dir string) error {
	_, err := os.Stat(dir)
	parent := filepath.Dir(dir)
	if !errors.Is(err, fs.ErrNotExist) || parent == dir {
		return err
	}
	if err := o.MkdirAll(parent); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return o.SyncDir(parent)
}

func (OS) SyncDir(dir string) error {
	if runtime.GOOS == "windows" { // Windows cannot sync a directory, and NTFS journals name changes
		return nil
	}
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// ReadFile returns the content of a file.
func ReadFile(fsys FS, path string) ([]byte, error) {
	f, err := fsys.OpenFile(path, os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		return nil, err
	}
	return io.ReadAll(io.NewSectionReader(f, 0, size))
}

// ReplaceFile atomically replaces the file at path with content. After a power failure the file has
// either its old or its new content.
func ReplaceFile(fsys FS, path string, content []byte) error {
	return WriteFile(fsys, path, func(to io.Writer) error {
		_, err := to.Write(content)
		return err
	})
}

// WriteFile atomically replaces the file at path with the output of write. It writes to a temporary
// file, syncs it, and renames it.
func WriteFile(fsys FS, path string, write func(io.Writer) error) error {
	temporary := path + "~"
	f, err := fsys.OpenFile(temporary, os.O_WRONLY|os.O_CREATE|os.O_TRUNC)
	if err != nil {
		return err
	}
	err = write(Incremental(io.NewOffsetWriter(f, 0), f.Sync))
	err = errors.Join(err, f.Sync(), f.Close())
	if err == nil {
		err = fsys.Rename(temporary, path)
	}
	if err != nil {
		fsys.Remove(temporary)
		return err
	}
	return fsys.SyncDir(filepath.Dir(path))
}

// Size returns the size of the file at path, in bytes.
func Size(fsys FS, path string) (int64, error) {
	f, err := fsys.OpenFile(path, os.O_RDONLY)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	return f.Size()
}

// RemoveAll removes a file, or a directory and everything in it. A missing path is not an error.
func RemoveAll(fsys FS, path string) error {
	err := fsys.Remove(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if !errors.Is(err, fs.ErrExist) { // ErrExist means that path is a directory that is not empty
		return err
	}
	names, err := fsys.ReadDir(path)
	for _, name := range names {
		err = errors.Join(err, RemoveAll(fsys, filepath.Join(path, name)))
	}
	return errors.Join(err, fsys.Remove(path))
}
