// SPDX-License-Identifier: Apache-2.0

package node

import "lateral/internal/storage/changelog"

// spare returns what the order's log and the queue for the disk may each take for a backlog.
func (l *limiter) spare() int64 {
	const unlimited = 2 << 30
	if !l.budget.Limited() {
		return unlimited
	}
	// Under a large limit the logs do not use their share, which leaves some room in a full node too.
	unusedByLogs := max(l.logLimit(l.limit.Load())-2*changelog.DefaultLimit, 0)
	return l.budget.Unused()/4 + unusedByLogs/2
}
