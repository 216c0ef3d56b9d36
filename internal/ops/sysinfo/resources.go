// SPDX-License-Identifier: Apache-2.0

package sysinfo

import (
	"io/fs"
	"os"
	"strings"
)

// A MemoryBound is an amount of memory that this process cannot exceed.
type MemoryBound struct {
	Source string // the file or resource limit that sets it, or SourceRAM
	Bytes  int64  // the limit, which is always positive
	Shared bool   // other processes count against the bound too
	// Reserved is the part of Bytes that is already taken by address space that is mapped but has
	// no physical memory. Such mappings count only against ulimit -d and ulimit -v.
	Reserved int64
}

// SourceRAM is the Source of the machine's memory.
const SourceRAM = "RAM"

// IsResourceLimit reports whether the bound is ulimit -d or ulimit -v.
func (b MemoryBound) IsResourceLimit() bool { return strings.HasPrefix(b.Source, "RLIMIT_") }

// MemoryBounds returns the limits that the machine's RAM, the control groups and the resource
// limits place on this process. Limits that cannot be read are omitted.
func MemoryBounds() []MemoryBound {
	root := os.DirFS("/")
	var bounds []MemoryBound
	if ram := totalRAM(root); ram > 0 {
		bounds = append(bounds, MemoryBound{Source: SourceRAM, Bytes: ram, Shared: true})
	}
	bounds = append(bounds, memoryLimits(root)...)
	return append(bounds, resourceLimits(root)...)
}

// resourceLimits reads ulimit -d and ulimit -v.
func resourceLimits(root fs.FS) (bounds []MemoryBound) {
	status := readText(root, "proc/self/status")
	kib := func(name string) int64 { return parsePositive(valueOf(status, name)) << 10 }
	add := func(source string, limit, mapped int64) {
		if limit > 0 {
			bounds = append(bounds, MemoryBound{Source: source, Bytes: limit, Reserved: max(mapped-kib("RssAnon:"), 0)})
		}
	}
	data, addressSpace := memoryRlimits()
	add("RLIMIT_DATA", data, kib("VmData:"))
	add("RLIMIT_AS", addressSpace, kib("VmSize:"))
	return bounds
}

// CPUQuota returns the CPU quota that control groups impose on this process, as a number of CPUs. 0
// means no limit.
func CPUQuota() float64 { return cpuQuota(os.DirFS("/")) }

// ClientsFor returns how many clients a service can accept, given its limit on open files. A client
// that blocks or reads slowly uses two descriptors, and some descriptors are reserved for peers,
// files and the operator.
func ClientsFor(files uint64) int {
	limit := int(min(files, 1<<30))
	reserve := min(max(limit/4, 48), 1024)
	return max((limit-reserve)/2, 1)
}

// RAM returns the machine's total memory in bytes, or 0 if it is unknown.
func RAM() int64 { return totalRAM(os.DirFS("/")) }

// AvailableRAM returns how many bytes processes can still allocate without swapping. known is false
// on systems other than Linux.
func AvailableRAM() (bytes int64, known bool) {
	text := valueOf(readText(os.DirFS("/"), "proc/meminfo"), "MemAvailable:")
	return parsePositive(text) << 10, text != ""
}
