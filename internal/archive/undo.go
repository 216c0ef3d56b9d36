// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"io"
	"os"
	"path/filepath"
	"time"

	"lateral/internal/archive/retention"
	"lateral/internal/vfs"
)

const (
	undoDir = "undo"
	maxUndo = 8
	// leastUndoTime lets a restore be undone even if no flushed data is kept.
	leastUndoTime = time.Hour
)

// Replaced is what a restore or an import is about to change.
type Replaced struct {
	File      string // an RDB file of all databases, which is never written again
	Keys      *int
	Regions   []string
	Databases []int
}

// KeepReplaced makes a Point of it, and returns its name, or "" if there is to be none. discard deletes it.
func (a *Archive) KeepReplaced(kind Kind, r Replaced) (name string, discard func(), err error) {
	if a.undoTime(kind) == 0 {
		return "", func() {}, nil
	}
	a.undoing.Lock()
	defer a.undoing.Unlock()
	p, err := a.newFile(kind, undoDir)
	if err != nil {
		return "", nil, err
	}
	a.hasUndo = true
	p.Keys, p.Regions, p.Databases = r.Keys, r.Regions, r.Databases
	if err := p.writeDetails(); err != nil {
		return "", nil, err
	}
	return p.Name, func() { p.removeFile() }, linkOrCopy(r.File, p.Path())
}

func linkOrCopy(from, to string) error {
	err := os.Link(from, to)
	if err == nil {
		return vfs.OS{}.SyncDir(filepath.Dir(to))
	}
	source, err := os.Open(from)
	if err != nil {
		return err
	}
	defer source.Close()
	return vfs.WriteFile(vfs.OS{}, to, func(w io.Writer) error {
		_, err := io.Copy(w, source)
		return err
	})
}

func (a *Archive) undoTime(kind Kind) time.Duration {
	switch {
	case kind == BeforeRestore:
		return max(a.c.KeepFlushed().For, leastUndoTime)
	case a.c.Flushes == nil:
		return 0
	}
	return a.c.KeepFlushed().For
}

func (a *Archive) undoPoints() []Point {
	points := a.filesIn(undoDir)
	for i, p := range points {
		points[i].Expires = p.Time.Add(a.undoTime(p.Kind))
	}
	return points
}

// pruneUndo keeps the latest points that fit.
func (a *Archive) pruneUndo() {
	a.undoing.Lock()
	defer a.undoing.Unlock()
	if !a.hasUndo {
		return
	}
	points := a.undoPoints()
	a.hasUndo = len(points) > 0
	free, err := vfs.OS{}.Free(a.c.Dir)
	if err != nil {
		return
	}
	for _, p := range points {
		free += p.Bytes
	}
	room := retention.Room(free, a.c.Bytes())
	for i, p := range points {
		expired := i >= maxUndo || !a.c.Now().Before(p.Expires)
		if !expired && p.Bytes <= room {
			room -= p.Bytes
			continue
		}
		err := p.removeFile() // the next call tries again
		if err == nil && !expired {
			a.c.Log.Warn("a restore or import can no longer be undone, for lack of disk space", "name", p.Name, "bytes", p.Bytes, "room", room)
		}
	}
}
