// SPDX-License-Identifier: Apache-2.0

package sysinfo

import (
	"context"
	"encoding/binary"
	"errors"
	"net/netip"
	"slices"
	"testing"
)

const (
	igmpText = "Idx\tDevice    : Count Querier\tGroup    Users Timer\tReporter\n" +
		"1\tlo        :     1      V3\n\t\t\t\t010000E0     1 0:00000000\t\t0\n" +
		"4\teth0.100:     2      V3\n\t\t\t\t070605E4     2 0:00000000\t\t0\n\t\t\t\t010000E0     1 0:00000000\t\t0\n"
	igmp6Text = "1    lo              ff020000000000000000000000000001     1 0000000C 0\n" +
		"4    eth0            ff0200000000000000000001ff000002     3 00000004 0\n"
	hostsText = "127.0.0.1 localhost\n127.0.1.1\tOXGW01.example.org oxgw01 # Debian's\n\n# 10.0.2.11 oxgw01\nnonsense oxgw01\n::1 ip6-localhost\n"
)

func TestMemberships(t *testing.T) {
	if binary.NativeEndian.Uint16([]byte{1, 0}) != 1 {
		t.Skip("igmpText is that of a little-endian machine")
	}
	addr := netip.MustParseAddr
	want := []Membership{{"lo", 1, addr("224.0.0.1"), 1}, {"eth0.100", 4, addr("228.5.6.7"), 2}, {"eth0.100", 4, addr("224.0.0.1"), 1},
		{"lo", 1, addr("ff02::1"), 1}, {"eth0", 4, addr("ff02::1:ff00:2"), 3}}
	if got := membershipsIn(igmpText, igmp6Text); !slices.Equal(got, want) {
		t.Errorf("memberships = %v, want %v", got, want)
	}
}

func TestIdentity(t *testing.T) {
	answer := func(addrs ...string) Lookup {
		return func(context.Context, string) (all []netip.Addr, err error) {
			for _, a := range addrs {
				all = append(all, netip.MustParseAddr(a))
			}
			if all == nil {
				err = errors.New("no such host")
			}
			return all, err
		}
	}
	for _, c := range []struct {
		name     string
		lookup   Lookup
		loopback bool
		lines    []int
	}{
		{"oxgw01", answer("127.0.1.1"), true, []int{2}},
		{"oxgw01", answer("::ffff:127.0.1.1", "127.0.1.1", "::1"), true, []int{2}},
		{"oxgw01", answer("127.0.1.1", "10.0.2.11"), false, []int{2}},
		{"oxgw02", answer("10.0.2.12"), false, nil},
		{"oxgw03", answer(), false, nil},
	} {
		id := IdentityOf(t.Context(), c.name, hostsText, c.lookup)
		var at []int
		for _, l := range id.Hosts {
			at = append(at, l.Line)
		}
		if id.Loopback() != c.loopback || !slices.Equal(at, c.lines) {
			t.Errorf("%+v: loopback %v, lines %v; want %v, %v", id, id.Loopback(), at, c.loopback, c.lines)
		}
		if (id.Error != "") != (len(id.Addrs) == 0) {
			t.Errorf("identity = %+v, want either an error or addresses", id)
		}
		if len(id.Addrs) > 2 {
			t.Errorf("the same address twice: %v", id.Addrs)
		}
	}
}

func TestIdentify(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // prevents DNS lookups; only the hostname matters
	id, err := Identify(ctx)
	if err != nil || id.Hostname == "" {
		t.Errorf("Identify = %+v, %v; want a hostname", id, err)
	}
}

func TestInterfaces(t *testing.T) {
	all, err := Interfaces()
	if err != nil {
		t.Fatal(err)
	}
	for _, i := range all {
		if i.Loopback {
			if i.Index == 0 || i.Name == "" || i.MTU == 0 {
				t.Errorf("loopback interface = %+v, want an index, a name and an MTU", i)
			}
			return
		}
	}
	t.Errorf("no loopback interface in %+v", all)
}
