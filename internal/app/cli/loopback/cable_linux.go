// SPDX-License-Identifier: Apache-2.0

package loopback

import (
	"net"

	"golang.org/x/sys/unix"
)

// withoutSYN is a BPF socket filter that drops SYN segments. On a TCP socket, filter offsets are
// relative to the TCP header.
var withoutSYN = []unix.SockFilter{
	{Code: unix.BPF_LD | unix.BPF_B | unix.BPF_ABS, K: 13},            // load the TCP flags
	{Code: unix.BPF_JMP | unix.BPF_JSET | unix.BPF_K, K: 0x02, Jf: 1}, // is SYN set?
	{Code: unix.BPF_RET | unix.BPF_K, K: 0},                           // drop
	{Code: unix.BPF_RET | unix.BPF_K, K: ^uint32(0)},                  // keep
}

// dropSYN attaches the SYN filter to a listener, so that dials time out, or detaches the filter if
// drop is false. If attaching fails, dials connect but get no answer.
func dropSYN(ln *net.TCPListener, drop bool) {
	raw, err := ln.SyscallConn()
	if err != nil {
		return
	}
	raw.Control(func(fd uintptr) {
		if drop {
			unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(withoutSYN)), Filter: &withoutSYN[0]})
		} else {
			unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_DETACH_FILTER, 0)
		}
	})
}
