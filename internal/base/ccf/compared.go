// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"cmp"
	"net"
	"strconv"
	"strings"

	"lateral/internal/base/cache"
)

// ComparedKeys returns the keys of a lateral auxiliary that peers compare with their own.
func (c *Config) ComparedKeys(a Auxiliary) (list []cache.ComparedSetting) {
	prefix := a.key("")
	for _, b := range c.blocks {
		if b.prefix+"." != prefix {
			continue
		}
		for _, s := range b.effective(scopeLateral) {
			name := strings.TrimPrefix(s.Key, prefix)
			// Hosts behind one NAT gateway may advertise the same address with different ports.
			if name == "AdvertiseHost" && s.Value != "" {
				s.Value = net.JoinHostPort(s.Value, strconv.Itoa(a.Lateral.TcpListenerPort))
			}
			if s.Hosts != "" {
				list = append(list, cache.ComparedSetting{Name: name, Rule: s.Hosts, Setting: cache.Setting{Value: s.Value, Where: s.Source}})
			}
		}
	}
	return list
}

// A RegionRule says how the values of a region's key on two nodes must relate.
type RegionRule struct {
	Name  string // the name under which a difference is reported
	Rule  string // agree, or harmless if a difference is only worth a remark
	Unset string // the value of a node that does not report the key
	// Effect describes what a difference means for clients. It is "" for a harmless difference, and for a
	// memory limit, whose effect depends on the region's mode.
	Effect  string
	IsLimit bool
}

// RegionRules returns the rules of the keys that peers compare value by value. The other keys that must agree
// decide a region's mode, the effect of a put, or the map of databases, and peers compare those results.
func RegionRules() (list []RegionRule) {
	for _, k := range keys {
		if rule := k.regionRule; rule != nil {
			list = append(list, *rule)
			last := &list[len(list)-1]
			last.Name, last.Rule = cmp.Or(rule.Name, k.name()), string(k.hosts)
		}
	}
	return list
}
