// SPDX-License-Identifier: Apache-2.0

package node

import (
	"net"
	"path/filepath"
	"slices"

	"lateral/internal/regions/exact/raftlog"
)

func (s *exactSet) exactDir() string { return filepath.Join(s.n.dataDir(), "exact") }

// dir is where an exact region with Persist has its files.
func (x *exactEngine) dir() string { return filepath.Join(x.set.exactDir(), fileName(x.name)) }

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

// setUnusedExactAside keeps the files of a region that has lost Persist or Mode=exact from coming
// back with that setting: they would lack all that is written until then.
func (s *exactSet) setUnusedExactAside() {
	if s.n.stateDir == "" {
		return
	}
	names, _ := s.n.fs.ReadDir(s.exactDir()) // usually there is none
	for _, name := range names {
		inUse := func(x *exactEngine) bool { return x.persists && fileName(x.name) == name }
		if !slices.ContainsFunc(s.list, inUse) {
			s.setExactAside(filepath.Join(s.exactDir(), name))
		}
	}
}

func (s *exactSet) setExactAside(dir string) {
	found, err := raftlog.SetAside(s.n.fs, dir)
	if err != nil {
		s.n.log.Warn("cannot set the unused files of an exact region aside; remove them", "dir", dir, "error", err)
	} else if found {
		s.n.log.Warn("a region has lost Persist=true or Mode=exact; its files are not read, and are kept with the suffix .old", "dir", dir)
	}
}
