// SPDX-License-Identifier: Apache-2.0

package setting

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"lateral/internal/base/cache"
)

// CompareAtJoin compares the flags and files of a host that has just joined a cluster with those of the other
// hosts. The host should adopt a setting that must be equal on all hosts, if it has no value of its own and the
// other hosts agree. Each remaining difference is described by a sentence. A witness or a light host compares only the
// flags that have no Redis name, and its own flags are no model for other hosts.
func CompareAtJoin(own *cache.Profile, peers []*cache.Profile) (adopted map[string]string, differences []string) {
	if !takesClients(own) {
		return nil, compareFlags(own, peers)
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
		case len(places) == 0, s.Hosts == cache.MustDiffer && !isUnset:
		case isUnset && len(slices.Compact(values)) == 1 && s.comesWithCluster(values[0], offersFailover):
			adopted[name] = values[0]
		default:
			differences = append(differences, fmt.Sprintf("%s is %s here, but %s", name, cmp.Or(mine.Value, "unset"), strings.Join(places, ", and ")))
		}
	}
	return adopted, append(differences, compareFlags(own, peers)...)
}

// compareFlags describes the differences in the flags that have no Redis name, such as --metrics. A host adopts
// none of them, because they open ports or refer to its own files.
func compareFlags(own *cache.Profile, peers []*cache.Profile) (differences []string) {
	for _, name := range slices.Sorted(maps.Keys(own.Flags)) {
		mine := own.Flags[name]
		var places []string
		for _, p := range peers {
			theirs, isKnown := p.Flags[name] // an older release reports no flags
			if isKnown && takesClients(p) && p.Service == own.Service && withoutOwnAddresses(theirs) != withoutOwnAddresses(mine) {
				places = append(places, cmp.Or(theirs, "unset")+" on "+p.Host)
			}
		}
		if slices.Sort(places); len(places) > 0 {
			differences = append(differences, fmt.Sprintf("%s is %s here, but %s", name, cmp.Or(mine, "unset"), strings.Join(places, ", and ")))
		}
	}
	return differences
}

// withoutOwnAddresses masks the IP addresses that belong to one machine in a list of HOST:PORT, so that
// 10.0.0.1:9121 and 10.0.0.2:9121 compare as equal.
func withoutOwnAddresses(value string) string {
	parts := strings.Split(value, ",")
	for i, part := range parts {
		if address, err := netip.ParseAddrPort(part); err == nil && address.Addr().IsGlobalUnicast() {
			parts[i] = fmt.Sprint("own:", address.Port())
		}
	}
	return strings.Join(parts, ",")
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
	return s.Hosts == cache.MustAgree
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
