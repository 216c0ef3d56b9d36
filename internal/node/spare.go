// SPDX-License-Identifier: Apache-2.0

package node

// spare returns what the order's log and the queue for the disk may each borrow for a burst. The clients may borrow
// the other half of the room that data has left.
func (l *limiter) spare() int64 {
	const unlimited = 2 << 30
	if !l.budget.Limited() {
		return unlimited
	}
	return l.budget.Unused() / 4
}
