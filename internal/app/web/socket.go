// SPDX-License-Identifier: Apache-2.0

package web

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"lateral/internal/cluster/netconn"
	"lateral/internal/ops/sysinfo"
)

// socketSuffix is the file name extension of a service's socket.
const socketSuffix = ".sock"

// viewSuffix is the extension of the socket for the read-only dashboard. It is no longer than
// socketSuffix, so Listen's check of the path length covers it too.
const viewSuffix = ".view"

// maxSocket is the longest socket path, in bytes, that fits into sockaddr_un. Its sun_path holds
// 108 bytes on Linux and 104 elsewhere, including the final NUL.
const maxSocket = 103

// tmpSocketPattern is a placeholder for the temporary path, below the runtime directory, at which
// bind creates a socket. Listen uses its length to check that the path fits.
const tmpSocketPattern = "/.1234567890/s"

// ErrRunning is wrapped when a second service with the same name is refused.
var ErrRunning = errors.New("a service of this name is running")

// SocketPath returns the path of a service's socket in the runtime directory dir.
func SocketPath(dir, service string) string { return filepath.Join(dir, service+socketSuffix) }

// Listen opens a service's Unix socket in the runtime directory dir, which it creates if necessary.
// Only this user can connect to the socket. If a service with that name is already running, the
// error is a *Failure that wraps ErrRunning and includes the service's PID.
func Listen(dir, service string) (net.Listener, error) {
	if err := CheckServiceName(service); err != nil {
		return nil, err
	}
	path := SocketPath(dir, service)
	if n := max(len(path), len(dir)+len(tmpSocketPattern)); n > maxSocket {
		return nil, fmt.Errorf("socket %s: its path is %d bytes too long for a socket", path, n-maxSocket)
	}
	if err := makeDir(dir); err != nil {
		return nil, err
	}
	// Hold the directory lock from the check until the bind, so that two starting services cannot
	// both replace a dead socket.
	unlock, err := lockDir(dir)
	if err != nil {
		return nil, fmt.Errorf("runtime directory %s: %w", dir, err)
	}
	defer unlock()
	switch pid, err := sysinfo.ProbeUnixSocket(path); {
	case err == nil:
		return nil, failureOf(fmt.Errorf("%w: %s, pid %d, answers at %s", ErrRunning, service, pid, path))
	case !isDead(err):
		return nil, fmt.Errorf("socket %s: %w", path, err)
	}
	return bind(path)
}

// ListenView opens the socket for a service's read-only dashboard. The service's main socket (see
// Listen) must already be open. Only this user can connect to either socket.
func ListenView(dir, service string) (net.Listener, error) {
	if err := CheckRuntimeDir(dir); err != nil {
		return nil, err
	}
	return bind(filepath.Join(dir, service+viewSuffix))
}

// bind creates a socket to which only this user can connect.
func bind(path string) (net.Listener, error) {
	ln, err := netconn.ListenUnix(path, func(temporary string) error { return os.Chmod(temporary, 0o600) })
	if err != nil {
		return nil, fmt.Errorf("socket %s: %w", path, err)
	}
	return ln, nil
}

// Discover returns a client for each service that listens in the runtime directory, sorted by
// socket path. It removes the sockets of dead processes if permissions allow. If the directory does
// not exist, there are no services.
func Discover(dir string) ([]*Client, error) {
	paths, err := filepath.Glob(filepath.Join(escapeGlob(dir), "*"+socketSuffix))
	if err != nil {
		return nil, fmt.Errorf("runtime directory %s: %w", dir, err)
	}
	if err := CheckRuntimeDir(dir); err != nil {
		return nil, err
	}
	slices.Sort(paths)
	var cs []*Client
	for _, p := range paths {
		name := strings.TrimSuffix(filepath.Base(p), socketSuffix)
		if CheckServiceName(name) != nil {
			continue
		}
		switch _, err := sysinfo.ProbeUnixSocket(p); {
		case err == nil:
			cs = append(cs, NewClient(name, p))
		case isDead(err):
			removeStaleSocket(dir, p)
		case errors.Is(err, fs.ErrPermission):
			return cs, fmt.Errorf("socket %s: %w: the service belongs to another user; ask as that user, or as root", p, err)
		}
	}
	return cs, nil
}

// removeStaleSocket removes the socket of a dead process. It checks the socket again under the
// directory lock, because a new service may just have replaced it.
func removeStaleSocket(dir, path string) {
	unlock, err := lockDir(dir)
	if err != nil {
		return
	}
	defer unlock()
	if _, err := sysinfo.ProbeUnixSocket(path); isDead(err) {
		os.Remove(path)
	}
}

func escapeGlob(s string) string {
	return strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`, `[`, `\[`).Replace(s)
}
