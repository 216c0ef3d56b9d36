// SPDX-License-Identifier: Apache-2.0

package memfs

import (
	"bytes"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"syscall"
	"time"
)

// An inode normally keeps no second copy of what is durable, because tests write logs of many megabytes. Undoing the
// unsynced changes gives the durable content instead.
type inode struct {
	dir      bool
	data     []byte       // the page cache, which is what reads return
	unsynced []undoRecord // since the last sync, in order

	// onDisk is the durable content while a failed sync has left bytes that are only in the page cache. Otherwise it is nil.
	onDisk []byte
	// stuck marks the bytes that a failed sync was to store for the first time. No sync stores them, even
	// if they are written again, until they have left the page cache. Bytes beyond its length are not stuck.
	stuck []bool
}

// A undoRecord has what it takes to undo a write.
type undoRecord struct {
	offset, length int // of the bytes that were written
	truncates      bool
	oldSize        int
	oldBytes       []byte // that were overwritten or cut off at the offset
}

// A write puts bytes at an offset, or makes that the size.
type write struct {
	offset    int64
	bytes     []byte
	truncates bool
}

func (w write) applyTo(data []byte) []byte {
	end := int(w.offset) + len(w.bytes)
	if end > cap(data) {
		data = slices.Grow(data, max(end-len(data), len(data))) // append alone would copy a long log five times
	}
	data = append(data, make([]byte, max(end-len(data), 0))...)
	if w.truncates {
		return data[:end]
	}
	copy(data[w.offset:], w.bytes)
	return data
}

func (n *inode) change(w write) {
	c := undoRecord{offset: int(w.offset), length: len(w.bytes), truncates: w.truncates, oldSize: len(n.data)}
	lost := n.data[min(c.offset, c.oldSize):]
	if !w.truncates {
		lost = lost[:min(c.length, len(lost))]
	}
	c.oldBytes = slices.Clone(lost)
	n.data = w.applyTo(n.data)
	n.stuck = n.stuck[:min(len(n.stuck), len(n.data))]
	n.unsynced = append(n.unsynced, c)
}

// undo takes the last change back, and returns its write.
func (n *inode) undo() write {
	last := len(n.unsynced) - 1
	c := n.unsynced[last]
	w := write{offset: int64(c.offset), bytes: slices.Clone(n.data[c.offset:][:c.length]), truncates: c.truncates}
	n.data = write{offset: int64(c.oldSize), truncates: true}.applyTo(n.data)
	copy(n.data[min(c.offset, c.oldSize):], c.oldBytes)
	n.unsynced = n.unsynced[:last]
	return w
}

// undoAll takes all unsynced changes back, and returns their writes in the original order.
func (n *inode) undoAll() []write {
	writes := make([]write, len(n.unsynced))
	for i := range slices.Backward(writes) {
		writes[i] = n.undo()
	}
	return writes
}

// isDirty reports whether a sync would have bytes to write.
func (n *inode) isDirty() bool {
	return slices.ContainsFunc(n.unsynced, func(c undoRecord) bool { return c.length > 0 })
}

func (n *inode) sync() {
	if n.onDisk == nil {
		n.unsynced = nil
		return
	}
	for _, w := range n.undoAll() {
		n.data, n.onDisk = w.applyTo(n.data), w.applyTo(n.onDisk)
	}
	for i, stuck := range n.stuck {
		if stuck {
			n.onDisk[i] = 0
		}
	}
	if bytes.Equal(n.data, n.onDisk) && !slices.Contains(n.stuck, true) {
		n.onDisk, n.stuck = nil, nil
	}
}

// failSync marks the unsynced writes as clean without storing them. The size of the file does reach the disk, because
// it is metadata, so the bytes of a lost append read as zeros after a reboot.
//
// Linux loses whole pages, and a later write to a page saves all of it. Here only the bytes that are written again are
// saved, so that a test with small records finds the same faults as one with large records.
func (n *inode) failSync() {
	writes := n.undoAll()
	if n.onDisk == nil {
		n.onDisk = append([]byte{}, n.data...)
	}
	for _, w := range writes {
		n.data = w.applyTo(n.data)
		n.onDisk = resized(n.onDisk, len(n.data))
		n.stuck = resized(n.stuck, len(n.data))
		for i := int(w.offset); i < int(w.offset)+len(w.bytes); i++ {
			n.stuck[i] = n.onDisk[i] == 0 // a zero stands for a block that the disk has never stored
		}
	}
}

// resized cuts a slice off, or extends it with zeros.
func resized[T any](s []T, size int) []T {
	return append(s[:min(size, len(s))], make([]T, max(size-len(s), 0))...)
}

// evict drops the clean bytes of a range from the page cache.
func (n *inode) evict(from, to int) {
	if n.onDisk == nil {
		return
	}
	dirty := n.undoAll()
	to = min(to, len(n.data))
	from = min(from, to)
	copy(n.data[from:to], n.onDisk[from:to])
	clear(n.stuck[min(from, len(n.stuck)):min(to, len(n.stuck))])
	for _, w := range dirty {
		n.change(w)
	}
}

// dropCache forgets the bytes that failed syncs have left in the page cache. The inode has no unsynced changes.
func (n *inode) dropCache() {
	if n.onDisk != nil {
		n.data, n.onDisk, n.stuck = n.onDisk, nil, nil
	}
}

func (n *inode) powerFail(random *rand.Rand) {
	writes := n.undoAll()
	n.dropCache()
	writes = writes[:random.IntN(len(writes)+1)]
	for i, w := range writes {
		if i == len(writes)-1 {
			w.tear(random, n.data)
		}
		n.data = w.applyTo(n.data)
	}
}

// tear leaves a write whole, cuts it short, or loses its beginning or its end: a file system may store the size
// before the data, and a disk its sectors in any order. The lost part keeps the file's old bytes, or zeros beyond them.
func (w *write) tear(random *rand.Rand, old []byte) {
	lose := func(from, to int) {
		clear(w.bytes[from:to])
		copy(w.bytes[from:to], old[min(int(w.offset)+from, len(old)):])
	}
	cut := random.IntN(len(w.bytes) + 1)
	switch random.IntN(4) {
	case 0:
		w.bytes = w.bytes[:cut]
	case 1:
		lose(cut, len(w.bytes))
	case 2:
		lose(0, cut)
	}
}

type file struct {
	m     mount
	path  string
	inode *inode
}

func (f file) ReadAt(p []byte, offset int64) (n int, err error) {
	if kind := filepath.Ext(f.path); kind == ".snapshot" || kind == ".log" {
		time.Sleep(time.Duration(f.m.loadDelay.Swap(0)))
	}
	failed := f.m.do("read", f.path, func() error {
		n, err = bytes.NewReader(f.inode.data).ReadAt(p, offset)
		return nil
	})
	if failed != nil {
		return 0, failed
	}
	return n, err
}

func (f file) WriteAt(p []byte, offset int64) (n int, err error) {
	time.Sleep(time.Duration(f.m.writeDelay.Load()))
	f.m.awaitResume()
	err = f.m.do("write", f.path, func() error {
		if f.m.failure != nil {
			f.m.faultLocked()
			return f.m.failure
		}
		n = len(p)
		if f.m.capacity > 0 {
			room := max(f.m.capacity-f.m.used(), 0) + int64(len(f.inode.data)) - offset
			n = int(min(int64(n), max(room, 0)))
		}
		f.inode.change(write{offset: offset, bytes: p[:n]})
		if n < len(p) {
			f.m.faultLocked()
			return syscall.ENOSPC
		}
		return nil
	})
	return n, err
}

func (f file) Size() (size int64, err error) {
	err = f.m.do("stat", f.path, func() error {
		size = int64(len(f.inode.data))
		return nil
	})
	return size, err
}

func (f file) Truncate(size int64) error {
	return f.m.do("truncate", f.path, func() error {
		f.inode.change(write{offset: size, truncates: true})
		return nil
	})
}

func (f file) Sync() error {
	f.m.awaitSync()
	return f.m.do("sync", f.path, func() error {
		failure := f.m.failure
		if failure == nil && f.inode.isDirty() {
			failure = f.m.syncFailure
		}
		if failure != nil {
			f.m.faultLocked()
			f.inode.failSync()
			return failure
		}
		f.m.syncs++
		f.inode.sync()
		return nil
	})
}

func (f file) DropCache(offset, length int64) {
	f.m.do("fadvise", f.path, func() error {
		end := len(f.inode.data)
		if length > 0 {
			end = int(offset + length)
		}
		f.inode.evict(int(offset), end)
		return nil
	})
}

func (f file) Close() error { return nil }
