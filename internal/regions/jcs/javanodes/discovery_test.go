// SPDX-License-Identifier: Apache-2.0

//go:build ci

package javanodes

import (
	"net/netip"
	"slices"
	"testing"

	"lateral/internal/cluster/jcs"
)

// A JCS 1.3 node is dialled at the host that it announces, unless that would reach this host instead.
func TestAnnouncedAddressOfThisHostIsNotDialled(t *testing.T) {
	isOwn := func(ip string) bool { return ip == "10.0.0.1" || ip == "172.17.0.1" }
	for _, c := range []struct{ source, announced, want string }{
		{"10.0.0.2", "10.0.1.2", "10.0.1.2:57462"},
		{"10.0.0.2", "172.17.0.1", "10.0.0.2:57462"},
		{"10.0.0.1", "172.17.0.1", "172.17.0.1:57462"},
	} {
		got, _, err := dialAddr(netip.MustParseAddr(c.source), false, &jcs.Packet{Gen: jcs.JCS13, Host: c.announced, Port: 57462}, isOwn)
		if got != c.want || err != nil {
			t.Errorf("%s announces %s: dialled at %s, %v, want %s", c.source, c.announced, got, err, c.want)
		}
	}
}

func TestOnlyHeardDialectsAreAnnounced(t *testing.T) {
	j := &Side{gen: jcs.JCS133, gens: []*jcs.Generation{jcs.JCS13, jcs.JCS133}}
	for _, want := range [][]*jcs.Generation{{jcs.JCS13, jcs.JCS133, jcs.JCS3}, {jcs.JCS3, jcs.JCS13}, {jcs.JCS3, jcs.JCS13, jcs.JCS133}} {
		heard := want[len(want)-1]
		j.addGeneration(heard)
		if !slices.Equal(j.gens, want) {
			t.Fatalf("after a datagram of %s: %v, want %v", heard.Family, j.gens, want)
		}
	}
}
