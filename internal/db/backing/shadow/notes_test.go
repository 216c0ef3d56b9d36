// SPDX-License-Identifier: Apache-2.0

package shadow

import (
	"slices"
	"strings"
	"testing"

	"lateral/cache"
	"lateral/internal/storage/journal"
)

type notes []string

func (n *notes) Append(_ byte, c cache.Change) { *n = append(*n, c.Element.Value.Bytes) }

func put(key, text string, ms int64) cache.Change {
	return journal.ChangeOf(cache.Element{Key: key, Value: cache.Value{Bytes: text}, Attr: &cache.DefaultAttributes, Stamp: cache.StampAt(ms, 1)})
}

func (n notes) replay(t *testing.T) *Unconfirmed {
	r := NewReplay(NewUnconfirmed())
	for _, note := range n {
		if err := r.Read(note); err != nil {
			t.Fatal(err)
		}
	}
	return r.Kept()
}

func TestCheckpointCoversWhatPrecedesTheLast(t *testing.T) {
	var n notes
	for _, key := range []string{"a", "b", "c"} {
		AppendCheckpoint(&n)
		AppendChange(&n, put(key, "v", 1))
	}
	if keys := n.replay(t).Keys(); !slices.Equal(keys, []string{"b", "c"}) {
		t.Errorf("%q are kept", keys)
	}
}

func TestLongChangeIsWholeOrAbsent(t *testing.T) {
	var n notes
	long := strings.Repeat("abc", notePart)
	AppendChange(&n, put("a", long, 1))
	AppendChange(&n, put("b", long, 1))
	if all := n[1:].replay(t).All(); len(all) != 1 || all[0].Element.Value.Bytes != long {
		t.Errorf("%d changes, or another value", len(all))
	}
}

// After a power failure the tier may be ahead of the files.
func TestInheritedResultHidesNoLaterVersion(t *testing.T) {
	u := NewUnconfirmed()
	u.Inherit(put(key, "old", 1))
	kept, _ := u.ChangesOf(key)
	if e, changed := kept.Result(put(key, "new", 2).Element); changed || !kept.NeedsStored() {
		t.Errorf("the tier would be given %q", e.Value.Bytes)
	}
}

func FuzzNotes(f *testing.F) {
	var n notes
	AppendBegin(&n)
	AppendCheckpoint(&n)
	AppendChange(&n, put(key, "v", 1))
	AppendChange(&n, journal.Removal("", cache.RemoveAll, "", cache.StampAt(1, 1)))
	for _, note := range n {
		f.Add(n[2], note)
	}
	f.Fuzz(func(t *testing.T, first, second string) {
		r := NewReplay(NewUnconfirmed())
		r.Read(first)
		r.Read(second)
		kept, _ := r.Kept().ChangesOf(key)
		kept.Result(cache.Element{})
		var again notes
		for _, c := range r.Kept().All() {
			AppendChange(&again, c)
		}
		again.replay(t)
	})
}
