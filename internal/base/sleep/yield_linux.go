// SPDX-License-Identifier: Apache-2.0

package sleep

import "syscall"

// yieldCore makes a raw system call, because an ordinary one would wake the runtime's monitor thread.
func yieldCore() { syscall.RawSyscall(syscall.SYS_SCHED_YIELD, 0, 0, 0) }
