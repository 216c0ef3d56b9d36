// SPDX-License-Identifier: Apache-2.0

package order

import "math"

// compatTick leaves expiry to this member's clock under a primary of c582e3b, which sends no ticks.
func compatTick(t Tick) Tick {
	if t.Time == 0 {
		return Tick{Time: math.MaxInt64}
	}
	return t
}
