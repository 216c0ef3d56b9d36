// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"lateral/internal/storage/vfs"
)

// This file handles the RDB files that an Archive writes itself: backups and undo points.

const (
	rdbSuffix     = ".rdb"
	detailsSuffix = ".json"
)

// ownFile matches the names of the files that an Archive writes. Other files in the same
// directories are left alone.
var ownFile = regexp.MustCompile(`^((backup|manual|before-restore|before-import|before-limit|before-rm)-(\d{8}-\d{6})-[0-9a-f]{4})(\.rdb|\.json)(~?)$`)

var errNoDir = errors.New("there is no state directory; set --dir")

// pointDetails is the content of NAME.json: metadata that cannot be read quickly from the RDB file.
type pointDetails struct {
	Time      time.Time `json:"time"`
	Keys      *int      `json:"keys,omitempty"`
	Databases []int     `json:"databases,omitempty"`
	Regions   []string  `json:"regions,omitempty"`
	Cluster   string    `json:"cluster,omitempty"`

	// Only regular backups have these fields.
	Interval  time.Duration `json:"interval,omitempty"`
	KeepUntil time.Time     `json:"keep_until,omitzero"`
}

// ownDir returns a directory below Config.Dir, or "" without a state directory.
func (a *Archive) ownDir(name string) string {
	if a.c.Dir == "" {
		return ""
	}
	return filepath.Join(a.c.Dir, name)
}

// PrepareDir creates a directory, and must be called before a file is written there. It fails if the directory
// belongs on the disk of the state directory, and that disk has been unmounted. The file would otherwise land in the
// empty mount point, where the next boot hides it. a may be nil.
func (a *Archive) PrepareDir(dir string) error {
	if a == nil {
		return vfs.OS{}.MkdirAll(dir)
	}
	return a.stateDisk.MkdirAll(dir)
}

// filesIn returns the restore points in the directories, newest first. An empty directory name is
// skipped.
func filesIn(dirs ...string) (points []Point) {
	for _, dir := range dirs {
		points = appendFiles(points, dir)
	}
	slices.SortStableFunc(points, func(a, b Point) int { return b.Time.Compare(a.Time) })
	return points
}

func appendFiles(points []Point, dir string) []Point {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		match := ownFile.FindStringSubmatch(e.Name())
		if match == nil || !strings.HasSuffix(e.Name(), rdbSuffix) {
			continue
		}
		info, err := os.Stat(filepath.Join(dir, e.Name()))
		if err != nil {
			continue
		}
		var d pointDetails
		d.Time, _ = time.Parse(timeLayout, match[3])
		readJSON(filepath.Join(dir, match[1]+detailsSuffix), &d)
		p := Point{Regions: d.Regions, Dir: dir, fs: vfs.OS{}, interval: d.Interval}
		p.Summary = Summary{Name: match[1], Kind: Kind(match[2]), Time: d.Time, Keys: d.Keys, Databases: d.Databases, Cluster: d.Cluster, KeepUntil: d.KeepUntil}
		p.addFile(e.Name(), info.Size())
		points = append(points, p)
	}
	return points
}

// newFile returns a Point with an unused name in dir, whose file the caller then writes. It also
// removes leftovers of crashes, so nothing else may be writing to dir.
func (a *Archive) newFile(kind Kind, dir string) (Point, error) {
	if dir == "" {
		return Point{}, errNoDir
	}
	if err := a.PrepareDir(dir); err != nil {
		return Point{}, err
	}
	names, err := vfs.OS{}.ReadDir(dir)
	removeUnfinished(dir, names)
	p := a.newPoint(kind, a.c.Now(), vfs.OS{}, dir)
	for slices.Contains(names, p.Name+rdbSuffix) {
		p = a.newPoint(kind, p.Time.Add(1), p.fs, dir)
	}
	p.Cluster = a.c.Lineage.Cluster
	p.addFile(p.Name+rdbSuffix, 0)
	return p, err
}

// removeUnfinished deletes the temporary and metadata files whose RDB file was never completed.
// names is the sorted listing of dir.
func removeUnfinished(dir string, names []string) {
	for _, name := range names {
		match := ownFile.FindStringSubmatch(name)
		if match == nil {
			continue
		}
		if _, finished := slices.BinarySearch(names, match[1]+rdbSuffix); !finished {
			vfs.OS{}.Remove(filepath.Join(dir, name))
		}
	}
}

func (p *Point) detailsPath() string { return filepath.Join(p.Dir, p.Name+detailsSuffix) }

// writeDetails writes the point's metadata file. The first call must come before the RDB file gets
// its final name.
func (p *Point) writeDetails() error {
	return writeJSON(p.detailsPath(), pointDetails{p.Time, p.Keys, p.Databases, p.Regions, p.Cluster, p.interval, p.KeepUntil})
}

func (p *Point) removeFile() error {
	if err := vfs.RemoveAll(p.fs, p.Path()); err != nil {
		return err
	}
	return vfs.RemoveAll(p.fs, p.detailsPath())
}

// readJSON decodes a JSON file into value. It ignores errors, and leaves value unchanged if the
// file is missing.
func readJSON(path string, value any) {
	if text, err := os.ReadFile(path); err == nil {
		json.Unmarshal(text, value)
	}
}

func writeJSON(path string, value any) error {
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return vfs.ReplaceFile(vfs.OS{}, path, append(text, '\n'))
}
