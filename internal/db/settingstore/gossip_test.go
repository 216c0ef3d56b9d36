// SPDX-License-Identifier: Apache-2.0

package settingstore

import (
	"slices"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/mesh"
	"lateral/internal/testutil/meshtest"
)

func FuzzFrames(f *testing.F) {
	meshtest.Fuzz(f, func(s *meshtest.Station) { NewGossip(s.Mesh, New(Config{Primary: func() cache.NodeID { return 0 }})) },
		meshtest.Frame(frameSettings, AppendEntries([]byte{1}, []Entry{{Name: "a", Value: "b", Version: 1}})),
		meshtest.Frame(frameSettings, senderAwaitsCluster),
		meshtest.Frame(frameSettings, AppendEntries([]byte{senderChangedBranch}, []Entry{{Name: branchName, Value: "b", Version: 1}})),
		meshtest.Frame(frameSettings), meshtest.Frame(frameConfirm, 1), meshtest.Frame(frameStored, 1, []byte("failed")),
		meshtest.Frame(frameInForce, []byte(`{"timeout":{"value":"1"}}`)))
}

func TestProposalOfAPeerIsDropped(t *testing.T) {
	g := &Gossip{store: New(Config{}), stateOf: func(*mesh.Link) *linkState { return new(linkState) }}
	founded := Entry{Name: ConfigPrefix + "timeout", Value: "10", Version: foundingVersion}
	var p mesh.Payload
	p.Rest = string(AppendEntries([]byte{entriesWereMissed}, []Entry{{Name: Password, Value: "resetpass #1"}, founded}))
	if err := g.receiveSettings(nil, &p); err != nil {
		t.Fatal(err)
	}
	if got := g.store.Entries(); !slices.Equal(got, []Entry{founded}) {
		t.Errorf("the entries are %v, want only %v", got, founded)
	}
}
