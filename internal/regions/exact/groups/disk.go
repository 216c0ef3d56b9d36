// SPDX-License-Identifier: Apache-2.0

package groups

import (
	"net"
	"path/filepath"
	"slices"

	"lateral/internal/cluster/local"
	"lateral/internal/regions/exact/raftlog"
)

func (s *Set) exactDir() string { return filepath.Join(s.Process.DataDir(), "exact") }

// dir is where an exact region with Persist has its files.
func (x *Region) dir() string { return filepath.Join(x.set.exactDir(), local.FileName(x.name)) }

// diskPlaces is that of consensus.Disk. A cloned machine has the host name and the path of its original,
// but two machines that reach the same peers do not have one address.
func (x *Region) diskPlaces() (places []string) {
	dir, _ := filepath.Abs(x.dir())
	for _, l := range *x.links.Load() {
		address, _, _ := net.SplitHostPort(l.LocalAddr().String())
		places = append(places, x.process.Host+" "+address+" "+dir)
	}
	slices.Sort(places)
	return slices.Compact(places)
}

// setUnusedExactAside keeps the files of a region that has lost Persist or Mode=exact from coming
// back with that setting: they would lack all that is written until then.
func (s *Set) setUnusedExactAside() {
	if s.Process.StateDir == "" {
		return
	}
	names, _ := s.Process.FS.ReadDir(s.exactDir()) // usually there is none
	for _, name := range names {
		inUse := func(x *Region) bool { return x.persists && local.FileName(x.name) == name }
		if !slices.ContainsFunc(s.List, inUse) {
			s.setExactAside(filepath.Join(s.exactDir(), name))
		}
	}
}

func (s *Set) setExactAside(dir string) {
	found, err := raftlog.SetAside(s.Process.FS, dir)
	if err != nil {
		s.Process.Log.Warn("cannot set the unused files of an exact region aside; remove them", "dir", dir, "error", err)
	} else if found {
		s.Process.Log.Warn("a region has lost Persist=true or Mode=exact; its files are not read, and are kept with the suffix .old", "dir", dir)
	}
}
