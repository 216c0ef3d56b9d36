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
	// minUndoRetention is how long a restore can be undone even if keep-flushed is shorter or off.
	minUndoRetention = time.Hour
)

// Replaced describes the data that a step such as a restore or import is about to replace or drop.
type Replaced struct {
	// an RDB file that contains at least Regions, and is never modified again
	File      string
	Keys      *int
	Regions   []string
	Databases []int
}

// KeepReplaced makes a restore point from r, so that the restore or import can be undone. name is
// "" if the settings keep no point of this kind. discard deletes the point.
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

// UndoShortage returns how many more bytes of free disk space a restore needs in order to keep its
// undo point, the saved copy of the data that it replaces. logBytes is how much the restore writes
// to the log, and growth is the change in the data's size. Older undo points count as free space,
// because they would be deleted first.
func (a *Archive) UndoShortage(logBytes, growth int64) int64 {
	free, err := a.c.FS.Free(a.c.Dir)
	// if the free space is unknown, pruneUndo deletes nothing, so the undo point is safe
	if err != nil {
		return 0
	}
	for _, p := range a.undoPoints() {
		if !p.Expires.IsZero() {
			free += p.Bytes
		}
	}
	return max(logBytes+retention.MinReserve(max(a.c.Bytes()+growth, 0))-free, 0)
}

// CanUndo prunes the undo points, and reports whether the named one has been kept. Call it after a
// restore or import has finished.
func (a *Archive) CanUndo(name string) bool {
	a.pruneUndo()
	return slices.ContainsFunc(a.undoPoints(), func(p Point) bool { return p.Name == name })
}

// pruneUndo deletes the undo points that have expired or do not fit on the disk, keeping the most
// valuable ones.
func (a *Archive) pruneUndo() {
	a.undoMu.Lock()
	defer a.undoMu.Unlock()
	if !a.hasUndo {
		return
	}
	points := a.undoPoints()
	a.hasUndo = len(points) > 0
	// The undo point of a load that is still running, or was interrupted, has no expiry time, and
	// is never deleted.
	points = slices.DeleteFunc(points, func(p Point) bool { return p.Expires.IsZero() })
	free, err := a.c.FS.Free(a.c.Dir)
	if err != nil {
		return
	}
	// Compute the space that would be free without any undo points, and give it to the most
	// valuable points first.
	for _, p := range points {
		free += p.Bytes
	}
	data := a.c.Bytes()
	room := min(retention.AllowedSpace(free, data), a.leftByFlushes())
	spare := free - retention.MinReserve(data)
	for _, p := range rankUndo(points) {
		expired := p.rank >= maxUndo || !a.c.Now().Before(p.Expires)
		limit := room
		// The point of a recent step may use more of the disk, down to the minimum reserve, because
		// the command has promised that the step can be undone. An import makes no such promise.
		if p.rank == 0 && p.Kind != BeforeImport && a.c.Now().Sub(p.Time) < minUndoRetention {
			limit = spare
		}
		if !expired && p.Bytes <= limit {
			room, spare = room-p.Bytes, spare-p.Bytes
			continue
		}
		err := p.removeFile() // after an error, the next call tries again
		if err == nil && !expired {
			a.c.Log.Warn("a step can no longer be undone, because the free disk space or keep-flushed is too small", "name", p.Name, "bytes", p.Bytes, "room", max(limit, 0))
		}
	}
}

// leftByFlushes returns how many bytes remain for undo points within the size limit of the
// keep-flushed setting, after subtracting the data kept from flushes.
func (a *Archive) leftByFlushes() int64 {
	setting := a.c.KeepFlushed()
	if setting.For == 0 {
		return math.MaxInt64
	}
	return setting.Max - a.flushedBytes()
}

// flushedBytes returns the size of the data kept from flushes. A file that several flushes share is
// counted once.
func (a *Archive) flushedBytes() (sum int64) {
	sizes := map[string]int64{}
	if a.c.Flushes != nil {
		for _, s := range a.c.Flushes.States() {
			for name, size := range s.Links() {
				sizes[name] = max(sizes[name], size)
			}
		}
	}
	for _, size := range sizes {
		sum += size
	}
	return sum
}

// A rankedPoint is an undo point with its place among the points of similar steps. The most
// valuable point has rank 0.
type rankedPoint struct {
	Point
	rank int
}

// rankUndo orders undo points, given newest first, by value.
//
// Loads, changes of a limit and removals are ranked separately, so that a script that removes a
// prefix every minute does not push out the point of a restore. Within each group, the oldest point
// moves up to second place. If an operator tries several backups in turn, only the oldest point has
// the original data.
func rankUndo(points []Point) (ranked []rankedPoint) {
	for _, kinds := range [][]Kind{{BeforeRestore, BeforeImport}, {BeforeLimit}, {BeforeRemoval}} {
		group := slices.DeleteFunc(slices.Clone(points), func(p Point) bool { return !slices.Contains(kinds, p.Kind) })
		if last := len(group) - 1; last >= 2 {
			group = slices.Concat(group[:1], group[last:], group[1:last])
		}
		for rank, p := range group {
			ranked = append(ranked, rankedPoint{p, rank})
		}
	}
	slices.SortStableFunc(ranked, func(a, b rankedPoint) int { return a.rank - b.rank })
	return ranked
}

// isUnfinished reports whether p is the undo point of a load that is still running or was
// interrupted. Its file is then also hard-linked in ImportDir, so deleting it would free no space.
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
