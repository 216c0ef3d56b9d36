// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"fmt"
	"strings"
	"testing"
)

func TestRenumberedWrites(t *testing.T) {
	m := DatabaseMap{0: 1, 2: 0}
	for _, c := range []struct {
		database      int
		request, want string
	}{
		{0, "SET 0 2", "1 SET 0 2"},
		{5, "MOVE 2 0", "5 MOVE 2 1"},
		{0, "COPY DB 2 db 2 REPLACE", "1 COPY DB 2 db 0 REPLACE"},
		{0, "COPY a DB DB 7", "1 COPY a DB DB 7"},
		{1, "PUBLISH news 1", "1 PUBLISH news 1"},
		{1, "SET k v", "refused"},
		{0, "MOVE k 1", "refused"},
	} {
		words := strings.Fields(c.request)
		w := streamWrite{c.database, words[0], words}
		err := m.renumber(&w)
		got := fmt.Sprint(w.database, " ", strings.Join(w.words, " "))
		if err != nil {
			got = "refused"
		}
		if got != c.want {
			t.Errorf("%s in database %d: %s, want %s", c.request, c.database, got, c.want)
		}
	}
}

// A map that is accepted never sends two databases to the same target.
func FuzzDatabaseMap(f *testing.F) {
	for _, text := range []string{"0:1", "0:1 1:0", "0:1 2:1", "0:1 0:2", "0", "-1:2", "1:2:3"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		pairs := strings.Fields(text)
		m, err := ParseDatabaseMap(pairs)
		if err == nil && len(m) != len(pairs) {
			t.Errorf("%q gives %v", text, m)
		}
		for source := range 16 {
			target, err := m.targetOf(source)
			if err == nil && (target < 0 || m.sourceOf(target) != source) {
				t.Errorf("%q maps %d to %d, which comes from %d", text, source, target, m.sourceOf(target))
			}
		}
	})
}
