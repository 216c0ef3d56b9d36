// SPDX-License-Identifier: Apache-2.0

//go:build linux

package harness

import (
	"encoding/binary"
	"fmt"
	"math"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// threads returns the IDs of all current threads of the group's processes.
func (g Group) threads() (ids []int) {
	for _, p := range g {
		entries, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", p.PID)) // a process that has exited has no threads
		for _, e := range entries {
			id, _ := strconv.Atoi(e.Name())
			ids = append(ids, id)
		}
	}
	return ids
}

// WakeUps returns the number of voluntary context switches of the group's threads. Each switch is a
// sleep, and so corresponds to one wake-up.
func (g Group) WakeUps() (n int) {
	for _, id := range g.threads() {
		switches, _ := strconv.Atoi(procField(fmt.Sprintf("/proc/%d/status", id), "voluntary_ctxt_switches"))
		n += switches
	}
	return n
}

// SystemCalls counts the system calls that the group's processes make while during runs. Counting
// slows the processes down. It needs access to kernel tracepoints, which usually requires root;
// without access it returns NaN and does not call during.
func (g Group) SystemCalls(during func()) (n float64) {
	text, _ := os.ReadFile("/sys/kernel/tracing/events/raw_syscalls/sys_enter/id")
	tracepoint, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64)
	if err != nil {
		return math.NaN()
	}
	event := unix.PerfEventAttr{Type: unix.PERF_TYPE_TRACEPOINT, Config: tracepoint, Bits: unix.PerfBitInherit}
	var counters []*os.File
	for _, id := range g.threads() {
		fd, err := unix.PerfEventOpen(&event, id, -1, -1, unix.PERF_FLAG_FD_CLOEXEC)
		if err != nil {
			return math.NaN()
		}
		counter := os.NewFile(uintptr(fd), "counter")
		defer counter.Close()
		counters = append(counters, counter)
	}
	during()
	for _, counter := range counters {
		var count uint64
		if err := binary.Read(counter, binary.NativeEndian, &count); err != nil {
			return math.NaN()
		}
		n += float64(count)
	}
	return n
}
