// SPDX-License-Identifier: Apache-2.0

package redistest

import "syscall"

// sysProcAttr makes the kernel kill a server when the test process exits, even if the test crashes.
func sysProcAttr() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} }
