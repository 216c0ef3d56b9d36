// SPDX-License-Identifier: Apache-2.0

package sysinfo

import (
	"errors"
	"fmt"
	"io"
	"net/netip"
	"strconv"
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

// Memberships returns the groups of all interfaces, IPv4 first.
func Memberships() ([]Membership, error) {
	p, err := systemProcfs()
	if err != nil {
		return nil, fmt.Errorf("host: memberships: %w", err)
	}
	all, err := parseFile(p.path("net/igmp"), ParseIGMP)
	if err != nil {
		return nil, err
	}
	six, err := parseFile(p.path("net/igmp6"), ParseIGMP6)
	return append(all, six...), err
}

// ParseIGMP parses /proc/net/igmp. The file has a line for each interface, followed by an indented
// line for each of its groups.
func ParseIGMP(r io.Reader) ([]Membership, error) {
	var all []Membership
	var at Membership
	err := eachLine(r, func(n int, line string) error {
		f := strings.Fields(line)
		if n == 1 && len(f) > 0 && f[0] == "Idx" || len(f) == 0 {
			return nil
		}
		if len(f) < 2 {
			return errors.New("a single column, a row has at least 2")
		}
		// A line without indentation starts a new interface.
		if line[0] != '\t' && line[0] != ' ' {
			index, err := strconv.Atoi(f[0])
			at = Membership{Interface: strings.TrimSuffix(f[1], ":"), Index: index}
			return err
		}
		if at.Interface == "" {
			return errors.New("a group before any interface")
		}
		m := at
		var err1, err2 error
		m.Group, err1 = parseNativeHexAddr(f[0])
		m.Users, err2 = strconv.Atoi(f[1])
		all = append(all, m)
		return errors.Join(err1, err2)
	})
	if err != nil {
		return nil, fmt.Errorf("host: IPv4 memberships: %w", err)
	}
	return all, nil
}

// ParseIGMP6 reads /proc/net/igmp6: index, interface, group, users, flags, timer.
func ParseIGMP6(r io.Reader) ([]Membership, error) {
	return parseTable(r, "IPv6 memberships", "", 4, func(f []string) (Membership, error) {
		index, err1 := strconv.Atoi(f[0])
		group, err2 := parseHexAddr6(f[2])
		users, err3 := strconv.Atoi(f[3])
		return Membership{Interface: f[1], Index: index, Group: group, Users: users}, errors.Join(err1, err2, err3)
	})
}
