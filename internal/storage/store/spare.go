// SPDX-License-Identifier: Apache-2.0

package store

import "math"

// Unused returns the bytes that the data may still take, if the budget is limited.
func (b *Budget) Unused() int64 { return max(b.limit.Load()-b.used.Load(), 0) }

// RoomForCopies returns the size of a value that may exist so many times for a moment. Even a full node has some
// room, outside the data's share.
func (b *Budget) RoomForCopies(copies int64) int {
	if !b.Limited() {
		return math.MaxInt
	}
	return int(min(b.Unused()/copies+b.limit.Load()/16, math.MaxInt))
}
