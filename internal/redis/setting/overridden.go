// SPDX-License-Identifier: Apache-2.0

package setting

import (
	"maps"
	"slices"
	"strings"

	"lateral/cache"
)

// Overridden returns the flags and lines of a host that have no effect. chosen has the values that count for the cluster.
// Passwords are left to the server, which knows their hashes.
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

// includes reports whether the value in force does what a host's own asks for. Frameworks add the classes of notifications
// that they need.
func (s *Setting) includes(inForce, own string) bool {
	if s == Notify {
		all, _ := Classes(inForce)
		wanted, _ := Classes(own)
		return onlyClasses(wanted, all) == wanted && (wanted != "" || all == "")
	}
	value, _ := s.Type.Parse(inForce) // 7ef80dee has stored values as clients wrote them
	return value.Text == own
}

// isBoilerplate reports whether a line of a file only repeats the default, as most of Redis's example file does.
func (s *Setting) isBoilerplate(own cache.Setting) bool {
	isFlag := strings.HasPrefix(own.Where, "--") || strings.HasPrefix(own.Where, "LATERAL_")
	return !isFlag && own.Value == s.initial.Text
}
