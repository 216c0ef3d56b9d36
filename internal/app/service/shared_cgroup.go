// SPDX-License-Identifier: Apache-2.0

package service

import (
	"math"
	"slices"

	"lateral/internal/ops/sysinfo"
)

// A cgroup's limit bounds all its processes together. If an application shares the container, this process can have
// only what the application leaves, and that changes over time.

// ignoredUse is what other processes may take of a cgroup without changing the plan. The reserve below the limit covers
// that much, such as a shell, a readiness probe, or the inaccuracy of the kernel's counters on a large machine.
func ignoredUse(b sysinfo.MemoryBound) int64 { return 8<<20 + b.Bytes/256 }

// leftByOthers returns the most that this process can have in the cgroups that it shares with other processes, or
// math.MaxInt64 if it shares none. usedByOthers is host.MemoryBound.UsedByOthers.
func (all memoryBounds) leftByOthers(usedByOthers func(sysinfo.MemoryBound) int64) int64 {
	left := int64(math.MaxInt64)
	for _, b := range all {
		if used := usedByOthers(b); used > ignoredUse(b) {
			left = min(left, max(b.Bytes-used, 0))
		}
	}
	return left
}

// A cgroupShare has the latest results of leftByOthers, one for each second. The plan follows a growing application at
// once, but takes memory back only when that has been free for a while: a worker that has just exited is soon replaced.
type cgroupShare struct{ recent []int64 }

func (s *cgroupShare) note(left int64) {
	s.recent = append(s.recent[max(len(s.recent)-lastingTicks+1, 0):], left)
}

// least is called after the first note.
func (s *cgroupShare) least() int64 { return slices.Min(s.recent) }
