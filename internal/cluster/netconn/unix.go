// SPDX-License-Identifier: Apache-2.0

package netconn

import (
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"
)

// ListenUnix creates a Unix socket in a private directory, and moves it to path only after setAccess has
// set its permissions. Otherwise a client could connect before that and stay connected.
func ListenUnix(path string, setAccess func(temporary string) error) (net.Listener, error) {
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
	err = setAccess(inside)
	if err == nil {
		err = os.Rename(inside, path)
	}
	if err != nil {
		ln.Close()
		return nil, err
	}
	return &UnixListener{UnixListener: ln, Path: path}, nil
}

// A UnixListener is a socket that ListenUnix has created, in this process or in an earlier one.
// It removes its file when it is closed.
type UnixListener struct {
	*net.UnixListener
	Path  string
	stays atomic.Bool // keep the file on Close
}

// SetUnlinkOnClose sets whether Close removes the socket file, as for a net.UnixListener.
func (u *UnixListener) SetUnlinkOnClose(unlink bool) { u.stays.Store(!unlink) }

func (u *UnixListener) Addr() net.Addr { return &net.UnixAddr{Name: u.Path, Net: "unix"} }

func (u *UnixListener) Accept() (net.Conn, error) {
	c, err := u.AcceptUnix()
	if err != nil {
		return nil, err
	}
	return &UnixConn{c, u.Addr()}, nil
}

func (u *UnixListener) Close() error {
	if u.stays.Load() {
		return u.UnixListener.Close()
	}
	// Remove the file before closing the listener. In the other order, a successor could find the
	// socket dead and replace it, and this would remove the successor's file.
	err := os.Remove(u.Path)
	closeErr := u.UnixListener.Close()
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return errors.Join(err, closeErr)
}

// A UnixConn reports the final path of its socket, instead of the temporary path at which the
// socket was bound.
type UnixConn struct {
	*net.UnixConn
	Local net.Addr
}

func (c *UnixConn) LocalAddr() net.Addr { return c.Local }

// Unwrap implements rawsock.Wrapper.
func (c *UnixConn) Unwrap() net.Conn { return c.UnixConn }
