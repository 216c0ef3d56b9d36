// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"net"

	"golang.org/x/sys/unix"

	"lateral/internal/ops/inspect"
)

// listenerPID returns the process that listens at a socket; 0 if this one cannot see it.
func listenerPID(socket string) (pid int, known bool) {
	conn, err := net.DialTimeout("unix", socket, inspect.Timeout)
	if err != nil {
		return 0, true
	}
	defer conn.Close()
	raw, err := conn.(*net.UnixConn).SyscallConn()
	if err != nil {
		return 0, true
	}
	raw.Control(func(fd uintptr) {
		if peer, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED); err == nil {
			pid = int(peer.Pid)
		}
	})
	return pid, true
}
