// SPDX-License-Identifier: Apache-2.0

package meter

import (
	"time"

	"golang.org/x/sys/unix"
)

// CPU is the CPU time of all threads of a process, or 0 if it has ended. It reads
// the clock of clock_getcpuclockid(3): /proc/PID/stat counts in ticks of 10 ms.
func CPU(pid int) time.Duration {
	const schedulerClock = 2
	var t unix.Timespec
	if unix.ClockGettime(int32(^pid<<3|schedulerClock), &t) != nil {
		return 0
	}
	return time.Duration(t.Nano())
}

// Pause sleeps on a kernel timer, as Java's LockSupport.parkNanos does. In an idle
// process time.Sleep waits in epoll, which rounds up to a millisecond; a polling
// reader would add that to the latency that it measures.
func Pause(d time.Duration) {
	t := unix.NsecToTimespec(d.Nanoseconds())
	unix.Nanosleep(&t, nil) // an interrupted sleep only polls earlier
}
