// SPDX-License-Identifier: Apache-2.0

package sysinfo

import (
	"net/netip"
	"testing"
)

// RouteTableRow matches the output of route -n from net-tools 2.10.
func TestRouteText(t *testing.T) {
	routes := []Route{
		{Prefix: netip.MustParsePrefix("0.0.0.0/0"), Interface: "eth0", Gateway: netip.MustParseAddr("192.0.2.1"), Metric: 100},
		{Prefix: netip.MustParsePrefix("192.0.2.0/24"), Interface: "eth0"},
		{Prefix: netip.MustParsePrefix("224.0.0.0/8"), Interface: "eth0"},
		{Prefix: netip.MustParsePrefix("228.229.6.7/32"), Reject: true},
	}
	want := []struct {
		text, classic string
		multicast     bool
	}{
		{"default via 192.0.2.1 dev eth0", "0.0.0.0         192.0.2.1       0.0.0.0         UG    100    0        0 eth0", true},
		{"192.0.2.0/24 dev eth0", "192.0.2.0       0.0.0.0         255.255.255.0   U     0      0        0 eth0", false},
		{"224.0.0.0/8 dev eth0", "224.0.0.0       0.0.0.0         255.0.0.0       U     0      0        0 eth0", true},
		{"unreachable 228.229.6.7/32", "228.229.6.7     -               255.255.255.255 !H    0      -        0 -", true},
	}
	for i, w := range want {
		if got := routes[i].String(); got != w.text {
			t.Errorf("String: got %q, want %q", got, w.text)
		}
		if got := routes[i].RouteTableRow(); got != w.classic {
			t.Errorf("Classic: got\n%s\nwant\n%s", got, w.classic)
		}
		if got := routes[i].ForMulticast(); got != w.multicast {
			t.Errorf("%s: ForMulticast is %v", w.text, got)
		}
	}
}
