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
	Bytes  int64  // above 0
	Shared bool   // other processes draw on it too
	// Reserved is the part of Bytes that is taken by mappings without memory behind them. Only
	// resource limits count those.
	Reserved int64
}

// SourceRAM is the Source of the machine's memory.
const SourceRAM = "RAM"

// IsResourceLimit reports whether the bound is ulimit -d or ulimit -v.
func (b MemoryBound) IsResourceLimit() bool { return strings.HasPrefix(b.Source, "RLIMIT_") }

// MemoryBounds returns those of the machine, the control groups and the resource limits. What cannot be
// read is left out.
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

// CPUQuota returns for how many processors the control groups of this process give it time; 0 is no limit.
func CPUQuota() float64 { return cpuQuota(os.DirFS("/")) }

// ClientsFor returns how many clients a service admits under a limit of open files. A client that
// blocks or reads slowly takes two descriptors, and a reserve stays for peers, files and the operator.
func ClientsFor(files uint64) int {
	limit := int(min(files, 1<<30))
	reserve := min(max(limit/4, 48), 1024)
	return max((limit-reserve)/2, 1)
}

// RAM returns the memory of the machine; 0 if that is not known.
func RAM() int64 { return totalRAM(os.DirFS("/")) }

// AvailableRAM returns what the machine can give to processes without swapping. known is false outside Linux.
func AvailableRAM() (bytes int64, known bool) {
	text := valueOf(readText(os.DirFS("/"), "proc/meminfo"), "MemAvailable:")
	return parsePositive(text) << 10, text != ""
}
