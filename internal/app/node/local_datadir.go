// SPDX-License-Identifier: Apache-2.0

package node

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/zeebo/xxh3"

	"lateral/ccf"
	"lateral/internal/storage/vfs"
)

// ErrStateDir is wrapped by the error of a node that cannot use its state directory.
var ErrStateDir = errors.New("state directory")

// Persists reports whether a configuration keeps any region in the state directory.
func Persists(c *ccf.Config) bool {
	persists := func(r ccf.Region) bool { return r.Persist }
	return c.Default.Persist || slices.ContainsFunc(c.Regions, persists) || slices.ContainsFunc(c.OnDemand, persists)
}

// dataDir is where the regions with Persist are kept.
func (n *process) dataDir() string { return DataDir(n.stateDir, n.service) }

// DataDir is where a service keeps its regions with Persist.
func DataDir(stateDir, service string) string {
	return filepath.Join(stateDir, fileName(service)+".data")
}

// lockDataDir makes dataDir and locks it until unlockDataDir, if a region needs it.
func (n *process) lockDataDir() (err error) {
	if !Persists(n.ccf) {
		return nil
	}
	if n.stateDir == "" {
		return errors.New("a region has Persist=true, but the node has no state directory: " +
			"set lateral.Config.StateDir, or Persist=false in the ccf to keep the data in memory only")
	}
	err = n.fs.MkdirAll(n.dataDir())
	if err == nil {
		err = n.makePrivate(n.dataDir())
	}
	if err == nil {
		n.dataLock, err = n.fs.Lock(filepath.Join(n.dataDir(), "lock"))
	}
	if errors.Is(err, vfs.ErrLocked) {
		return fmt.Errorf("%s is in use by another service: give each its own name or state directory", n.dataDir())
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrStateDir, err)
	}
	return nil
}

// makePrivate closes a directory to other users. A copy, or the fsGroup of a volume in Kubernetes, leaves it open.
func (n *process) makePrivate(dir string) error {
	if _, real := n.fs.(vfs.OS); !real || runtime.GOOS == "windows" {
		return nil
	}
	info, err := os.Stat(dir)
	if err != nil || !info.IsDir() || info.Mode().Perm()&0o077 == 0 {
		return err
	}
	err = os.Chmod(dir, 0o700) // #nosec G302 -- it is a directory
	if err != nil {
		return fmt.Errorf("other users have access to the data, and that cannot be changed: %w", err)
	}
	n.log.Warn("other users had access to the data; its directory is now private", "dir", dir, "mode", info.Mode().Perm().String())
	return nil
}

func (n *process) unlockDataDir() {
	if n.dataLock != nil {
		n.dataLock.Close()
	}
}

// fileSystemOf returns the machine's, unless the network is that of a simulated host with a disk.
func fileSystemOf(network Network) vfs.FS {
	if host, ok := network.(interface{ FS() vfs.FS }); ok {
		return host.FS()
	}
	return vfs.OS{}
}

// fileName makes a name of a file of any name; different ones of different.
func fileName(name string) string {
	f := strings.ReplaceAll(url.QueryEscape(name), ".", "%2E")
	if len(f) > 200 {
		return f[:180] + "~" + strconv.FormatUint(xxh3.HashString(name), 16)
	}
	return f
}
