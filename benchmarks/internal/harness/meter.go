// SPDX-License-Identifier: Apache-2.0

//go:build linux

package harness

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Machine describes the hardware and the Go version.
func Machine() string {
	return fmt.Sprintf("%s, %d cores, %s/%s, %s", procField("/proc/cpuinfo", "model name"), runtime.NumCPU(), runtime.GOOS, runtime.GOARCH, runtime.Version())
}

// PrintMachine prints the first line of a result: machine, date and load.
func PrintMachine() {
	fmt.Printf("machine: %s, %s; load average before %s\n", Machine(), time.Now().UTC().Format(time.DateOnly), Load())
}

// Load returns the one-minute load average, or "?" if /proc is unavailable.
func Load() string {
	b, err := os.ReadFile("/proc/loadavg")
	if err != nil {
		return "?"
	}
	load, _, _ := strings.Cut(string(b), " ")
	return load
}

var versionNumber = regexp.MustCompile(`\d+\.\d+[.\d]*`)

// Version runs a command and returns the first version number in its output, or "?".
func Version(name string, args ...string) string {
	out, err := exec.Command(name, args...).CombinedOutput()
	if n := versionNumber.Find(out); err == nil && n != nil {
		return string(n)
	}
	return "?"
}

// CPU returns the CPU time used by all threads of a process, or 0 if the process has exited. It
// reads the clock of clock_getcpuclockid(3), because /proc/PID/stat has a resolution of only 10 ms.
func CPU(pid int) time.Duration {
	const schedulerClock = 2
	var t unix.Timespec
	if unix.ClockGettime(int32(^pid<<3|schedulerClock), &t) != nil {
		return 0
	}
	return time.Duration(t.Nano())
}

// OwnCPU returns the CPU time used by this process.
func OwnCPU() time.Duration { return CPU(os.Getpid()) }

// childrenCPU returns the CPU time used by a process's children that have exited: cutime and cstime
// in proc(5).
func childrenCPU(pid int) time.Duration {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	if len(fields) < 15 {
		return 0
	}
	user, _ := strconv.Atoi(fields[13])
	kernel, _ := strconv.Atoi(fields[14])
	return time.Duration(user+kernel) * 10 * time.Millisecond
}

// Pause sleeps on a kernel timer, as Java's LockSupport.parkNanos does. In an idle
// process time.Sleep waits in epoll, which rounds up to a millisecond; a polling
// reader would add that to the latency that it measures.
func Pause(d time.Duration) {
	t := unix.NsecToTimespec(d.Nanoseconds())
	unix.Nanosleep(&t, nil) // an interrupted sleep only polls earlier
}

// Resident returns a process's resident set size in bytes, or 0 if the process has exited.
func Resident(pid int) int64 { return statusBytes(pid, "VmRSS") }

// Peak returns a process's peak resident set size in bytes, or 0 if the process has exited.
func Peak(pid int) int64 { return statusBytes(pid, "VmHWM") }

func statusBytes(pid int, name string) int64 {
	var kb int64
	fmt.Sscan(procField(fmt.Sprintf("/proc/%d/status", pid), name), &kb)
	return kb << 10
}

// LiveHeap collects garbage and returns the bytes that remain allocated.
func LiveHeap() int64 {
	runtime.GC()
	runtime.GC() // a sync.Pool keeps its contents for one more cycle
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// procField returns the value of the first "name: value" line with the given name in a file, or
// "?".
func procField(path, name string) string {
	b, _ := os.ReadFile(path)
	for line := range strings.Lines(string(b)) {
		if k, v, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(k) == name {
			return strings.TrimSpace(v)
		}
	}
	return "?"
}
