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

// An inode keeps no second copy of what is durable, because tests write logs of many megabytes.
type inode struct {
	dir      bool
	data     []byte
	unsynced []change // since the last sync, in order
}

// A change has what it takes to undo a write.
type change struct {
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
	c := change{offset: int(w.offset), length: len(w.bytes), truncates: w.truncates, oldSize: len(n.data)}
	lost := n.data[min(c.offset, c.oldSize):]
	if !w.truncates {
		lost = lost[:min(c.length, len(lost))]
	}
	c.oldBytes = slices.Clone(lost)
	n.data = w.applyTo(n.data)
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

func (n *inode) sync() { n.unsynced = nil }

func (n *inode) powerFail(random *rand.Rand) {
	kept := random.IntN(len(n.unsynced) + 1)
	for len(n.unsynced) > kept {
		n.undo()
	}
	if kept > 0 {
		w := n.undo()
		w.tear(random)
		n.change(w)
	}
	n.sync()
}

// tear leaves a write whole, or its beginning, or zeros in place of its beginning or its end: a file
// system may store the size before the data, and a disk its sectors in any order.
func (w *write) tear(random *rand.Rand) {
	cut := random.IntN(len(w.bytes) + 1)
	switch random.IntN(4) {
	case 0:
		w.bytes = w.bytes[:cut]
	case 1:
		clear(w.bytes[cut:])
	case 2:
		clear(w.bytes[:cut])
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
	f.m.pause()
	return f.m.do("sync", f.path, func() error {
		if f.m.failure != nil {
			f.m.faultLocked()
			return f.m.failure
		}
		f.m.syncs++
		f.inode.sync()
		return nil
	})
}

func (f file) Close() error { return nil }
