// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
)

// namesInRank records flushes, given oldest first as "REGION BYTES", and keeps at most room saved states after each.
// It returns the names of the remaining states by rank.
func namesInRank(t *testing.T, room int, flushes ...string) string {
	stored := newFlushIndex()
	for i, line := range flushes {
		var f KeptFlush
		fmt.Sscan(line, &f.Region, &f.Bytes)
		noted := newFlushIndex()
		noted.States, noted.Counts[f.Region] = []FlushedState{{Name: fmt.Sprint(f.Region, i), Flushes: []KeptFlush{f}}}, 1
		stored.absorb(&noted)
		left := room
		stored.filterByRank(func(*FlushedState) bool {
			left--
			return left >= 0
		})
		text, _ := json.Marshal(stored) // the order must outlast a restart
		stored = flushIndex{}
		if err := json.Unmarshal(text, &stored); err != nil {
			t.Fatal(err)
		}
	}
	var names []string
	for _, s := range stored.rank() {
		names = append(names, s.Name)
	}
	return strings.Join(names, " ")
}

func TestRoutineFlushesAreDiscardedFirst(t *testing.T) {
	const cache, sessions, fewSessions = "cache 40000000", "sessions 50000", "sessions 100"
	for _, c := range []struct {
		room    int
		flushes []string
		want    string
	}{
		{3, []string{sessions, cache, cache, cache, cache}, "sessions0 cache4 cache3"},
		{1, []string{cache, cache, sessions, cache}, "sessions2"},
		{2, []string{sessions, fewSessions, cache, cache, cache}, "sessions0 cache4"},
		{1, []string{cache, sessions}, "cache0"}, // each region was flushed only once, so the larger flush is kept
	} {
		if got := namesInRank(t, c.room, c.flushes...); got != c.want {
			t.Errorf("%q with room for %d: %s, want %s", c.flushes, c.room, got, c.want)
		}
	}
}
