// SPDX-License-Identifier: Apache-2.0

package splitbrain

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"net/url"
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/storage/vfs"
	"lateral/internal/transfer/rdb"
	"lateral/internal/transfer/rdb/export"
)

// Save writes the keys that the loser changed since the split to the file stem+".rdb", and returns
// the names of all files written. A region without a database number gets a separate file, as
// database 0. The regions must be those that were passed to Measure. The last argument is how many
// ms the regions' clock is ahead of the host's clock.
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
				err = export.Write(w, r.Database, *e, l.at, ahead)
			}
			return err == nil
		})
		if err := cmp.Or(err, unread); err != nil {
			return fmt.Errorf("%s: %w", textfmt.Region(r.Name), err)
		}
	}
	return w.Close()
}
