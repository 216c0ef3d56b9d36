// SPDX-License-Identifier: Apache-2.0

// Package memfs is an in-memory disk with fault injection. A simulated power failure loses a random
// part of the unsynced data and may tear the last surviving write. The disk can also be full, slow,
// hung or corrupted.
//
// A failed sync behaves as it does on Linux. The bytes that it should have written are marked
// clean, so no later sync stores them unless they are rewritten. They remain readable from the page
// cache, even by the next process. After a power failure or a reboot, the file contains what the
// disk held before, or zeros if the lost write had extended the file.
//
// As with ext4 on Linux 6.12, the bytes of a lost append are not stored even when they are
// rewritten, unless they were first truncated or dropped from the page cache.
package memfs

import (
	"cmp"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"lateral/internal/storage/vfs"
)

// A Disk holds files across the simulated processes that mount it. Its methods are safe for
// concurrent use.
type Disk struct {
	mu         sync.Mutex // guards the non-atomic fields and all inodes
	boot       int        // incremented when processes are killed; invalidates older mounts
	names      map[string]*inode
	durable    map[string]*inode // the directory entries as of each directory's last sync
	unsynced   []nameChange      // the changes that turn durable into names, oldest first
	locks      map[string]bool
	capacity   int64 // 0 is unlimited
	syncDelay  time.Duration
	failure    error
	resumed    chan struct{} // nil unless the disk hangs
	firstFault time.Time     // see FirstFault
	syncs      int

	syncFailure error // see SetSyncFailure

	isUnmounted atomic.Bool

	writeDelay atomic.Int64
	loadDelay  atomic.Int64
}

// A nameChange is a change to the directory entries. It renames an inode, creates a name if from is
// empty, or removes a name if to is empty.
type nameChange struct {
	from, to string
	inode    *inode
}

// New returns an empty disk.
func New() *Disk {
	return &Disk{names: map[string]*inode{}, durable: map[string]*inode{}, locks: map[string]bool{}}
}

// Mount returns a file system for one simulated process. After the next Kill, PowerFail or Reboot,
// every operation on it fails, so the process's goroutines can be shut down without changing the
// disk.
func (d *Disk) Mount() vfs.FS {
	d.mu.Lock()
	defer d.mu.Unlock()
	return mount{d, d.boot}
}

// Kill simulates the death of all processes that have mounted the disk. Their writes stay in the
// page cache, and unsynced writes remain unsynced.
func (d *Disk) Kill() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.killLocked()
}

func (d *Disk) killLocked() {
	d.boot++
	clear(d.locks)
	d.resumeLocked()
}

// PowerFail kills all processes and loses unsynced data. A random prefix of the unsynced directory
// changes survives, as does a random prefix of each file's unsynced writes.
func (d *Disk) PowerFail(random *rand.Rand) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.killLocked()
	for _, r := range d.unsynced[:random.IntN(len(d.unsynced)+1)] {
		r.apply(d.durable)
	}
	d.names, d.unsynced = maps.Clone(d.durable), nil
	for _, name := range slices.Sorted(maps.Keys(d.names)) {
		d.names[name].powerFail(random)
	}
}

// Reboot simulates a clean shutdown and restart. It kills all processes, syncs all directories and
// files, and empties the page cache.
func (d *Disk) Reboot() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.killLocked()
	d.durable, d.unsynced = maps.Clone(d.names), nil
	for _, n := range d.names {
		if cmp.Or(d.failure, d.syncFailure) != nil {
			n.failSync()
		} else {
			n.sync()
		}
		n.dropCache()
	}
}

// EvictCleanPages drops the cached bytes that failed syncs did not store, so that reads return what
// the disk holds. A real kernel may do this at any time.
func (d *Disk) EvictCleanPages() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, n := range d.names {
		n.evict(0, len(n.data))
	}
}

// SetCapacity limits the total size of all files. Zero means unlimited.
func (d *Disk) SetCapacity(bytes int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.capacity = bytes
}

// SetWriteDelay sets how long each write takes.
func (d *Disk) SetWriteDelay(delay time.Duration) { d.writeDelay.Store(int64(delay)) }

// SetLoadDelay delays the next read of a snapshot or log file, to simulate a large file. It does
// nothing on a disk without such files, where the delay would hit a running process instead.
func (d *Disk) SetLoadDelay(delay time.Duration) {
	d.loadDelay.Store(0)
	for path := range d.Files() {
		if isDataFile(path) {
			d.loadDelay.Store(int64(delay))
		}
	}
}

func isDataFile(path string) bool {
	return filepath.Ext(path) == ".snapshot" || filepath.Ext(path) == ".log"
}

// SetDelay sets how long each sync takes.
func (d *Disk) SetDelay(delay time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.syncDelay = delay
}

// SetFailure makes all file writes and file syncs fail with err. A nil error makes them succeed
// again.
func (d *Disk) SetFailure(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failure = err
}

// SetSyncFailure simulates a thin-provisioned volume whose pool is full. Writes succeed, because
// they only reach the page cache, but every sync that has bytes to write fails with err. A nil
// error makes syncs succeed again.
func (d *Disk) SetSyncFailure(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.syncFailure = err
}

// Hang blocks all writes and syncs. Blocked calls continue after Repair, or fail at the next Kill
// or PowerFail.
func (d *Disk) Hang() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.resumed == nil {
		d.resumed = make(chan struct{})
	}
}

// Repair undoes Hang, SetFailure, SetSyncFailure and SetCapacity.
func (d *Disk) Repair() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.capacity, d.failure, d.syncFailure, d.firstFault = 0, nil, nil, time.Time{}
	d.resumeLocked()
}

// SetUnmounted simulates a lazy unmount, or its end: all paths appear to lead to another disk, and open
// files keep working.
func (d *Disk) SetUnmounted(isUnmounted bool) { d.isUnmounted.Store(isUnmounted) }

// DiskOf lets vfs.Pin notice SetUnmounted.
func (d *Disk) DiskOf(string) (vfs.Disk, error) {
	if d.isUnmounted.Load() {
		return vfs.Disk{Device: 1}, nil
	}
	return vfs.Disk{}, nil
}

// FirstFault returns the first time since the last Repair that a write or sync hung, failed or ran
// out of space. It returns the zero time if that has not happened.
func (d *Disk) FirstFault() time.Time {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.firstFault
}

func (d *Disk) faultLocked() {
	if d.firstFault.IsZero() {
		d.firstFault = time.Now()
	}
}

func (d *Disk) resumeLocked() {
	if d.resumed != nil {
		close(d.resumed)
		d.resumed = nil
	}
}

// awaitResume blocks while the disk is hung.
func (d *Disk) awaitResume() {
	d.mu.Lock()
	resumed := d.resumed
	if resumed != nil {
		d.faultLocked()
	}
	d.mu.Unlock()
	if resumed != nil {
		<-resumed
	}
}

// Corrupt inverts one byte of a file.
func (d *Disk) Corrupt(path string, offset int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	n := d.names[path]
	n.sync()
	n.data[offset] ^= 0xff
	if n.onDisk != nil {
		n.onDisk[offset] = n.data[offset]
	}
}

// Clone returns a disk with copies of the files.
func (d *Disk) Clone() *Disk {
	d.mu.Lock()
	defer d.mu.Unlock()
	c := New()
	for name, n := range d.names {
		c.names[name] = &inode{dir: n.dir, data: slices.Clone(n.data)}
	}
	c.durable = maps.Clone(c.names)
	return c
}

// Files returns the sizes of all files by their paths.
func (d *Disk) Files() map[string]int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	sizes := map[string]int64{}
	for name, n := range d.names {
		if !n.dir {
			sizes[name] = int64(len(n.data))
		}
	}
	return sizes
}

// Used returns the total size of all files, in bytes.
func (d *Disk) Used() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.used()
}

// Syncs returns the number of successful file syncs.
func (d *Disk) Syncs() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.syncs
}

func (d *Disk) used() (bytes int64) {
	counted := map[*inode]bool{}
	for _, n := range d.names {
		if !counted[n] {
			bytes += int64(len(n.data))
		}
		counted[n] = true
	}
	return bytes
}

func (d *Disk) changeName(r nameChange) {
	r.apply(d.names)
	d.unsynced = append(d.unsynced, r)
}

func (r nameChange) apply(names map[string]*inode) {
	delete(names, r.from)
	if r.to != "" {
		names[r.to] = r.inode
	}
}

func (d *Disk) children(dir string) (names []string) {
	for name := range d.names {
		if name != dir && filepath.Dir(name) == dir {
			names = append(names, filepath.Base(name))
		}
	}
	slices.Sort(names)
	return names
}

// A mount is one simulated process's view of a Disk. It is valid while mounted equals Disk.boot.
type mount struct {
	*Disk
	mounted int
}

// do runs f with the disk locked. If the mount's process has been killed, do fails with EIO
// instead.
func (m mount) do(op, path string, f func() error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	var err error = syscall.EIO
	if m.mounted == m.boot {
		err = f()
	}
	if err != nil {
		return &fs.PathError{Op: op, Path: path, Err: err}
	}
	return nil
}

func (m mount) awaitSync() {
	m.mu.Lock()
	delay := m.syncDelay
	m.mu.Unlock()
	time.Sleep(delay)
	m.awaitResume()
}

func (m mount) OpenFile(path string, flag int) (f vfs.File, err error) {
	err = m.do("open", path, func() error {
		n := m.names[path]
		switch {
		case n != nil && flag&os.O_EXCL != 0:
			return fs.ErrExist
		case n != nil && flag&os.O_TRUNC != 0:
			n.change(write{truncates: true})
		case n != nil:
		case m.locks[path] && m.names[filepath.Dir(path)] != nil:
			n = new(inode) // a lock file exists while it is locked
		case flag&os.O_CREATE == 0, m.names[filepath.Dir(path)] == nil:
			return fs.ErrNotExist
		default:
			n = new(inode)
			m.changeName(nameChange{to: path, inode: n})
		}
		f = file{m, path, n}
		return nil
	})
	return f, err
}

func (m mount) Rename(from, to string) error {
	return m.do("rename", from, func() error {
		n := m.names[from]
		if n == nil {
			return fs.ErrNotExist
		}
		if n.dir {
			return syscall.EISDIR // not simulated
		}
		m.changeName(nameChange{from, to, n})
		return nil
	})
}

func (m mount) Link(from, to string) error {
	return m.do("link", from, func() error {
		switch {
		case m.names[from] == nil, m.names[filepath.Dir(to)] == nil:
			return fs.ErrNotExist
		case m.names[to] != nil:
			return fs.ErrExist
		}
		m.changeName(nameChange{to: to, inode: m.names[from]})
		return nil
	})
}

func (m mount) Free(dir string) (free int64, err error) {
	err = m.do("statfs", dir, func() error {
		free = max(cmp.Or(m.capacity, vfs.Unlimited)-m.used(), 0)
		return nil
	})
	return free, err
}

func (m mount) Remove(path string) error {
	return m.do("remove", path, func() error {
		if m.names[path] == nil {
			return fs.ErrNotExist
		}
		if len(m.children(path)) > 0 {
			return syscall.ENOTEMPTY
		}
		m.changeName(nameChange{from: path})
		return nil
	})
}

func (m mount) ReadDir(dir string) (names []string, err error) {
	err = m.do("readdir", dir, func() error {
		if m.names[dir] == nil {
			return fs.ErrNotExist
		}
		names = m.children(dir)
		return nil
	})
	return names, err
}

func (m mount) MkdirAll(dir string) error {
	return m.do("mkdir", dir, func() error {
		for ; m.names[dir] == nil; dir = filepath.Dir(dir) {
			m.names[dir] = &inode{dir: true}
			m.durable[dir] = m.names[dir]
		}
		return nil
	})
}

func (m mount) SyncDir(dir string) error {
	m.awaitSync()
	return m.do("sync", dir, func() error {
		m.unsynced = slices.DeleteFunc(m.unsynced, func(r nameChange) bool {
			inDir := filepath.Dir(r.from) == dir || filepath.Dir(r.to) == dir
			if inDir {
				r.apply(m.durable)
			}
			return inDir
		})
		return nil
	})
}

type lock struct {
	m    mount
	path string
}

func (m mount) Lock(path string) (io.Closer, error) {
	err := m.do("lock", path, func() error {
		if m.locks[path] {
			return vfs.ErrLocked
		}
		m.locks[path] = true
		return nil
	})
	if err != nil {
		return nil, err
	}
	return lock{m, path}, nil
}

func (l lock) Close() error {
	return l.m.do("unlock", l.path, func() error {
		delete(l.m.locks, l.path)
		return nil
	})
}
