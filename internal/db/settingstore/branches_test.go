// SPDX-License-Identifier: Apache-2.0

package settingstore

import (
	"testing"
	"testing/synctest"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/memnet"
	"lateral/internal/testutil/meshtest"
)

// A dismissed host may connect with its old settings. Only the branch of the primary replaces a host's own.
func TestOnlyThePrimarysBranchIsAdopted(t *testing.T) {
	for isPrimary, want := range map[bool]string{false: "own", true: "peer's"} {
		synctest.Test(t, func(t *testing.T) {
			network := memnet.New()
			host, peer := meshtest.New(t, network, 1, 1), meshtest.New(t, network, 2, 2)
			primary := host.Clock.Node
			if isPrimary {
				primary = peer.Clock.Node
			}
			branch := func(name string) []Entry { return []Entry{{Name: branchName, Value: name, Unset: true, Version: 9}} }
			g := NewGossip(host.Mesh, New(Config{Entries: branch("own"), Primary: func() cache.NodeID { return primary }}))
			meshtest.Join(t, host, peer)
			g.receiveEntries(host.MemberList().Links()[0], Change{Entries: branch("peer's")})
			if got := g.store.branch(); got != want {
				t.Errorf("branch after the entries of a peer (primary: %t) = %q, want %q", isPrimary, got, want)
			}
		})
	}
}
