// SPDX-License-Identifier: Apache-2.0

package tierimport

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/cluster/nodeenv"
	"lateral/internal/db"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/persist"
	"lateral/internal/storage/store"
	"lateral/internal/storage/vfs"
	"lateral/internal/transfer/archive"
	"lateral/internal/transfer/rdb"
	"lateral/internal/transfer/rdb/export"
)

// An Export writes the databases of a stopped service, with the keys of their tiers, to an RDB file. It
// changes no file, and needs only as much memory as the service did.
type Export struct {
	FS        vfs.FS // holds DataDir
	DataDir   string
	DiskPaths []string
	Numbers   map[string]int // the database numbers of the regions that are not named after theirs
	Version   rdb.Version
}

// clockNote is the note in which the data files store how many ms the cluster's clock was ahead.
const clockNote = "clock"

func (x Export) numberOf(region string) (number int, ok bool) {
	if number, ok := x.Numbers[region]; ok {
		return number, true
	}
	digits, numbered := strings.CutPrefix(region, ccf.DatabasePrefix)
	number, err := strconv.Atoi(digits)
	return number, numbered && err == nil
}

// Write writes the file, and returns the number of its keys.
func (x Export) Write(to io.Writer) (keys int, _ error) {
	im, err := x.find()
	if err != nil {
		return 0, err
	}
	defer im.Close()
	tables, loaded, err := x.replay(im)
	if err != nil {
		return 0, err
	}
	ahead, _ := strconv.ParseInt(loaded.Notes[clockNote], 10, 64)
	now := time.Now().UnixMilli() + ahead
	w := rdb.NewWriter(to, x.Version, now-ahead)
	for _, region := range slices.Sorted(maps.Keys(tables)) {
		number, _ := x.numberOf(region)
		write := func(e *cache.Element) error {
			keys++
			return export.Write(w, number, *e, now, ahead)
		}
		tables[region].Each(func(rec store.Record) bool {
			if rec.State == cache.Live && rec.Key != store.ImportMarker && !hasExpired(&rec.Element, now) {
				err = write(&rec.Element)
			}
			return err == nil
		})
		if err := cmp.Or(err, im.each(now, region, write)); err != nil {
			return keys, err
		}
	}
	return keys, w.Close()
}

func (x Export) find() (*Import, error) {
	dir := filepath.Clean(x.DataDir)
	name, isDataDir := strings.CutSuffix(filepath.Base(dir), ".data")
	service, err := url.QueryUnescape(name)
	if !isDataDir || err != nil {
		return nil, fmt.Errorf("%s is not a data directory, whose name is SERVICE.data", dir)
	}
	var roots []root
	for _, path := range x.DiskPaths {
		roots = append(roots, root{Disk: ccf.Disk{Path: path, Restore: "ALWAYS"}})
	}
	c := new(ccf.Config)
	for region := range x.Numbers {
		c.Regions = append(c.Regions, ccf.Region{Name: region})
	}
	im := &Import{process: &nodeenv.Process{CCF: c, Service: service, StateDir: filepath.Dir(dir), FS: x.FS}, hasFiles: true}
	im.isDatabase = func(region string) bool {
		_, ok := x.numberOf(region)
		return ok
	}
	if im, err = im.open(roots, false); err == nil && im == nil {
		err = errors.New("no database of the service " + service + " has a disk tier in " + strings.Join(x.DiskPaths, " or "))
	}
	return im, err
}

// replay loads the data files into tables that belong to no node.
func (x Export) replay(im *Import) (map[string]*store.Table, persist.Loaded, error) {
	tables, targets, datasets := map[string]*store.Table{}, map[string]persist.Target{}, map[string]*journal.Dataset{}
	copies, now := &journal.Copies{Dataset: func(name string) *journal.Dataset { return datasets[name] }}, time.Now().UnixMilli()
	for region := range im.databases {
		keys := db.New(db.Config{Name: region, Table: store.Config{MaxObjects: -1, Attr: cache.DefaultAttributes}, Clock: new(cache.Clock), Copies: copies}).Dataset()
		tables[region], datasets[region] = keys.Table, keys
		targets[region] = im.Target(region, keys.Table, persist.TargetFunc(func(kind byte, c *cache.Change) error {
			return keys.Restore(now, kind, c, journal.Files)
		}))
	}
	loaded, _, err := persist.Inspect(x.FS, x.DataDir, func(stored string) persist.Target {
		return targets[strings.TrimPrefix(stored, archive.LoggedFlushPrefix)]
	})
	if err == nil && len(loaded.Damage) > 0 {
		err = fmt.Errorf("the files in %s are damaged: %s", x.DataDir, strings.Join(loaded.Damage, "; "))
	}
	return tables, loaded, err
}
