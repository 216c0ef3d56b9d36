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

// dir returns the directory for the region's Raft files, which is used if Persist is set.
func (x *Region) dir() string { return filepath.Join(x.set.exactDir(), local.FileName(x.name)) }

// diskPlaces implements consensus.Disk.Places. It combines the host name and the directory with the
// local address of each link. A cloned machine has the same host name and path as the original, but
// two machines that reach the same peers have different addresses.
func (x *Region) diskPlaces() (places []string) {
	dir, _ := filepath.Abs(x.dir())
	for _, l := range *x.links.Load() {
		address, _, _ := net.SplitHostPort(l.LocalAddr().String())
		places = append(places, x.process.Host+" "+address+" "+dir)
	}
	slices.Sort(places)
	return slices.Compact(places)
}

// setUnusedExactAside renames the files of regions that no longer have Persist or Mode=exact. If
// the setting were restored later, the files would otherwise be loaded although they lack all
// writes made in between.
func (s *Set) setUnusedExactAside() {
	if s.Process.StateDir == "" {
		return
	}
	names, _ := s.Process.FS.ReadDir(s.exactDir()) // the directory usually does not exist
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
		s.Process.Log.Warn("cannot rename the unused files of an exact region; remove them", "dir", dir, "error", err)
	} else if found {
		s.Process.Log.Warn("a region has lost Persist=true or Mode=exact; its files are not read, and are kept with the suffix .old", "dir", dir)
	}
}
