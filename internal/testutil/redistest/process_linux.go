// SPDX-License-Identifier: Apache-2.0

package redistest

import "syscall"

// sysProcAttr has a server end with the test's process, however that ends.
func sysProcAttr() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} }
