// SPDX-License-Identifier: Apache-2.0

package service

import (
	"fmt"
	"os"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// onHeap provides an address inside Go's heap. Its size is not a constant, so the compiler cannot
// place it anywhere else.
var onHeap = make([]byte, os.Getpagesize())

// longestHole returns the size in bytes of the longest run of pages that Go's heap has returned to
// the system, or 0 if that cannot be determined. The runtime does not report this, so the function
// asks the kernel which pages are resident.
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

// mappingOf returns the memory mapping that contains an address, or an empty mapping.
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
