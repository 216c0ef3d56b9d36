// SPDX-License-Identifier: Apache-2.0

package db_test

import (
	"strings"
	"testing"

	"lateral/internal/db"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
)

// Values passed to the file writer stay intact, although request and frame buffers are reused and patches modify
// strings in place.
func TestValuesThatTheFilesKeepNeverChange(t *testing.T) {
	for _, inTx := range []bool{false, true} {
		for _, size := range []int{changelog.MaxCopied + 1, changelog.PartSize, changelog.PartSize + 2*changelog.MaxCopied} {
			primary, replica := newHost(t, setup{}), newHost(t, setup{replica: true})
			writeLongValues(primary.dbs[0], inTx, size)
			replica.must(replica.follow(primary.log))
			for _, h := range []*host{primary, replica} {
				if len(h.kept) == 0 {
					t.Fatalf("%d bytes: the files keep nothing", size)
				}
				for i, v := range h.kept {
					if v[0] != v[1] {
						t.Errorf("%d bytes, transaction %v, replica %v: value %d has changed", size, inTx, h.replica, i)
					}
				}
			}
		}
	}
}

func writeLongValues(d *database, inTx bool, size int) {
	for _, letter := range []string{"a", "b"} {
		var q request
		value := q.arg(strings.Repeat(letter, size))
		d.write(inTx, "text", func(w *db.Write) { w.SetText(value, "", nil) })
		for _, next := range []string{"c", "d"} {
			d.write(inTx, "text", func(w *db.Write) {
				w.Patch(size, nil, func(b []byte) bool { return copy(b, strings.Repeat(next, size)) > 0 })
			})
		}
		d.write(inTx, "hash", func(w *db.Write) {
			for _, field := range []string{"f", "g"} {
				w.Edit(collection.Hash, func(e *collection.Edit) bool { return e.Set(letter+field, value) })
			}
		})
		d.host.tx.Commit()
		q.end()
	}
}
