// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"slices"
	"strconv"

	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/redis/setting"
)

// Redis has one appendonly and one appendfsync. If the databases differ, both describe database 0, in
// which every client starts.

// IsAppendOnly reports whether the host stores database 0. A host may have data files for other regions only.
func (s *Server) IsAppendOnly(st *cache.Status) bool {
	return st.Persistence != nil && !slices.ContainsFunc(st.Regions, func(r cache.RegionStatus) bool {
		// The list is empty while the files are being read.
		return len(st.Persistence.Regions) > 0 && !slices.Contains(st.Persistence.Regions, r.Region) && slices.Contains(s.numbersOf(r.Region), 0)
	})
}

// optionsInForce returns the reportedOptions, and the options that need the node's status, which is expensive.
// Writes to a database that a cache.ccf has made a cache region never wait for the disk, whatever appendfsync says.
func (s *Server) optionsInForce() map[string]string {
	all, status := s.reportedOptions(), s.host.NodeStatus()
	all["appendonly"] = "no"
	if s.IsAppendOnly(status) {
		all["appendonly"] = "yes"
	}
	for _, r := range status.Regions {
		if coherence.Mode(r.Mode).IsDatabase() {
			continue
		}
		for _, number := range s.numbersOf(r.Region) {
			all[setting.AppendFsync.Name+"-db"+strconv.Itoa(number)] = "everysec"
			if number == 0 {
				all[setting.AppendFsync.Name] = "everysec"
			}
		}
	}
	return all
}
