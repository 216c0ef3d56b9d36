// SPDX-License-Identifier: Apache-2.0

package store

// Unused returns the bytes that the data may still take, if the budget is limited.
func (b *Budget) Unused() int64 { return max(b.limit.Load()-b.used.Load(), 0) }
