// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"testing"

	"lateral/internal/base/cache"
)

// Refusals remembers the most recently rejected changes by key hash, in a ring buffer of fixed
// size.
func TestRefusals(t *testing.T) {
	var f Refusals
	if f.Last(1) != nil {
		t.Error("Last returned a refusal from an empty ring")
	}
	for i := range int64(1000) {
		f.note(i, uint64(i), cache.StampAt(i, 1), "why")
	}
	if r := f.Last(1000 - uint64(len(f.ring))); r == nil || r.At.UnixMilli() != 1000-int64(len(f.ring)) {
		t.Errorf("oldest refusal in the ring = %+v, want it kept with its time", r)
	}
	if r := f.Last(1000 - uint64(len(f.ring)) - 1); r != nil {
		t.Errorf("overwritten refusal = %+v, want nil", r)
	}
	f.note(2000, 999, cache.Stamp{Time: ^uint64(0), Node: 1}, "far")
	if r := f.Last(999); r.Why != "far" || !r.Stamp.IsZero() { // a stamp with a five-digit year cannot be formatted
		t.Errorf("latest refusal = %+v, want the reason far and a zero stamp", r)
	}
}
