// SPDX-License-Identifier: Apache-2.0

package journal

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// These tests cover restoring from incomplete files. Packages db and region test round trips of random
// writes.

const now = int64(1_700_000_000_000)

// noHistory is the History of a dataset without tiers or peers.
type noHistory struct{ History }

func (noHistory) Replaced(string, cache.Stamp, cache.Stamp) {}
func (noHistory) OnDisk(string) (e cache.Element, ok bool)  { return }

func newDataset() *Dataset {
	return &Dataset{Table: store.New(store.Config{MaxObjects: -1, Attr: cache.DefaultAttributes}), Clock: new(cache.Clock), History: noHistory{}}
}

// addition returns an effect record that adds a member to the set "k", turning version-1 into version.
func addition(version int64, member string) *cache.Change {
	edit := collection.Empty(collection.Set).Edit()
	edit.Set(member, "")
	c := &cache.Change{Op: cache.Put, Element: cache.Element{Key: "k", Stamp: cache.StampAt(now+version, 1),
		Value: cache.Value{Bytes: string(edit.AppendOperations(nil)), Form: changelog.FormOperations}}}
	if version > 0 {
		c.Replaced = cache.StampAt(now+version-1, 1)
	}
	return c
}

func TestRestoreOfEffects(t *testing.T) {
	for name, x := range map[string]struct {
		from    Origin
		records string // one added member per letter: a is version 0, b is version 1, and so on
		want    string
		err     error
	}{
		"complete files":                        {Files, "abc", "abc", nil},
		"a journal that repeats the snapshot":   {Files, "abcbc", "abc", nil},
		"a key that is gone in the snapshot":    {Files, "bc", "", nil},
		"a record is missing":                   {Files, "ac", "a", ErrNoBase},
		"that record is known to be lost":       {Damaged, "acd", "acd", nil},
		"the first record is known to be lost":  {Damaged, "bc", "bc", nil},
		"a refill whose first part was evicted": {FullSync, "b", "", ErrNoBase},
	} {
		d := newDataset()
		var err error
		for _, letter := range x.records {
			err = errors.Join(err, d.Restore(now, Effect, addition(int64(letter-'a'), string(letter)), x.from))
		}
		var members []string
		if rec, found := d.Table.Lookup("k"); found {
			for m := range rec.Collection().All() {
				members = append(members, m.Name)
			}
		}
		slices.Sort(members)
		if got := strings.Join(members, ""); got != x.want || !errors.Is(err, x.err) {
			t.Errorf("%s: the set is %q, want %q; error %v", name, got, x.want, err)
		}
	}
}

type changes []cache.Change

func (cs *changes) Append(_ byte, c cache.Change) { *cs = append(*cs, c) }

// A journal may start in the middle of a multi-part value, because the snapshot has that value. In a
// full sync, a missing first part is an error.
func TestRestoreOfParts(t *testing.T) {
	long := cache.Element{Key: "k", Stamp: cache.StampAt(now, 1), Value: cache.Value{Bytes: strings.Repeat("v", 2*changelog.PartSize+1)}}
	var parts changes
	AppendElement(&parts, long, true, NoFlush)
	for _, from := range []Origin{Files, FullSync} {
		for first := range parts {
			d := newDataset()
			var err error
			for _, part := range parts[first:] {
				err = errors.Join(err, d.Restore(now, Effect, &part, from))
			}
			rec, _ := d.Table.Lookup("k")
			complete, refused := rec.Value.Bytes == long.Value.Bytes, errors.Is(err, changelog.ErrPart)
			if len(parts) != 3 || complete != (first == 0) || refused != (first > 0 && from == FullSync) {
				t.Errorf("origin %d, from part %d of %d: %d bytes, error %v; want the value only from part 0, otherwise ErrPart only in a full sync", from, first, len(parts), len(rec.Value.Bytes), err)
			}
		}
	}
}

func TestRestoreRefusesUnknownRecords(t *testing.T) {
	for kind, key := range map[byte]string{0: "k", Effect + 1: "k", Effect: "k", Stored: ""} {
		if newDataset().Restore(now, kind, &cache.Change{Op: cache.Put, Element: cache.Element{Key: key}}, Files) == nil {
			t.Errorf("Restore accepted a plain put of %q as record kind %d, want an error", key, kind)
		}
	}
}
