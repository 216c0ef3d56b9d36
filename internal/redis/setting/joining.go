// SPDX-License-Identifier: Apache-2.0

package setting

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"lateral/internal/base/agreement"
	"lateral/internal/base/cache"
)

// CompareAtJoin compares the flags and files of a host that has just joined a cluster with those of the other
// hosts. The host should adopt a setting that must be equal on all hosts, if it has no value of its own and the
// other hosts agree. Each remaining difference is described by a sentence. Witnesses and light hosts are ignored.
func CompareAtJoin(own *cache.Profile, peers []*cache.Profile) (adopted map[string]string, differences []string) {
	if !takesClients(own) {
		return nil, nil
	}
	here, there, names := settingsOf(own), map[string]hostSettings{}, settingsOf(own)
	offersFailover := false
	for _, p := range peers {
		if takesClients(p) && p.Service == own.Service {
			there[p.Host] = settingsOf(p)
			maps.Copy(names, there[p.Host])
			offersFailover = offersFailover || OffersFailover(there[p.Host])
		}
	}
	adopted = map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		s := Lookup(name)
		if s == nil {
			continue
		}
		mine := here.get(s)
		var values, places []string
		for _, host := range slices.Sorted(maps.Keys(there)) {
			value := there[host].get(s).Value
			values = append(values, value)
			if value != mine.Value {
				places = append(places, cmp.Or(value, "unset")+" on "+host)
			}
		}
		isUnset := mine.Where == "default"
		switch {
		case len(places) == 0, s.Hosts == agreement.Differ && !isUnset:
		case isUnset && len(slices.Compact(values)) == 1 && s.comesWithCluster(values[0], offersFailover):
			adopted[name] = values[0]
		default:
			differences = append(differences, fmt.Sprintf("%s is %s here, but %s", name, cmp.Or(mine.Value, "unset"), strings.Join(places, ", and ")))
		}
	}
	return adopted, differences
}

// comesWithCluster reports whether a joining host may adopt the value that all other hosts have.
func (s *Setting) comesWithCluster(value string, offersFailover bool) bool {
	if _, err := s.Type.Parse(value); err != nil {
		return false
	}
	switch s {
	case SentinelPort, ClusterClientPort:
		return true
	// Clients can fail over only to a host that they reach. Any address but a wildcard belongs to one machine.
	case Bind:
		isSpecific := func(address string) bool {
			return !slices.Contains([]string{"0.0.0.0", "*", "::", "::*"}, strings.TrimPrefix(address, "-"))
		}
		return offersFailover && !slices.ContainsFunc(strings.Fields(value), isSpecific)
	// Only the host's own operator may weaken its protection, or choose its certificates.
	case ProtectedMode, TLSAuthClients, TLSCAFile:
		return false
	}
	return s.Hosts == agreement.Agree
}

func settingsOf(p *cache.Profile) hostSettings {
	settings := hostSettings{}
	for _, s := range p.Settings {
		settings[s.Name] = s.Setting
	}
	return settings
}

// takesClients reports whether a profile is that of a host with all keys and a Redis server. Only such a host
// lists the settings with the occasion WithClients.
func takesClients(p *cache.Profile) bool {
	_, listed := settingsOf(p)[SentinelPort.Name]
	return listed
}
