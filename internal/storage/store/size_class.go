// SPDX-License-Identifier: Apache-2.0

package store

import "runtime/metrics"

// The Go runtime rounds allocations of up to largestClass bytes up to a size class, and larger
// allocations up to whole pages.
const (
	pageSize     = 8 << 10
	largestClass = 32 << 10
)

// sizeClasses[i] is the size class, in bytes, of an allocation of 8*i bytes.
var sizeClasses = readSizeClasses()

// readSizeClasses derives the size classes from the runtime's allocation histogram, in which each
// bucket ends one byte above a size class.
func readSizeClasses() (classes [largestClass/8 + 1]uint16) {
	sample := []metrics.Sample{{Name: "/gc/heap/allocs-by-size:bytes"}}
	metrics.Read(sample)
	bounds := sample[0].Value.Float64Histogram().Buckets
	for i := range classes {
		for bounds[0] <= float64(8*i) {
			bounds = bounds[1:]
		}
		classes[i] = uint16(min(bounds[0]-1, largestClass))
	}
	return classes
}

// allocated returns how many bytes the runtime allocates for a pointer-free object of the given
// size.
func allocated(size int) int64 {
	if size <= largestClass {
		return int64(sizeClasses[(size+7)/8])
	}
	return int64((size + pageSize - 1) &^ (pageSize - 1))
}
