// SPDX-License-Identifier: Apache-2.0

package node

import "time"

// MeanLifetime estimates how long the elements that expire have left. It is 0 if its sample has none.
func (r *Region) MeanLifetime() time.Duration {
	const sample = 200
	now := r.n.now()
	keys, _ := r.Scan(now, 0, sample) // they are in the order of their hashes
	var millis, expiring int64
	for _, key := range keys {
		e, found := r.Peek(now, key)
		if at, expires := e.Ends(); found && expires {
			millis += max(at-1-now, 0) // Ends is the first ms after its life
			expiring++
		}
	}
	return time.Duration(millis/max(expiring, 1)) * time.Millisecond
}
