// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"testing"
	"testing/synctest"
	"time"
)

// Only a background comparison takes rests, and each comparison gets a new ID.
func TestOnlyBackgroundComparisonsRest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := Comparisons{core: new(core), lead: new(Lead)}
		seen := map[uint64]bool{}
		for _, background := range []bool{false, true, true, false} {
			c.running = background
			id, _ := c.begin()
			pause := pauseFor(t.Context(), id)
			pause()
			time.Sleep(time.Second) // a step of the checksum, in virtual time
			began := time.Now()
			pause()
			if rested := time.Since(began) > 0; rested != background || seen[id] {
				t.Errorf("comparison %#x: rested = %t, ID reused = %t; want %t and false", id, rested, seen[id], background)
			}
			seen[id] = true
		}
	})
}
