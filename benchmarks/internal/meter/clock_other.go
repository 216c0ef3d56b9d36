// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package meter

import "time"

// CPU is 0: a process's CPU time is read on Linux only.
func CPU(pid int) time.Duration { return 0 }

// Pause sleeps between two polls.
func Pause(d time.Duration) { time.Sleep(d) }
