// SPDX-License-Identifier: Apache-2.0

package busypoll

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

const supported = true

func readable(fds []int) bool {
	var all [maxSockets]unix.PollFd
	for i, fd := range fds {
		all[i] = unix.PollFd{Fd: int32(fd), Events: unix.POLLIN}
	}
	// A signal counts too: it may be the runtime's request to preempt this goroutine.
	n, _, err := unix.RawSyscall6(unix.SYS_PPOLL, uintptr(unsafe.Pointer(&all)), uintptr(len(fds)), uintptr(unsafe.Pointer(&unix.Timespec{})), 0, 0, 0)
	if n != 0 || err != 0 {
		return true
	}
	unix.RawSyscall(unix.SYS_SCHED_YIELD, 0, 0, 0) // the answer may need this processor
	return false
}
