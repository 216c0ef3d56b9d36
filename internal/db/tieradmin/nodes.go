// SPDX-License-Identifier: Apache-2.0

package tieradmin

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"lateral/internal/base/sleep"
	"lateral/internal/db/backing"
	"lateral/internal/db/shared"
)

// The servers that the setting of the tier names may all be down when a host starts. So the primary publishes the nodes
// that it finds in a Valkey Cluster. They have a shared setting of their own, since a change of the tier's ends the work of a stage.

const tierNodesSetting = "tier-nodes"

// tierNodes is the value of that setting, as JSON.
type tierNodes struct {
	Named []string `json:"named"` // the servers by which they were found
	Owner string   `json:"owner"` // see backing.Setting
	Found []string `json:"found"`
}

// knownTierNodes is masters.Known. The owner is published only when Valkey has it.
func (t *Cluster) knownTierNodes(server backing.Server) (addrs []string, owner string) {
	text, _ := t.Shared.Get(tierNodesSetting)
	var nodes tierNodes
	err := json.Unmarshal([]byte(text), &nodes)
	if err != nil || !slices.Equal(nodes.Named, server.Servers) {
		return nil, ""
	}
	return nodes.Found, nodes.Owner
}

// followNodes runs until ctx ends.
func (w tierWork) followNodes(ctx context.Context) {
	for ctx.Err() == nil {
		w.publishNodes(ctx) // the next round repeats one that fails
		sleep.For(ctx, time.Second)
	}
}

func (w tierWork) publishNodes(ctx context.Context) error {
	nodes := tierNodes{Named: w.state.Server.Servers, Owner: w.state.Owner, Found: w.state.client.Layout().Nodes}
	if w.state.client.Failure().Err != nil || nodes.Owner == "" {
		return nil
	}
	next, _ := json.Marshal(nodes) // it has only texts
	if text, _ := w.t.Shared.Get(tierNodesSetting); text == string(next) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, shared.ChangeTimeout)
	defer cancel()
	if err := backing.SetOwner(ctx, w.state.client, nodes.Owner); err != nil {
		return err
	}
	return w.t.Shared.Change(ctx, func() ([]shared.Entry, error) {
		return []shared.Entry{{Name: tierNodesSetting, Value: string(next)}}, nil
	})
}
