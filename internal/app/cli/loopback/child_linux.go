// SPDX-License-Identifier: Apache-2.0

package loopback

import "syscall"

// childAttr makes the kernel kill the child when its parent exits for any reason. The child gets
// its own process group, so Ctrl-C reaches only the parent, which then shuts the services down.
func childAttr() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
}
