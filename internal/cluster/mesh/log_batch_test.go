// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/storage/changelog"
	"lateral/internal/testutil/meshtest/fake"
)

// The changes in a frame are applied in order within each region, up to the first malformed record. Each
// region prefetches only its own keys, and the link retains no keys afterwards.
func TestBatches(t *testing.T) {
	l, stop := loneLink()
	defer stop()
	feed(l, fr(frameNames, 0, "State", "User"))
	var records []byte
	want := map[int][]string{}
	const total = 40
	for i := 1; i <= total; i++ {
		region := 0
		if i > 10 && i%3 == 0 {
			region = 1
		}
		records = changelog.Append(records, &cache.Change{Op: cache.Put, Element: cache.Element{Key: fmt.Sprint(i), Attr: &cache.DefaultAttributes,
			Stamp: cache.Stamp{Time: uint64(i), Node: 0x200}}}, uint64(region), 0x200)
		want[region] = append(want[region], fmt.Sprint("put ", i))
	}
	if err := feed(l, fr(frameChanges, uint64(1), append(records, 0xff))); !errors.Is(err, ErrProtocol) {
		t.Errorf("a record that cannot be read: %v, want ErrProtocol", err)
	}
	if got := l.peer.received.Load(); got != total {
		t.Errorf("%d changes are counted, %d came before the one that cannot be read", got, total)
	}
	for i, name := range []string{"State", "User"} {
		r, _ := l.m.c.Region(name)
		shelf := r.(*fake.Region)
		if got := shelf.Ops(); !slices.Equal(got, want[i]) {
			t.Errorf("%s: %v, want %v", name, got, want[i])
		}
		for _, key := range shelf.Warmed {
			if !slices.Contains(want[i], "put "+key) {
				t.Errorf("%s is asked to warm %s, which belongs to another region", name, key)
			}
		}
	}
	state, _ := l.m.c.Region("State")
	if got := strings.Join(state.(*fake.Region).Warmed, " "); !strings.HasPrefix(got, "1 2 3 4 5 6 7 8 9 10 11") {
		t.Errorf("warmed %s, want keys 1 to 11 first", got)
	}
	for i := range l.batch.changes {
		if l.batch.keys[i] != "" || l.batch.changes[i].Element.Key != "" {
			t.Fatal("an idle link keeps changes")
		}
	}
}
