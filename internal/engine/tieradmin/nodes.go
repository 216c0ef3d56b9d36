// SPDX-License-Identifier: Apache-2.0

package tieradmin

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"lateral/internal/base/sleep"
	"lateral/internal/db/backing"
	"lateral/internal/db/settingstore"
)

// The servers listed in the tier's setting may all be down when a host starts. So the primary also
// publishes the other nodes that it finds in a Valkey Cluster. They are a separate shared setting,
// because any change of the tier's own setting would restart a running copy of the keys to or from
// Valkey.

const tierNodesSetting = "tier-nodes"

// tierNodes is the JSON value of the shared setting tierNodesSetting.
type tierNodes struct {
	Named []string `json:"named"` // the configured servers through which the nodes were found
	Owner string   `json:"owner"` // the random ID of the tier's data; see backing.Setting.Owner
	Found []string `json:"found"`
}

// knownTierNodes returns the Valkey nodes and the owner ID that the primary has published for a
// server; see masters.Known. Valkey can be expected to have that ID, because the primary stores it
// there first.
func (t *Cluster) knownTierNodes(server backing.Server) (addrs []string, owner string) {
	text, _ := t.Shared.Get(tierNodesSetting)
	var nodes tierNodes
	err := json.Unmarshal([]byte(text), &nodes)
	if err != nil || !slices.Equal(nodes.Named, server.Servers) {
		return nil, ""
	}
	return nodes.Found, nodes.Owner
}

// followNodes publishes the tier's nodes whenever they change, until ctx ends.
func (w tierWork) followNodes(ctx context.Context) {
	for ctx.Err() == nil {
		w.publishNodes(ctx) // on failure, the next iteration retries
		sleep.For(ctx, time.Second)
	}
}

func (w tierWork) publishNodes(ctx context.Context) error {
	nodes := tierNodes{Named: w.state.Server.Servers, Owner: w.state.Owner, Found: w.state.client.Layout().Nodes}
	if w.state.client.Failure().Err != nil || nodes.Owner == "" {
		return nil
	}
	next, _ := json.Marshal(nodes) // cannot fail for strings
	if text, _ := w.t.Shared.Get(tierNodesSetting); text == string(next) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, settingstore.ChangeTimeout)
	defer cancel()
	if err := backing.SetOwner(ctx, w.state.client, nodes.Owner); err != nil {
		return err
	}
	return w.t.Shared.Change(ctx, func() ([]settingstore.Entry, error) {
		return []settingstore.Entry{{Name: tierNodesSetting, Value: string(next)}}, nil
	})
}
