// SPDX-License-Identifier: Apache-2.0

package setting

import (
	"maps"
	"slices"
	"strings"

	"lateral/internal/base/cache"
)

// Overridden returns the host's own flags and configuration lines that have no effect, because the
// cluster uses a different value. own holds the host's settings, and chosen holds the values in
// force for the cluster. It skips requirepass, which only the Redis server can compare, because the
// server holds the password hashes.
func Overridden(own, chosen map[string]cache.Setting) (list []cache.Override) {
	for _, name := range slices.Sorted(maps.Keys(own)) {
		s := Lookup(name)
		if s == nil || s.Scope != Cluster || s == RequirePass {
			continue
		}
		inForce, isChosen := chosen[name]
		if !isChosen && s.Published {
			inForce, isChosen = cache.Setting{Value: s.initial.Text, Where: "default"}, true
		}
		if isChosen && !s.includes(inForce.Value, own[name].Value) && !s.isBoilerplate(own[name]) {
			list = append(list, cache.Override{Name: name, Own: own[name], InForce: inForce})
		}
	}
	return list
}

// includes reports whether the value in force satisfies the host's own value. For
// notify-keyspace-events a superset is enough, because application frameworks add the classes that
// they need.
func (s *Setting) includes(inForce, own string) bool {
	if s == Notify {
		all, _ := Classes(inForce)
		wanted, _ := Classes(own)
		return onlyClasses(wanted, all) == wanted && (wanted != "" || all == "")
	}
	// Normalize the value, because release 7ef80dee stored values as clients wrote them.
	value, _ := s.Type.Parse(inForce)
	return value.Text == own
}

// isBoilerplate reports whether a setting comes from a configuration file and only repeats the
// default, as most lines of Redis's example file do.
func (s *Setting) isBoilerplate(own cache.Setting) bool {
	isFlag := strings.HasPrefix(own.Where, "--") || strings.HasPrefix(own.Where, "LATERAL_")
	return !isFlag && own.Value == s.initial.Text
}
