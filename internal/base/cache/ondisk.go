// SPDX-License-Identifier: Apache-2.0

package cache

import (
	"slices"

	"lateral/internal/base/textfmt"
)

// OnDisk describes everything that the node stores on disk: s.Persistence combined with the files
// of the exact regions. It returns nil if the node stores nothing.
func (s *Status) OnDisk() *PersistenceStatus {
	var all PersistenceStatus
	if p := s.Persistence; p != nil {
		all = *p
		all.Regions, all.Problems = slices.Clone(p.Regions), slices.Clone(p.Problems)
		all.Warnings = slices.Clone(p.Warnings)
	}
	for i := range s.Regions {
		r := &s.Regions[i]
		if r.Exact == nil || r.Exact.Disk == nil {
			continue
		}
		disk := r.Exact.Disk
		all.Regions = append(all.Regions, r.Region)
		all.Bytes += disk.Bytes
		if disk.Problem != "" {
			all.Problems = append(all.Problems, textfmt.Region(r.Region)+": "+disk.Problem)
		}
		if disk.Damage != "" {
			all.Warnings = append(all.Warnings, textfmt.Region(r.Region)+": "+disk.Damage)
		}
	}
	if s.Persistence == nil && all.Regions == nil {
		return nil
	}
	return &all
}
