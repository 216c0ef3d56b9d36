// SPDX-License-Identifier: Apache-2.0

package export

import (
	"lateral/internal/base/cache"
	"lateral/internal/cluster/jcs"
	"lateral/internal/storage/collection"
	"lateral/internal/transfer/rdb"
)

// Write writes a live element to an RDB file, without its expired members. now is the time on the
// region's clock. ahead is the difference between that clock and the file's, in milliseconds.
func Write(w *rdb.Writer, database int, e cache.Element, now, ahead int64) error {
	exists := collection.DropExpired(&e, now)
	if !exists {
		return nil
	}
	entry := rdb.Entry{Database: database, Key: e.Key}
	if key, named := jcs.ClientKey(e.Key); named {
		entry.Key = key
	}
	if over, expires := e.Ends(); expires {
		entry.Expires = Shifted(over-1, -ahead)
	}
	if collection.KindOf(&e.Value) == collection.None {
		entry.Value = rdb.Value{Kind: rdb.String, Text: jcs.ClientText(e.Value)}
		return w.Write(&entry)
	}
	all, err := collection.Of(e.Value, e.Stamp)
	if err != nil || all.Len() == 0 {
		return err
	}
	entry.Value = Collection(all, (*collection.Collection).All, ahead)
	return w.Write(&entry)
}
