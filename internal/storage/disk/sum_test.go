// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"bytes"
	"testing"

	"go.etcd.io/bbolt"

	"lateral/internal/base/cache"
)

// Open detects a record that is missing, stored under the wrong key, or replaced by an older valid
// record.
func TestOpenDetectsInconsistentRecords(t *testing.T) {
	t.Parallel()
	for name, harm := range map[string]func(e, o *bbolt.Bucket, old []byte) error{
		"nothing": func(e, o *bbolt.Bucket, old []byte) error { return nil },
		"a removal is missing": func(e, o *bbolt.Bucket, old []byte) error {
			at, _ := o.Cursor().Last()
			if err := o.Delete(at); err != nil {
				return err
			}
			return e.Delete([]byte("k"))
		},
		"the removed value": func(e, o *bbolt.Bucket, old []byte) error { return e.Put([]byte("k"), old) },
		"another's key":     func(e, o *bbolt.Bucket, old []byte) error { return e.Put([]byte("k"), e.Get([]byte("k2"))) },
		"an order without its element": func(e, o *bbolt.Bucket, old []byte) error {
			return o.Put(bytes.Repeat([]byte{1}, 24), []byte("k3"))
		},
	} {
		c := config(t)
		c.ByStamp, c.unsynced = true, true
		d := Open(c)
		d.Note(putOf("k", "removed later", 1))
		d.Note(putOf("k2", "v", 2))
		d.write()
		var old []byte
		inFile(t, d.store.db, func(e, _ *bbolt.Bucket) error { old = bytes.Clone(e.Get([]byte("k"))); return nil })
		d.Note(removeOf(cache.Remove, "k", 3))
		d.Close()
		db, err := bbolt.Open(d.file(""), 0o600, nil)
		if err != nil {
			t.Fatal(err)
		}
		inFile(t, db, func(e, o *bbolt.Bucket) error { return harm(e, o, old) })
		if err := db.Close(); err != nil {
			t.Fatal(err)
		}
		d = Open(c)
		want := uint64(1)
		if name == "nothing" {
			want = 0
		}
		if st := d.Status(); st.Harmed != want || !st.Works {
			t.Errorf("%s: status = %+v, want a working disk with Harmed = %d", name, st, want)
		}
		expectValue(t, d, "k", "")
		d.Close()
	}
}

func inFile(t *testing.T, db *bbolt.DB, f func(e, o *bbolt.Bucket) error) {
	t.Helper()
	if err := db.Update(func(tx *bbolt.Tx) error { return f(tx.Bucket(bucketElements), tx.Bucket(bucketOrder)) }); err != nil {
		t.Fatal(err)
	}
}

// Removing a key's newest version by its tag does not bring back an older, untagged version.
func TestTagRemovalRevivesNoOlderVersion(t *testing.T) {
	t.Parallel()
	for _, written := range []bool{false, true} {
		c := config(t)
		c.ByStamp, c.unsynced = true, true
		d := Open(c)
		tagged := cache.DefaultAttributes
		tagged.Tags = "t"
		newest := putOf("k", "newest", 2)
		newest.Element.Attr = &tagged
		d.Note(putOf("k", "old", 1))
		d.write()
		d.Note(newest)
		if written {
			d.write()
		}
		d.Note(removeOf(cache.RemoveTag, "t", 3))
		expectValue(t, d, "k", "")
		d.write()
		expectValue(t, d, "k", "")
		d.Note(putOf("k", "older", 1))
		d.write()
		expectValue(t, d, "k", "")
		d.Note(putOf("k", "later", 4))
		d.write()
		expectValue(t, d, "k", "later")
		d.Close()
	}
}
