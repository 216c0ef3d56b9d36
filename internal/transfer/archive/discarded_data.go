// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"bytes"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/storage/persist"
	"lateral/internal/storage/vfs"
)

// This file lists the restore points that the node creates when it discards data: data directories
// that it has moved away, and the keys that a full sync has replaced. They never expire.

// When a host joins a cluster, its old data directory is renamed by appending JoinSuffix and the
// time in JoinTimeLayout.
const (
	JoinSuffix     = ".before-join-"
	JoinTimeLayout = "20060102T150405.000Z"
)

// partitionFile matches the file of keys that a host saved before a full sync, because the cluster had
// continued without them. It deliberately excludes the files of regions that are not Redis databases.
var partitionFile = regexp.MustCompile(`^partition-[0-9a-f]+\.rdb$`)

func (a *Archive) asidePoints() (points []Point) {
	if a.c.DataDir == "" {
		return nil
	}
	parent := filepath.Dir(a.c.DataDir)
	names, _ := a.c.FS.ReadDir(parent)
	for _, name := range names {
		rest, matches := strings.CutPrefix(name, filepath.Base(a.c.DataDir)+JoinSuffix)
		if at, err := time.Parse(JoinTimeLayout, rest); matches && err == nil {
			points = append(points, a.directoryPoint(BeforeJoin, at, filepath.Join(parent, name)))
		}
	}
	names, _ = a.c.FS.ReadDir(a.c.DataDir)
	for _, name := range names {
		reason, rest, _ := strings.Cut(name, "-")
		switch at, err := time.Parse(timeLayout, rest); {
		case Kind(reason).IsDataDirectory() && err == nil:
			points = append(points, a.directoryPoint(Kind(reason), at, filepath.Join(a.c.DataDir, name)))
		case partitionFile.MatchString(name):
			points = append(points, a.partitionPoint(name))
		}
	}
	return slices.DeleteFunc(points, isUnwritten)
}

func (a *Archive) directoryPoint(kind Kind, at time.Time, dir string) Point {
	p := a.newPoint(kind, at, a.c.FS, dir)
	names, _ := p.fs.ReadDir(dir)
	for _, name := range names {
		if persist.IsDataFile(name) {
			size, _ := vfs.Size(p.fs, filepath.Join(dir, name)) // a restore would report the error
			p.addFile(name, size)
		}
	}
	return p
}

func (a *Archive) partitionPoint(name string) Point {
	p := Point{Summary: Summary{Name: strings.TrimSuffix(name, rdbSuffix), Kind: Partition}, Dir: a.c.DataDir, fs: a.c.FS}
	size, _ := vfs.Size(p.fs, filepath.Join(p.Dir, name))
	p.addFile(name, size)
	if info, err := os.Stat(p.Path()); err == nil {
		p.Time = info.ModTime()
	}
	return p
}

// isUnwritten reports whether p is a moved data directory that has never held a key, as is usual
// for a host that joins. Such points are not listed.
func isUnwritten(p Point) bool {
	const largest = 256 << 10
	if !p.Kind.IsDataDirectory() || p.Bytes > largest {
		return false
	}
	written := false
	target := persist.TargetFunc(func(_ byte, c *cache.Change) error {
		written = written || c.Op == cache.Put
		return nil
	})
	content := func(part persist.Part) io.ReaderAt {
		b, _ := vfs.ReadFile(p.fs, filepath.Join(p.Dir, part.Name)) // Replay fails if the content is missing
		return bytes.NewReader(b)
	}
	var parts []persist.Part
	for _, name := range slices.Sorted(maps.Keys(p.Files)) {
		parts = append(parts, persist.Part{Name: name, Size: p.Files[name]})
	}
	err := persist.Replay(parts, content, func(string) persist.Target { return target })
	return err == nil && !written
}
