// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"maps"
	"slices"
	"strconv"

	"lateral/internal/redis/keyspace"
	"lateral/internal/storage/eviction"
)

// writeDatabasePolicies writes the eviction policy of each database that is open or has an eviction
// setting of its own. hostPolicy is the value of the field maxmemory_policy. That field does not
// depend on the selected database, because some clients refuse to run under certain policies.
func (s *Server) writeDatabasePolicies(r *infoReport, hostPolicy string) {
	settings, listed := eviction.Settings{}, map[int]bool{}
	for name, setting := range s.evictionSettings() {
		settings[name] = setting.Value
		if index, ofDatabase := eviction.DatabaseOf(name); ofDatabase {
			listed[index] = true
		}
	}
	open, byRegion := s.space.Databases(), map[*keyspace.Region][]int{}
	for _, index := range slices.Sorted(maps.Keys(open)) {
		listed[index] = true
		byRegion[open[index].Base] = append(byRegion[open[index].Base], index)
	}
	for _, index := range slices.Sorted(maps.Keys(listed)) {
		// Databases that are stored in one region have the same rule.
		sharing := []int{index}
		if d := open[index]; d != nil {
			sharing = byRegion[d.Base]
		}
		policy := hostPolicy
		if rule := settings.Rule(sharing...); rule.Chosen || rule.Limit > 0 {
			policy = rule.Policy.String()
		}
		r.line("lateral_maxmemory_policy_db"+strconv.Itoa(index), policy)
	}
}
