// SPDX-License-Identifier: Apache-2.0

package rawsock

import (
	"bytes"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"
)

// loadFile holds the descriptor of /proc/loadavg, which stays open because it is read very often. It holds -1
// until the file is open, and if the file is not the kernel's.
//
// In an LXC container, the file belongs to the daemon lxcfs. Every call on it then waits for that daemon, even the
// call that opens it, and a raw call that waits stops the whole process.
var loadFile = sync.OnceValue(func() *atomic.Int32 {
	var fd atomic.Int32
	fd.Store(-1)
	go func() { fd.Store(int32(openKernelFile("/proc/loadavg"))) }()
	return &fd
})

// openKernelFile opens a file if it belongs to the kernel's procfs, and returns -1 otherwise.
func openKernelFile(path string) int {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1
	}
	var fs unix.Statfs_t
	if err := unix.Fstatfs(fd, &fs); err != nil || fs.Type != unix.PROC_SUPER_MAGIC {
		unix.Close(fd)
		return -1
	}
	return fd
}

// HasIdleCore reports whether the caller's core would be idle without the caller: the machine has no
// more runnable threads than this process has cores. It returns false if it cannot tell.
//
// sched_yield would not do instead, because it does not yield to the threads of other cgroups.
func HasIdleCore() bool {
	var buf [128]byte
	n, _, errno := unix.RawSyscall6(unix.SYS_PREAD64, uintptr(loadFile().Load()), uintptr(unsafe.Pointer(&buf)), uintptr(len(buf)), 0, 0, 0)
	if errno != 0 {
		return false
	}
	runnable, ok := runnableThreads(buf[:n])
	return ok && runnable <= runtime.NumCPU()
}

// runnableThreads returns the 3 of "0.20 0.18 0.12 3/80 11206". The reader itself is runnable, so a count of 0 is
// made up, as by gVisor.
func runnableThreads(loadavg []byte) (count int, ok bool) {
	before, _, _ := bytes.Cut(loadavg, []byte("/"))
	count, err := strconv.Atoi(string(before[bytes.LastIndexByte(before, ' ')+1:]))
	return count, err == nil && count > 0
}
