// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"fmt"
	"hash/crc32"
	"path/filepath"
	"slices"
	"time"

	"lateral/internal/storage/vfs"
)

// A Kind says how a restore point was created. It is also the prefix of the point's name.
type Kind string

// The kinds.
const (
	Flush         Kind = "flush"
	Regular       Kind = "backup"
	Manual        Kind = "manual"
	Saved         Kind = "save"
	BeforeRestore Kind = "before-restore"
	BeforeImport  Kind = "before-import"
	BeforeLimit   Kind = "before-limit" // the databases before a memory limit or eviction policy changed
	BeforeRemoval Kind = "before-rm"    // the keys with a prefix, before they were removed
	Partition     Kind = "partition"
	BeforeJoin    Kind = "before-join"
	Outdated      Kind = "outdated"
	Damaged       Kind = "damaged"
	Unused        Kind = "unused"
)

// IsDataDirectory reports whether a restore point of this kind is a whole data directory that was moved
// away.
func (k Kind) IsDataDirectory() bool {
	return slices.Contains([]Kind{BeforeJoin, Outdated, Damaged, Unused}, k)
}

// IsPartial reports whether a restore point of this kind has only some keys of its databases, so
// that it must be merged with the present keys.
func (k Kind) IsPartial() bool { return k == Partition || k == BeforeRemoval }

// HoldsDroppedKeys reports whether a restore point of this kind undoes a step that has only removed
// keys. Any key that exists now is then as new as the saved one, or newer.
func (k Kind) HoldsDroppedKeys() bool { return k == Flush || k == BeforeLimit || k == BeforeRemoval }

// A Summary is the part of a Point that is shown to the user.
type Summary struct {
	Name      string    `json:"name"`
	Kind      Kind      `json:"kind"`
	Time      time.Time `json:"time,omitzero"`
	Expires   time.Time `json:"expires,omitzero"`
	Keys      *int      `json:"keys,omitempty"`      // nil if unknown
	Databases []int     `json:"databases,omitempty"` // nil means all databases
	Bytes     int64     `json:"bytes"`
	Caveats   []string  `json:"caveats,omitempty"`
	// Cluster is the name of the cluster in which a backup or undo point was made, or "" if none is
	// recorded.
	Cluster string `json:"cluster,omitempty"`
	// Foreign is true if that was another cluster than the one that the host now belongs to.
	Foreign bool `json:"foreign,omitempty"`
	// KeepUntil is the time before which newer backups do not replace a regular backup.
	KeepUntil time.Time `json:"keep_until,omitzero"`
}

// A Point is a restore point. It is a single RDB file, except for a flush and for a moved data
// directory, which consist of snapshot and log files.
type Point struct {
	Summary
	Regions []string `json:"regions,omitempty"` // the regions that restoring it replaces; nil means all
	Dir     string   `json:"dir,omitempty"`
	// by file name in Dir: how many bytes from the start of the file belong to this point
	Files   map[string]int64 `json:"files,omitempty"`
	Flushes []KeptFlush      `json:"flushes,omitempty"`

	fs       vfs.FS
	interval time.Duration // of backup-every when a regular backup was made; 0 if unknown
}

// Path returns the path of the RDB file, for a Point that consists of one.
func (p *Point) Path() string {
	for name := range p.Files {
		return filepath.Join(p.Dir, name)
	}
	return ""
}

func (p *Point) addFile(name string, size int64) {
	if p.Files == nil {
		p.Files = map[string]int64{}
	}
	p.Files[name] = size
	p.Bytes += size
}

const timeLayout = "20060102-150405"

// newPoint returns a Point whose name consists of the kind, the time, and a short hash that tells
// apart hosts and points from the same second.
func (a *Archive) newPoint(kind Kind, at time.Time, fsys vfs.FS, dir string) Point {
	id := crc32.ChecksumIEEE(fmt.Append(nil, a.c.Name, "/", a.c.Service, "/", at.UnixNano()))
	name := fmt.Sprintf("%s-%s-%04x", kind, at.UTC().Format(timeLayout), uint16(id))
	return Point{Summary: Summary{Name: name, Kind: kind, Time: at}, Dir: dir, fs: fsys}
}

func (a *Archive) points() []Point {
	return slices.Concat(a.flushPoints(), a.backups(), a.c.Lineage.markForeign(a.undoPoints()), a.asidePoints())
}

func (a *Archive) flushPoints() (points []Point) {
	keep := a.c.KeepFlushed().For
	if a.c.Flushes == nil || keep == 0 {
		return nil
	}
	for _, s := range a.c.Flushes.States() {
		p := Point{Dir: a.c.Flushes.Dir(), Flushes: s.Flushes, fs: a.c.FS}
		p.Summary = Summary{Name: s.Name, Kind: Flush, Time: s.Time, Expires: s.Time.Add(keep), Keys: new(int)}
		for name, size := range s.Links() {
			p.addFile(name, size)
		}
		for _, f := range s.Flushes {
			p.addFlush(&f)
		}
		slices.Sort(p.Databases)
		p.Databases = slices.Compact(p.Databases)
		points = append(points, p)
	}
	return points
}

func (p *Point) addFlush(f *KeptFlush) {
	*p.Keys += f.Keys
	p.Regions, p.Databases = append(p.Regions, f.Region), append(p.Databases, f.Database)
	if f.Behind {
		p.Caveats = append(p.Caveats, fmt.Sprintf("database %d may lack its last writes, because the disk was behind", f.Database))
	}
	if f.Tiered {
		p.Caveats = append(p.Caveats, fmt.Sprintf("database %d lacks the keys that were only in a tier", f.Database))
	}
}

func (a *Archive) delete(p *Point) error {
	defer a.Refresh()
	a.c.Log.Info("deleting a restore point", "name", p.Name)
	switch {
	case p.Kind == Flush:
		return a.c.Flushes.Delete(p.Name)
	case p.Kind.IsDataDirectory():
		return vfs.RemoveAll(p.fs, p.Dir)
	}
	return p.removeFile()
}
