// SPDX-License-Identifier: Apache-2.0

package cache

import "time"

// A Histogram counts durations in the buckets defined by [TravelBounds].
type Histogram struct {
	Under []uint64      `json:"under,omitempty"` // number of durations below each bound; cumulative
	Count uint64        `json:"count"`
	Sum   time.Duration `json:"sum_ns"`
}

// TravelBounds are the histogram's bucket bounds, for the time that changes take to reach a peer.
// They start at 128 µs and double up to 4.2 s, since a link counts as dead after five seconds.
var TravelBounds = func() (bounds [16]time.Duration) {
	for i := range bounds {
		bounds[i] = 128 * time.Microsecond << i
	}
	return bounds
}()

// Join adds the counts of o to h.
func (h *Histogram) Join(o Histogram) {
	h.Count += o.Count
	h.Sum += o.Sum
	if len(h.Under) < len(o.Under) {
		h.Under = append(make([]uint64, 0, len(o.Under)), h.Under...)[:len(o.Under)]
	}
	for i, n := range o.Under {
		h.Under[i] += n
	}
}
