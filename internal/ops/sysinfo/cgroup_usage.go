// SPDX-License-Identifier: Apache-2.0

package sysinfo

import (
	"io/fs"
	"os"
	"path"
	"strings"
)

// UsedByOthers returns how much of a cgroup's limit other processes hold at present, in memory that the kernel cannot
// reclaim. It returns 0 for a bound that is not a cgroup's.
//
// It counts anonymous memory, shared memory and files in a tmpfs, in the group and in all groups below it. The page
// cache does not count, because the kernel drops it before it kills a process. Neither does the kernel's own memory,
// since nothing shows which process that belongs to.
func (b MemoryBound) UsedByOthers() int64 { return b.usedByOthers(os.DirFS("/")) }

func (b MemoryBound) usedByOthers(root fs.FS) int64 {
	file, isCgroup := strings.CutPrefix(b.Source, "/")
	if !isCgroup {
		return 0
	}
	// This process may grow or shrink while the cgroup's usage is read. Measure the process before
	// and after, and subtract the larger size, so that none of its memory is attributed to other
	// processes.
	before := ownAnonymousMemory(root)
	used := unreclaimableMemory(root, path.Dir(file))
	own := max(before, ownAnonymousMemory(root))
	return max(used, own) - own
}

func ownAnonymousMemory(root fs.FS) int64 {
	return parsePositive(valueOf(readText(root, "proc/self/status"), "RssAnon:")) << 10
}

// unreclaimableMemory returns the memory of the cgroup in dir that the kernel cannot reclaim. It
// takes all figures from one read of memory.stat. Subtracting the page cache from memory.current
// would need two reads, and would go wrong if a large file were deleted between them. If
// memory.stat lacks the figures, it returns all of memory.current.
func unreclaimableMemory(root fs.FS, dir string) int64 {
	stat := readText(root, path.Join(dir, "memory.stat"))
	for _, names := range [][2]string{
		{"anon", "shmem"},            // cgroup v2, whose figures include the descendant groups
		{"total_rss", "total_shmem"}, // cgroup v1, where only the total_ figures include the descendants
	} {
		if anonymous := valueOf(stat, names[0]); anonymous != "" {
			return parsePositive(anonymous) + parsePositive(valueOf(stat, names[1]))
		}
	}
	return parsePositive(readText(root, path.Join(dir, "memory.current"))) // a sandbox may imitate only this file
}
