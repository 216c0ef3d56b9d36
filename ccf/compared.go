// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"net"
	"strconv"
	"strings"

	"lateral/cache"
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
