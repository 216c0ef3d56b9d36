// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node

import (
	"slices"
	"testing"

	"lateral/ccf"
	"lateral/internal/cluster/jcs"
	"lateral/internal/db/order"
)

func TestOnlyHeardDialectsAreAnnounced(t *testing.T) {
	j := &javaSide{gen: jcs.JCS133, gens: []*jcs.Generation{jcs.JCS13, jcs.JCS133}}
	for _, want := range [][]*jcs.Generation{{jcs.JCS13, jcs.JCS133, jcs.JCS3}, {jcs.JCS3, jcs.JCS13}, {jcs.JCS3, jcs.JCS13, jcs.JCS133}} {
		heard := want[len(want)-1]
		j.speak(heard)
		if !slices.Equal(j.gens, want) {
			t.Fatalf("after a datagram of %s: %v, want %v", heard.Family, j.gens, want)
		}
	}
}

func TestWhoNeedsMulticast(t *testing.T) {
	peers, ordered := []string{"peer:1"}, new(order.Order)
	mixed := []*memoryEngine{{order: ordered}, {}}
	for name, c := range map[string]struct {
		lateral ccf.Lateral
		regions []*memoryEngine
		want    bool
	}{
		"cache region": {ccf.Lateral{}, mixed[1:], true},
		"database":     {ccf.Lateral{}, mixed[:1], false},
		"both":         {ccf.Lateral{}, mixed, true},
		"static":       {ccf.Lateral{TcpServers: peers}, mixed[1:], false},
		"DNS":          {ccf.Lateral{DnsPeers: peers}, mixed[1:], false},
		"invited":      {ccf.Lateral{InvitedBy: peers}, mixed, false},
		"inviting":     {ccf.Lateral{ClusterSecretFile: "secret"}, mixed, false},
	} {
		e := &endpoint{c: &c.lateral, order: c.regions[0].order}
		if got := e.needsMulticast(c.regions); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
