// SPDX-License-Identifier: Apache-2.0

package loopback

import "syscall"

// childAttr has the kernel kill the process when its parent ends for any
// reason. Ctrl-C reaches only the parent, which then shuts the services down.
func childAttr() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
}
