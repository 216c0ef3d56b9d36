// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"strings"

	"lateral/internal/cluster/netconn"
)

// Listen opens a listener: "host:port", or the path of a unix socket, which contains a slash.
// It replaces a socket file on which no process listens.
func Listen(addr string) (net.Listener, error) {
	if strings.Contains(addr, "/") {
		return ListenUnix(addr, Private)
	}
	ln, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("RESP address %s: %w", addr, err)
	}
	return ln, nil
}

// Access says which users can connect to a unix socket.
type Access struct {
	Mode  fs.FileMode
	Group int // the group ID; -1 keeps the default group of a new file
}

// Private allows only the user that runs this process to connect.
var Private = Access{Mode: 0o600, Group: -1}

// ListenUnix opens a unix socket whose permissions are set before any client can connect. It
// replaces a socket file left by a process that has exited.
func ListenUnix(path string, access Access) (net.Listener, error) {
	if conn, err := net.Dial("unix", path); err == nil {
		conn.Close()
		return nil, fmt.Errorf("RESP socket %s: another process listens on it", path)
	}
	if st, err := os.Lstat(path); err == nil && st.Mode()&fs.ModeSocket == 0 {
		return nil, fmt.Errorf("RESP socket %s: the file exists and is not a socket", path)
	}
	ln, err := netconn.ListenUnix(path, access.apply)
	if err != nil {
		return nil, fmt.Errorf("RESP socket %s: %w", path, err)
	}
	return ln, nil
}

func (a Access) apply(path string) error {
	if a.Group >= 0 {
		err := os.Chown(path, -1, a.Group)
		// Ignore a failure if the group is the process's own. A sandbox may forbid chown, but a new
		// file has that group already.
		if err != nil && a.Group != os.Getegid() {
			return fmt.Errorf("its group cannot be set to %d; the service's user must be in that group: %w", a.Group, errors.Unwrap(err))
		}
	}
	return os.Chmod(path, a.Mode)
}
