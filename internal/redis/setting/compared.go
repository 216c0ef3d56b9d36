// SPDX-License-Identifier: Apache-2.0

package setting

import (
	"cmp"
	"maps"
	"net"
	"slices"
	"strings"

	"lateral/internal/base/cache"
)

// An Occasion says which hosts offer a setting to the other hosts for comparison.
type Occasion int

// The occasions. A host sends the settings of the first group once, in its profile. It sends those of the
// second group again whenever one changes.
const (
	WithClients     Occasion = iota // hosts to which clients can fail over: neither light hosts nor witnesses
	WithSentinel                    // hosts with a Sentinel port
	WithFailover                    // hosts of WithClients that serve Sentinel or Cluster clients
	WithTLSFailover                 // hosts of WithFailover that have a TLS port

	InForce            // all hosts that run a Redis server
	InForceUnlessLight // hosts of InForce except light hosts, which evict by themselves
	AsAccess           // hosts of InForce, but only as a part of the checksum in Access
	AsAuthorities      // hosts of WithTLSFailover that verify clients, as a checksum of the authorities in use
)

// IsComparedInForce reports whether a host sends the setting's value in force to the other hosts.
func (s *Setting) IsComparedInForce(light bool) bool {
	return s.When == InForce || s.When == InForceUnlessLight && !light
}

// RuleOf returns the rule for a setting that a host reports as in force. Hosts must agree on a name without
// a rule, which is Access or a setting of a newer release.
func RuleOf(name string) cache.AgreementRule {
	if row := Lookup(name); row != nil {
		return cmp.Or(row.Hosts, cache.MustAgree)
	}
	return cache.MustAgree
}

// Compared returns the settings of a host's profile, which the other hosts compare with their own. given
// holds the host's flags and configuration lines. takesClients is false for a light host or a witness, to
// which no client fails over.
//
// A host that takes clients also lists the other settings that it was given, without a rule. A joining host
// compares those with its own; see CompareAtJoin.
func Compared(given map[string]cache.Setting, takesClients bool) (list []cache.ComparedSetting) {
	host := hostSettings(given)
	for _, s := range table {
		if s.Hosts != cache.NotCompared && host.hasInProfile(s.When, takesClients) {
			list = append(list, cache.ComparedSetting{Name: s.Name, Rule: string(s.Hosts), Setting: host.comparedValue(s)})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(given)) {
		s := Lookup(name)
		isListed := slices.ContainsFunc(list, func(c cache.ComparedSetting) bool { return c.Name == name })
		if takesClients && s != nil && s != RequirePass && !s.Published && !isListed && given[name].Where != "default" {
			list = append(list, cache.ComparedSetting{Name: name, Setting: given[name]})
		}
	}
	return list
}

// OffersFailover reports whether a host with the given settings serves Sentinel or Cluster clients.
func OffersFailover(given map[string]cache.Setting) bool {
	return slices.ContainsFunc(failoverSwitches, hostSettings(given).isOn)
}

var failoverSwitches = []*Setting{SentinelPort, ClusterClientPort, ClusterEnabled}

type hostSettings map[string]cache.Setting

func (h hostSettings) get(s *Setting) cache.Setting {
	return cmp.Or(h[s.Name], cache.Setting{Value: s.initial.Text, Where: "default"})
}

func (h hostSettings) isOn(s *Setting) bool {
	return !slices.Contains([]string{"", "0", "no"}, h.get(s).Value)
}

// hasInProfile reports whether the host's profile includes the settings with the given Occasion.
func (h hostSettings) hasInProfile(when Occasion, takesClients bool) bool {
	switch when {
	case WithClients:
		return takesClients
	case WithSentinel:
		return h.isOn(SentinelPort)
	case WithFailover:
		return takesClients && OffersFailover(h)
	case WithTLSFailover:
		return h.hasInProfile(WithFailover, takesClients) && h.isOn(TLSPort)
	}
	return false
}

// comparedValue returns a setting in a form that is equal on hosts that clients cannot tell apart.
func (h hostSettings) comparedValue(s *Setting) cache.Setting {
	v := h.get(s)
	switch {
	case s == SentinelMasterName:
		v.Value = strings.Join(slices.Compact(slices.Sorted(strings.FieldsSeq(v.Value))), " ")
	// Hosts behind one NAT gateway announce the same address with different ports.
	case s == AnnounceIP && v.Value != "":
		ports := []*Setting{AnnouncePort, Port, AnnounceTLSPort, TLSPort}
		if i := slices.IndexFunc(ports, h.isOn); i >= 0 {
			v.Value = net.JoinHostPort(v.Value, h.get(ports[i]).Value)
		}
	}
	return v
}
