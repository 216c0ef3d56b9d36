// SPDX-License-Identifier: Apache-2.0

package nodeenv

import (
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"lateral/internal/storage/vfs"
)

// dataFiles remembers the small files of the data directory, such as the settings, so that they can
// be written again if somebody deletes them while the node runs.
type dataFiles struct {
	mu     sync.Mutex // guards byName
	byName map[string]*dataFile

	lockIsLost  bool // the lock file was deleted, and has not been locked again yet
	lastDeleted atomic.Pointer[string]
}

type dataFile struct {
	exists  atomic.Bool   // the file has been read or written successfully
	writing chan struct{} // has capacity 1, and is full while write is replaced or running
	write   func() error  // writes the latest content
}

func (d *dataFiles) named(name string) *dataFile {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.byName == nil {
		d.byName = map[string]*dataFile{}
	}
	if d.byName[name] == nil {
		d.byName[name] = &dataFile{writing: make(chan struct{}, 1)}
	}
	return d.byName[name]
}

func (d *dataFiles) names() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Sorted(maps.Keys(d.byName))
}

// ReadDataFile returns the content of a file in the data directory, and keeps it for RepairDataDir.
// It must be called before the first WriteDataFile of that name.
func (n *Process) ReadDataFile(name string) ([]byte, error) {
	path := filepath.Join(n.DataDir(), name)
	content, err := vfs.ReadFile(n.FS, path)
	if err == nil {
		f := n.dataFiles.named(name)
		f.write = func() error { return vfs.ReplaceFile(n.FS, path, content) }
		f.exists.Store(true)
	}
	return content, err
}

// WriteDataFile calls write to store a file in the data directory, and keeps the content for
// RepairDataDir.
func (n *Process) WriteDataFile(name string, content []byte, write func(fsys vfs.FS, path string, content []byte) error) error {
	f := n.dataFiles.named(name)
	f.writing <- struct{}{}
	defer func() { <-f.writing }()
	f.write = func() error { return write(n.FS, filepath.Join(n.DataDir(), name), content) }
	err := f.write()
	if err == nil {
		f.exists.Store(true)
	}
	return err
}

// RepairDataDir creates the data directory, its lock and its small files again, if they have been
// deleted. It writes nothing if another service has locked the directory meanwhile. Calls must not
// overlap.
func (n *Process) RepairDataDir() error {
	if n.isDeleted(lockFile) {
		n.NoteDeleted(lockFile)
		n.dataFiles.lockIsLost = true
	}
	if n.dataFiles.lockIsLost {
		if err := n.relockDataDir(); err != nil {
			return err
		}
		n.dataFiles.lockIsLost = false
	}
	for _, name := range n.dataFiles.names() {
		f := n.dataFiles.named(name)
		if !f.exists.Load() || !n.isDeleted(name) {
			continue
		}
		n.NoteDeleted(name)
		f.writing <- struct{}{}
		err := f.write()
		<-f.writing
		if err != nil {
			return err
		}
	}
	return nil
}

func (n *Process) isDeleted(name string) bool {
	_, err := vfs.Size(n.FS, filepath.Join(n.DataDir(), name))
	return errors.Is(err, fs.ErrNotExist)
}

// NoteDeleted reports that a file of the data directory was deleted or replaced while the node ran.
func (n *Process) NoteDeleted(name string) {
	if last := n.dataFiles.lastDeleted.Swap(&name); last == nil || *last != name {
		n.Log.Error("a data file was deleted or replaced, and is written again from memory", "dir", n.DataDir(), "file", name)
	}
}

// HasLostFiles reports whether NoteDeleted has been called.
func (n *Process) HasLostFiles() bool { return n.dataFiles.lastDeleted.Load() != nil }
