// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"

	"lateral/internal/storage/vfs"
	"lateral/internal/transfer/archive/retention"
)

const (
	undoDir = "undo"
	maxUndo = 8
	// minUndoRetention lets a restore be undone even if no flushed data is kept.
	minUndoRetention = time.Hour
)

// Replaced is what a restore or an import is about to change.
type Replaced struct {
	File      string // an RDB file with at least the Regions, which is never written again
	Keys      *int
	Regions   []string
	Databases []int
}

// KeepReplaced makes a Point of it, and returns its name, or "" if there is to be none. discard deletes it.
func (a *Archive) KeepReplaced(kind Kind, r Replaced) (name string, discard func(), err error) {
	if a.undoRetention(kind) == 0 {
		return "", func() {}, nil
	}
	a.undoMu.Lock()
	defer a.undoMu.Unlock()
	p, err := a.newFile(kind, a.ownDir(undoDir))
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

func (a *Archive) undoRetention(kind Kind) time.Duration {
	switch {
	case kind == BeforeRestore:
		return max(a.c.KeepFlushed().For, minUndoRetention)
	case a.c.Flushes == nil:
		return 0
	}
	return a.c.KeepFlushed().For
}

func (a *Archive) undoPoints() []Point {
	points := filesIn(a.ownDir(undoDir))
	for i, p := range points {
		if !a.isUnfinished(p) {
			points[i].Expires = p.Time.Add(a.undoRetention(p.Kind))
		}
	}
	return points
}

// UndoShortage returns how many bytes the disk lacks to keep a saved file through a restore, which writes so
// much to the log, and lets the data grow or shrink. Earlier points give way to that file.
func (a *Archive) UndoShortage(written, growth int64) int64 {
	free, err := a.c.FS.Free(a.c.Dir)
	if err != nil { // pruneUndo deletes nothing then
		return 0
	}
	for _, p := range a.undoPoints() {
		if !p.Expires.IsZero() {
			free += p.Bytes
		}
	}
	return max(written+retention.LeastReserve(max(a.c.Bytes()+growth, 0))-free, 0)
}

// CanUndo reports whether there is room for the point of a restore or import that has just ended.
func (a *Archive) CanUndo(name string) bool {
	a.pruneUndo()
	return slices.ContainsFunc(a.undoPoints(), func(p Point) bool { return p.Name == name })
}

// pruneUndo keeps the most valuable points that fit.
func (a *Archive) pruneUndo() {
	a.undoMu.Lock()
	defer a.undoMu.Unlock()
	if !a.hasUndo {
		return
	}
	points := a.undoPoints()
	a.hasUndo = len(points) > 0
	points = slices.DeleteFunc(points, func(p Point) bool { return p.Expires.IsZero() })
	free, err := a.c.FS.Free(a.c.Dir)
	if err != nil {
		return
	}
	for _, p := range points {
		free += p.Bytes
	}
	data := a.c.Bytes()
	room := min(retention.Room(free, data), a.leftByFlushes())
	for i, p := range rankUndo(points) {
		expired := i >= maxUndo || !a.c.Now().Before(p.Expires)
		limit := room
		if i == 0 && p.Kind == BeforeRestore && a.c.Now().Sub(p.Time) < minUndoRetention {
			limit = free - retention.LeastReserve(data)
		}
		if !expired && p.Bytes <= limit {
			room -= p.Bytes
			continue
		}
		err := p.removeFile() // the next call tries again
		if err == nil && !expired {
			a.c.Log.Warn("a restore or import can no longer be undone, for lack of room on the disk or within keep-flushed", "name", p.Name, "bytes", p.Bytes, "room", max(limit, 0))
		}
	}
}

// leftByFlushes returns how much of the size of keep-flushed the states before flushes do not take. These may share files.
func (a *Archive) leftByFlushes() int64 {
	setting := a.c.KeepFlushed()
	if setting.For == 0 {
		return math.MaxInt64
	}
	sizes := map[string]int64{}
	if a.c.Flushes != nil {
		for _, s := range a.c.Flushes.States() {
			for name, size := range s.Links() {
				sizes[name] = max(sizes[name], size)
			}
		}
	}
	left := setting.Max
	for _, size := range sizes {
		left -= size
	}
	return left
}

// rankUndo moves the oldest point behind the latest. When backups are tried one after another, only it has the
// writes that all of them lack.
func rankUndo(points []Point) []Point {
	last := len(points) - 1
	if last < 2 {
		return points
	}
	return slices.Concat(points[:1], points[last:], points[1:last])
}

// isUnfinished reports whether a point is the way back from a load that is under way or was cut off.
// Its file has a second name then, so deleting it would free nothing.
func (a *Archive) isUnfinished(p Point) bool {
	own, err := os.Stat(p.Path())
	if err != nil {
		return false
	}
	entries, _ := os.ReadDir(filepath.Join(a.c.Dir, ImportDir))
	return slices.ContainsFunc(entries, func(e os.DirEntry) bool {
		info, err := e.Info()
		return err == nil && os.SameFile(own, info)
	})
}
