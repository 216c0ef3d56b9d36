// SPDX-License-Identifier: Apache-2.0

package service

import (
	"math"
	"slices"

	"lateral/internal/ops/sysinfo"
)

// A cgroup's limit applies to all of its processes together. If an application shares the
// container, this process can use only the memory that the application leaves, which changes over
// time.

// ignoredUse returns how much of a cgroup's memory other processes may use without affecting the
// heap plan. The plan's reserve below the limit covers that much. It allows for a shell, a
// readiness probe, or the inaccuracy of the kernel's counters on a large machine.
func ignoredUse(b sysinfo.MemoryBound) int64 { return 8<<20 + b.Bytes/256 }

// leftByOthers returns the most memory that this process can use in the cgroups that it shares with
// other processes, or math.MaxInt64 if it shares none. usedByOthers is
// sysinfo.MemoryBound.UsedByOthers, except in tests.
func (all memoryBounds) leftByOthers(usedByOthers func(sysinfo.MemoryBound) int64) int64 {
	left := int64(math.MaxInt64)
	for _, b := range all {
		if used := usedByOthers(b); used > ignoredUse(b) {
			left = min(left, max(b.Bytes-used, 0))
		}
	}
	return left
}

// A cgroupShare tracks how much memory the other processes in the cgroup leave for this one, with
// one sample per second. The heap plan uses the minimum of the recent samples. It thus yields to a
// growing application at once, but takes memory back only after it has been free for a while, since
// a worker that has just exited is soon replaced.
type cgroupShare struct{ recent []int64 }

func (s *cgroupShare) note(left int64) {
	s.recent = append(s.recent[max(len(s.recent)-lastingTicks+1, 0):], left)
}

// least returns the smallest recent sample. There must be at least one.
func (s *cgroupShare) least() int64 { return slices.Min(s.recent) }
