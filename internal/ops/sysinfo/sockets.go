// SPDX-License-Identifier: Apache-2.0

package sysinfo

import (
	"net"
	"time"
)

// ProbeUnixSocket connects to a Unix socket, closes the connection, and returns the PID of the listening
// process. The PID is 0 if that process is not visible to this one, and on systems other than
// Linux.
func ProbeUnixSocket(path string) (pid int, err error) {
	conn, err := net.DialTimeout("unix", path, time.Second)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	return peerPID(conn.(*net.UnixConn)), nil
}
