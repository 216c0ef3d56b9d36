// SPDX-License-Identifier: Apache-2.0

package node

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"lateral/ccf"
	"lateral/internal/vfs"
)

// Persists reports whether a configuration keeps any region in the state directory.
func Persists(c *ccf.Config) bool {
	persists := func(r ccf.Region) bool { return r.Persist }
	return c.Default.Persist || slices.ContainsFunc(c.Regions, persists) || slices.ContainsFunc(c.OnDemand, persists)
}

// dataDir is where the regions with Persist are kept.
func (n *Node) dataDir() string { return filepath.Join(n.stateDir, fileName(n.service)+".data") }

// lockDataDir makes dataDir and locks it until unlockDataDir, if a region needs it.
func (n *Node) lockDataDir() (err error) {
	if !Persists(n.ccf) {
		return nil
	}
	if n.stateDir == "" {
		return errors.New("a region has Persist=true, but the node has no state directory: set StateDir")
	}
	err = n.fs.MkdirAll(n.dataDir())
	if err == nil {
		n.dataLock, err = n.fs.Lock(filepath.Join(n.dataDir(), "lock"))
	}
	if errors.Is(err, vfs.ErrLocked) {
		return fmt.Errorf("%s is in use by another node: give each its own service name or state directory", n.dataDir())
	}
	if err != nil {
		return fmt.Errorf("state directory: %w", err)
	}
	return nil
}

func (n *Node) unlockDataDir() {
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
