// SPDX-License-Identifier: Apache-2.0

package fork

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"net/url"
	"slices"

	"lateral/cache"
	"lateral/internal/jcs"
	"lateral/internal/rdb"
	"lateral/internal/rdb/export"
	"lateral/internal/store/collection"
	"lateral/internal/vfs"
)

// Save writes the changed keys of the measured regions to stem.rdb, and returns the files. A region without a
// database gets a file of its own, as database 0. ahead is by how many ms the regions' clock is ahead of the host's.
func (l *Loss) Save(fsys vfs.FS, stem string, regions []Region, ahead int64) (files []string, err error) {
	byFile := map[string][]Region{}
	for _, r := range regions {
		path := stem + ".rdb"
		if r.Database == NoDatabase {
			path, r.Database = fmt.Sprintf("%s-%.150s.rdb", stem, url.QueryEscape(r.Name)), 0
		}
		if len(l.regions[r.Name].changed) > 0 {
			byFile[path] = append(byFile[path], r)
		}
	}
	files = slices.Sorted(maps.Keys(byFile))
	for _, path := range files {
		err := vfs.WriteFile(fsys, path, func(to io.Writer) error { return l.write(to, byFile[path], ahead) })
		if err != nil {
			return nil, err
		}
	}
	return files, nil
}

func (l *Loss) write(to io.Writer, regions []Region, ahead int64) (err error) {
	w := rdb.NewWriter(to, rdb.Redis74, l.at-ahead)
	for _, r := range regions {
		unread := r.Each(func(e *cache.Element) bool {
			if lastChange(e) > l.Since {
				err = l.writeKey(w, r.Database, *e, ahead)
			}
			return err == nil
		})
		if err := cmp.Or(err, unread); err != nil {
			return fmt.Errorf("region %s: %w", r.Name, err)
		}
	}
	return w.Close()
}

func (l *Loss) writeKey(w *rdb.Writer, database int, e cache.Element, ahead int64) error {
	exists := collection.DropExpired(&e, l.at)
	if !exists {
		return nil
	}
	entry := rdb.Entry{Database: database, Key: e.Key}
	if key, named := jcs.ClientKey(e.Key); named {
		entry.Key = key
	}
	if over, expires := e.Ends(); expires {
		entry.Expires = export.Shifted(over-1, -ahead)
	}
	if collection.KindOf(&e.Value) == collection.None {
		entry.Value = rdb.Value{Kind: rdb.String, Text: jcs.ClientText(e.Value)}
		return w.Write(&entry)
	}
	all, err := collection.Of(e.Value, e.Stamp)
	if err != nil || all.Len() == 0 {
		return err
	}
	entry.Value = export.Collection(all, (*collection.Collection).All, ahead)
	return w.Write(&entry)
}
