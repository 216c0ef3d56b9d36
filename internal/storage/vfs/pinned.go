// SPDX-License-Identifier: Apache-2.0

package vfs

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// ErrOtherDisk is returned by a Pinned file system if its directory's path leads to another disk.
var ErrOtherDisk = errors.New("the path leads to another disk than at the start, as after an unmount")

// A Pinned is a file system that keeps one directory on the disk where it was found. If that disk is unmounted,
// or another is mounted over it, the same path leads elsewhere, and files that were written there would be
// hidden after the next boot. Every change in the directory then fails. Open files keep working.
type Pinned struct {
	FS
	dir    string
	diskOf func(path string) (Disk, error)
	disk   Disk
}

// A Disk says where a file is stored.
type Disk struct {
	Device uint64
	Mount  uint64 // tells apart the bind mounts of one device; 0 if it is not known
	Inode  uint64
}

// Pin pins an existing directory. It returns fsys itself if fsys cannot tell on which disk a path is.
func Pin(fsys FS, dir string) FS {
	locator, canLocate := fsys.(interface{ DiskOf(string) (Disk, error) })
	if !canLocate {
		return fsys
	}
	disk, err := locator.DiskOf(dir)
	if err != nil {
		return fsys
	}
	return &Pinned{FS: fsys, dir: filepath.Clean(dir), diskOf: locator.DiskOf, disk: disk}
}

// IsOS reports whether fsys is the operating system's file system.
func IsOS(fsys FS) bool {
	if p, isPinned := fsys.(*Pinned); isPinned {
		fsys = p.FS
	}
	_, isOS := fsys.(OS)
	return isOS
}

// CheckDisk returns ErrOtherDisk if path is in the directory that fsys pins, and that directory's path leads to
// another disk. A directory that is gone counts as being where it would be created.
func CheckDisk(fsys FS, path string) error {
	p, isPinned := fsys.(*Pinned)
	if !isPinned || !strings.HasPrefix(filepath.Clean(path)+string(filepath.Separator), p.dir+string(filepath.Separator)) {
		return nil
	}
	at := p.dir
	disk, err := p.diskOf(at)
	for errors.Is(err, fs.ErrNotExist) && at != filepath.Dir(at) {
		at = filepath.Dir(at)
		disk, err = p.diskOf(at)
	}
	// A disk that is mounted again has a new mount, but the same directory. Other errors are left to the
	// operation itself.
	if err != nil || (disk.Device == p.disk.Device && (disk.Mount == p.disk.Mount || disk.Inode == p.disk.Inode)) {
		return nil
	}
	return &fs.PathError{Op: "use", Path: p.dir, Err: ErrOtherDisk}
}

func (p *Pinned) OpenFile(path string, flag int) (File, error) {
	if flag != os.O_RDONLY {
		if err := CheckDisk(p, path); err != nil {
			return nil, err
		}
	}
	return p.FS.OpenFile(path, flag)
}

func (p *Pinned) Lock(path string) (io.Closer, error) {
	if err := CheckDisk(p, path); err != nil {
		return nil, err
	}
	return p.FS.Lock(path)
}

func (p *Pinned) Rename(from, to string) error {
	return p.ifInPlace(to, func() error { return p.FS.Rename(from, to) })
}

func (p *Pinned) Link(from, to string) error {
	return p.ifInPlace(to, func() error { return p.FS.Link(from, to) })
}

func (p *Pinned) Remove(path string) error {
	return p.ifInPlace(path, func() error { return p.FS.Remove(path) })
}

func (p *Pinned) MkdirAll(dir string) error {
	return p.ifInPlace(dir, func() error { return p.FS.MkdirAll(dir) })
}

func (p *Pinned) ifInPlace(path string, change func() error) error {
	if err := CheckDisk(p, path); err != nil {
		return err
	}
	return change()
}
