// SPDX-License-Identifier: Apache-2.0

package loads

import (
	"context"
	"testing"

	"lateral/internal/base/cache"
)

// Another caller's load may finish between a miss and the call of Join. In that case Join returns
// the cached element and does not load it again.
func TestFlightThatHasJustEnded(t *testing.T) {
	var f Flights
	k := FlightKey{Key: "k"}
	held := false
	peek := func() (cache.Element, bool) { return cache.Element{Key: "held"}, held }
	work := func(context.Context) (cache.Element, bool, error) {
		if held {
			t.Error("a cached element was loaded again")
		}
		held = true
		return cache.Element{Key: "loaded"}, true, nil
	}
	for _, want := range []string{"loaded", "held"} {
		e, ok, err := f.Join(context.Background(), nil, k, peek, work)
		if e.Key != want || !ok || err != nil {
			t.Errorf("join = %+v, %v, %v, want the key %q", e, ok, err, want)
		}
	}
	if len(f.byKey) != 0 {
		t.Errorf("%d flights are left", len(f.byKey))
	}
}
