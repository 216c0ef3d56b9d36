// SPDX-License-Identifier: Apache-2.0

package nodeenv

import (
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/zeebo/xxh3"

	"lateral/internal/base/ccf"
	"lateral/internal/storage/vfs"
)

// ErrStateDir is wrapped by the error of a node that cannot use its state directory.
var ErrStateDir = errors.New("state directory")

// Persists reports whether a configuration keeps any region in the state directory.
func Persists(c *ccf.Config) bool {
	persists := func(r ccf.Region) bool { return r.Persist }
	return c.Default.Persist || slices.ContainsFunc(c.Regions, persists) || slices.ContainsFunc(c.OnDemand, persists)
}

// DataDir returns the directory in which this node stores its regions with Persist.
func (n *Process) DataDir() string { return DataDir(n.StateDir, n.Service) }

// DataDir returns the directory in which a service stores its regions with Persist.
func DataDir(stateDir, service string) string {
	return filepath.Join(stateDir, FileName(service)+".data")
}

// LockDataDir creates the data directory and locks it until UnlockDataDir is called. It does
// nothing if no region has Persist.
func (n *Process) LockDataDir() error {
	if !Persists(n.CCF) {
		return nil
	}
	if n.StateDir == "" {
		return errors.New("a region has Persist=true, but the node has no state directory: " +
			"set lateral.Config.StateDir, or Persist=false in the ccf to keep the data in memory only")
	}
	n.DataLock = new(dirLock)
	err := n.relockDataDir()
	n.FS = vfs.Pin(n.FS, n.DataDir())
	return err
}

// lockFile is the name of the file whose lock keeps other services out of the data directory.
const lockFile = "lock"

// A dirLock is a node's lock on its data directory.
type dirLock struct {
	mu   sync.Mutex // guards file
	file io.Closer  // nil while the lock is not held
}

// replace releases the lock that is held, if any, and keeps next, which may be nil.
func (l *dirLock) replace(next io.Closer) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.file != nil {
		l.file.Close()
	}
	l.file = next
}

// relockDataDir releases any earlier lock, creates the data directory if necessary, and locks it.
func (n *Process) relockDataDir() error {
	n.UnlockDataDir()
	err := n.FS.MkdirAll(n.DataDir())
	if err == nil {
		err = n.makePrivate(n.DataDir())
	}
	if err == nil {
		var file io.Closer
		file, err = n.FS.Lock(filepath.Join(n.DataDir(), lockFile))
		n.DataLock.replace(file)
	}
	if errors.Is(err, vfs.ErrLocked) {
		return fmt.Errorf("%s is in use by another service: give each its own name or state directory", n.DataDir())
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrStateDir, err)
	}
	return nil
}

// makePrivate removes other users' access to dir. Copying a directory, or the fsGroup of a
// Kubernetes volume, can leave it accessible.
func (n *Process) makePrivate(dir string) error {
	if !vfs.IsOS(n.FS) || runtime.GOOS == "windows" {
		return nil
	}
	info, err := os.Stat(dir)
	if err != nil || !info.IsDir() || info.Mode().Perm()&0o077 == 0 {
		return err
	}
	err = os.Chmod(dir, 0o700) // #nosec G302 -- it is a directory
	if err != nil {
		return fmt.Errorf("other users have access to the data, and its permissions cannot be changed: %w", err)
	}
	n.Log.Warn("other users had access to the data; its directory is now private", "dir", dir, "mode", info.Mode().Perm().String())
	return nil
}

func (n *Process) UnlockDataDir() {
	if n.DataLock != nil {
		n.DataLock.replace(nil)
	}
}

// FileSystemOf returns the simulated disk if network belongs to a simulated host that has one, and
// otherwise the real file system.
func FileSystemOf(network Network) vfs.FS {
	if host, ok := network.(interface{ FS() vfs.FS }); ok {
		return host.FS()
	}
	return vfs.OS{}
}

// FileName escapes name for use as a file name. Different names give different results. A very long
// name is truncated, and a hash of the full name is appended.
func FileName(name string) string {
	f := strings.ReplaceAll(url.QueryEscape(name), ".", "%2E")
	if len(f) > 200 {
		return f[:180] + "~" + strconv.FormatUint(xxh3.HashString(name), 16)
	}
	return f
}
