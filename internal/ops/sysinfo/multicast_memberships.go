// SPDX-License-Identifier: Apache-2.0

package sysinfo

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"net/netip"
	"os"
	"strings"
)

// A Membership is a multicast group that is joined on an interface, either by a process or by the
// kernel itself, which always joins 224.0.0.1 and ff02::1.
type Membership struct {
	Interface string     `json:"interface"`
	Index     int        `json:"index"`
	Group     netip.Addr `json:"group"`
	Users     int        `json:"users"` // the number of sockets that joined the group
}

// Memberships returns the groups of all interfaces, IPv4 first. Neither package procfs nor package
// netlink lists them with their number of sockets.
func Memberships() ([]Membership, error) {
	igmp, err4 := os.ReadFile("/proc/net/igmp")
	igmp6, err6 := os.ReadFile("/proc/net/igmp6")
	if err := cmp.Or(err4, unlessMissing(err6)); err != nil {
		return nil, fmt.Errorf("host: memberships: %w", err)
	}
	return membershipsIn(string(igmp), string(igmp6)), nil
}

// membershipsIn reads the texts of /proc/net/igmp and /proc/net/igmp6.
func membershipsIn(igmp, igmp6 string) (all []Membership) {
	// igmp has a line for each interface, followed by an indented line for each of its groups. A group
	// is a hexadecimal number in this machine's byte order.
	var m Membership
	for line := range strings.Lines(igmp) {
		var group uint32
		if line[0] != '\t' {
			fmt.Sscan(strings.Replace(line, ":", " ", 1), &m.Index, &m.Interface) // fails only for the heading
		} else if _, err := fmt.Sscanf(line, "%x %d", &group, &m.Users); err == nil {
			m.Group = netip.AddrFrom4([4]byte(binary.NativeEndian.AppendUint32(nil, group)))
			all = append(all, m)
		}
	}
	for line := range strings.Lines(igmp6) {
		var group []byte
		if _, err := fmt.Sscanf(line, "%d %s %x %d", &m.Index, &m.Interface, &group, &m.Users); err == nil {
			m.Group, _ = netip.AddrFromSlice(group)
			all = append(all, m)
		}
	}
	return all
}
