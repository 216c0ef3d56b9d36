// SPDX-License-Identifier: Apache-2.0

package sysinfo

import (
	"time"

	"golang.org/x/sys/unix"
)

// Suspended returns for how long the machine has been suspended since it booted.
func Suspended() time.Duration {
	var with, without unix.Timespec
	if unix.ClockGettime(unix.CLOCK_BOOTTIME, &with) != nil || unix.ClockGettime(unix.CLOCK_MONOTONIC, &without) != nil {
		return 0
	}
	return max(0, time.Duration(with.Nano()-without.Nano())).Round(time.Millisecond)
}
