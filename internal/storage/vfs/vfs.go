// SPDX-License-Identifier: Apache-2.0

// Package vfs is the part of a file system that durable state needs, so that tests can replace it
// by one that loses what was not synced.
//
// What is created is private: files have the mode 0600, and directories 0700.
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

// Unlimited is the free space of a file system that does not report it.
const Unlimited = 1 << 60

// An FS may be used concurrently. A file's content is durable after Sync, and its name, like a
// rename or a removal, after SyncDir of its directory.
//
// The bytes of a failed Sync stay readable, also for the next process, but no later Sync makes them durable unless
// they are written again. So a process must write again whatever an earlier one may have left unsynced (rewrite.go).
type FS interface {
	// OpenFile takes the flags of os.OpenFile, except os.O_APPEND.
	OpenFile(path string, flag int) (File, error)
	Rename(from, to string) error
	// Link gives a file a second name, which must be new.
	Link(from, to string) error
	// Free returns the bytes that can still be written in a directory.
	Free(dir string) (int64, error)
	// Remove removes a file or an empty directory.
	Remove(path string) error
	// ReadDir returns the sorted names in a directory.
	ReadDir(dir string) ([]string, error)
	// MkdirAll makes a directory and its parents, durably.
	MkdirAll(dir string) error
	SyncDir(dir string) error
	// Lock creates and locks a file, until Close or the end of the process.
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
	// DropCache evicts the clean pages of a range from the page cache. With a length of 0 it reaches to the end.
	DropCache(offset, length int64)
}

// OS is the file system of the machine.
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

func (OS) Rename(from, to string) error { return os.Rename(from, to) }
func (OS) Link(from, to string) error   { return os.Link(from, to) }
func (OS) Remove(path string) error     { return os.Remove(path) }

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
	if runtime.GOOS == "windows" { // it cannot flush a directory, and NTFS journals names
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

// ReplaceFile leaves the old or the new content after a power failure.
func ReplaceFile(fsys FS, path string, content []byte) error {
	return WriteFile(fsys, path, func(to io.Writer) error {
		_, err := to.Write(content)
		return err
	})
}

// WriteFile is ReplaceFile for content that a function writes.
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

// Size returns that of a file.
func Size(fsys FS, path string) (int64, error) {
	f, err := fsys.OpenFile(path, os.O_RDONLY)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	return f.Size()
}

// RemoveAll removes a file, or a directory with all that is in it. A missing one is no error.
func RemoveAll(fsys FS, path string) error {
	err := fsys.Remove(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if !errors.Is(err, fs.ErrExist) { // which stands for a directory that is not empty
		return err
	}
	names, err := fsys.ReadDir(path)
	for _, name := range names {
		err = errors.Join(err, RemoveAll(fsys, filepath.Join(path, name)))
	}
	return errors.Join(err, fsys.Remove(path))
}
