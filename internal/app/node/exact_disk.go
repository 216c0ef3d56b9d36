// SPDX-License-Identifier: Apache-2.0

package node

import (
	"net"
	"path/filepath"
	"slices"

	"lateral/cache"
	"lateral/internal/regions/exact/raftlog"
)

func (n *Node) exactDir() string { return filepath.Join(n.dataDir(), "exact") }

// dir is where an exact region with Persist has its files.
func (x *exactEngine) dir() string { return filepath.Join(x.n.exactDir(), fileName(x.name)) }

// places is that of consensus.Disk. A cloned machine has the host name and the path of its original,
// but two machines that reach the same peers do not have one address.
func (x *exactEngine) places() (places []string) {
	dir, _ := filepath.Abs(x.dir())
	for _, l := range *x.links.Load() {
		address, _, _ := net.SplitHostPort(l.LocalAddr().String())
		places = append(places, x.n.host+" "+address+" "+dir)
	}
	slices.Sort(places)
	return slices.Compact(places)
}

// describeExactDisks adds the exact regions with Persist to a status.
func (n *Node) describeExactDisks(st *cache.PersistenceStatus) {
	for _, x := range n.regions.groups() {
		disk := x.group.Status().Disk
		if disk == nil {
			continue
		}
		st.Regions = append(st.Regions, x.name)
		st.Bytes += disk.Bytes
		if disk.Problem != "" {
			st.Problems = append(st.Problems, "exact region "+x.name+": "+disk.Problem)
		}
		if disk.Damage != "" {
			unrestored(disk.Damage).addTo(st)
		}
	}
}

// setUnusedExactAside keeps the files of a region that has lost Persist or Mode=exact from coming
// back with that setting: they would lack all that is written until then.
func (n *Node) setUnusedExactAside() {
	if n.stateDir == "" {
		return
	}
	names, _ := n.fs.ReadDir(n.exactDir()) // usually there is none
	for _, name := range names {
		inUse := func(x *exactEngine) bool { return x.persists && fileName(x.name) == name }
		if !slices.ContainsFunc(n.regions.groups(), inUse) {
			n.setExactAside(filepath.Join(n.exactDir(), name))
		}
	}
}

func (n *Node) setExactAside(dir string) {
	found, err := raftlog.SetAside(n.fs, dir)
	if err != nil {
		n.log.Warn("cannot set the unused files of an exact region aside; remove them", "dir", dir, "error", err)
	} else if found {
		n.log.Warn("a region has lost Persist=true or Mode=exact; its files are not read, and are kept with the suffix .old", "dir", dir)
	}
}
