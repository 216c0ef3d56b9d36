// SPDX-License-Identifier: Apache-2.0

package sleep

import (
	"slices"
	"testing"
	"time"
)

// The pauses double up to the limit, and start over after a reset.
func TestBackoff(t *testing.T) {
	b := Backoff{First: 2, Limit: 7}
	got := []time.Duration{b.Next(), b.Next(), b.Next(), b.Next()}
	b.Reset()
	got = append(got, b.Next())
	if want := []time.Duration{2, 4, 7, 7, 2}; !slices.Equal(got, want) {
		t.Errorf("pauses = %v, want %v", got, want)
	}
}
