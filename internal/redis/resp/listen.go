// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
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
	ln, err := bindUnix(path, access)
	if err != nil {
		return nil, fmt.Errorf("RESP socket %s: %w", path, err)
	}
	return ln, nil
}

// bindUnix creates the socket in a private directory, and moves it to path only after setting its
// permissions. Otherwise a client could connect before that and stay connected.
func bindUnix(path string, access Access) (net.Listener, error) {
	dir, err := os.MkdirTemp(filepath.Dir(path), ".")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	inside := filepath.Join(dir, "s")
	ln, err := net.ListenUnix("unix", &net.UnixAddr{Name: inside, Net: "unix"})
	if err != nil {
		return nil, err
	}
	ln.SetUnlinkOnClose(false)
	err = access.apply(inside)
	if err == nil {
		err = os.Rename(inside, path)
	}
	if err != nil {
		ln.Close()
		return nil, err
	}
	return UnixListener(ln, path), nil
}

// UnixListener wraps a socket that an earlier process created with ListenUnix. The result behaves
// like a listener from ListenUnix.
func UnixListener(ln *net.UnixListener, path string) net.Listener {
	return &unixSocket{UnixListener: ln, path: path}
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

// A unixSocket removes its file when it is closed.
type unixSocket struct {
	*net.UnixListener
	path  string
	stays atomic.Bool // keep the file on Close
}

// SetUnlinkOnClose sets whether Close removes the socket file, as for a net.UnixListener.
func (u *unixSocket) SetUnlinkOnClose(unlink bool) { u.stays.Store(!unlink) }

func (u *unixSocket) Addr() net.Addr { return &net.UnixAddr{Name: u.path, Net: "unix"} }

func (u *unixSocket) Accept() (net.Conn, error) {
	c, err := u.AcceptUnix()
	if err != nil {
		return nil, err
	}
	return &unixConn{c, u.Addr()}, nil
}

// A unixConn reports the final path of its socket, instead of the temporary path at which the
// socket was bound.
type unixConn struct {
	*net.UnixConn
	at net.Addr
}

func (c *unixConn) LocalAddr() net.Addr { return c.at }

// Unwrap implements rawsock.Wrapper.
func (c *unixConn) Unwrap() net.Conn { return c.UnixConn }

func (u *unixSocket) Close() error {
	if u.stays.Load() {
		return u.UnixListener.Close()
	}
	if err := os.Remove(u.path); err != nil && !os.IsNotExist(err) {
		u.UnixListener.Close()
		return err
	}
	return u.UnixListener.Close()
}
