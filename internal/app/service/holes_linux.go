// SPDX-License-Identifier: Apache-2.0

package service

import (
	"fmt"
	"os"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// onHeap has an address within Go's heap. Its size is no constant, so the compiler cannot place it elsewhere.
var onHeap = make([]byte, os.Getpagesize())

// longestHole returns the longest run of pages that Go's heap has given back to the system, or 0 if that cannot be
// read. The runtime has no such figure, so the kernel is asked which pages are resident.
func longestHole() int64 {
	heap, page := mappingOf(uintptr(unsafe.Pointer(&onHeap[0]))), uintptr(os.Getpagesize())
	resident := make([]byte, (heap.to-heap.from)/page)
	_, _, errno := unix.Syscall(unix.SYS_MINCORE, heap.from, heap.to-heap.from, uintptr(unsafe.Pointer(unsafe.SliceData(resident))))
	if errno != 0 {
		return 0
	}
	var longest, run int64
	for _, state := range resident {
		run++
		if state&1 != 0 {
			run = 0
		}
		longest = max(longest, run)
	}
	return longest * int64(page)
}

// mappingOf returns the mapping that has an address, or an empty one.
func mappingOf(address uintptr) (m mapping) {
	maps, _ := os.ReadFile("/proc/self/maps")
	for line := range strings.Lines(string(maps)) {
		_, err := fmt.Sscanf(line, "%x-%x", &m.from, &m.to)
		if err == nil && m.from <= address && address < m.to {
			return m
		}
	}
	return mapping{}
}
