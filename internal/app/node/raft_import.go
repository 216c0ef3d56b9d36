// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/db/raftimport"
	"lateral/internal/db/replication/commands"
	"lateral/internal/transfer/bulkload"
)

// openRaftImport reads the files that exact regions had in earlier releases. It must run after the
// regions are opened, and before they serve.
func (n *Node) openRaftImport() (err error) {
	o := n.Replicator()
	n.raftImport, err = raftimport.Open(raftimport.Config{Process: &n.local, Ask: n.questions.Ask, Primary: n.primary,
		OldPeer: func() string { return n.orderedEndpoint().mesh.TooOldPeer() },
		Keys: func(region string) (int, bool) {
			if !o.Reads.HasLease() {
				return 0, o.IsLight() && o.Reads.Relays()
			}
			return n.regions.lookup(region).Len(), true
		},
		HasWrites: func(region string) bool { return n.regions.lookup(region).Keys.HasFence() },
		Write: func(ctx context.Context, writes []cache.Command) error {
			batch := make(commands.Batch, len(writes))
			for i := range writes {
				batch[i].Command = writes[i]
			}
			result := make(chan error, 1)
			batch.Start(o, n.importer.WriteAsPrimary, func(r bulkload.Receipt) { result <- r.Err })
			select {
			case err := <-result:
				return err
			case <-ctx.Done():
				return ctx.Err()
			}
		},
		Refuse: func(region, why string) { n.regions.lookup(region).Upgrading.Store(&why) },
	})
	return err
}

// primary returns the name of the databases' primary, or "" if this node knows none.
func (n *Node) primary() (name string, isSelf bool) {
	if o := n.Replicator(); o != nil {
		st := o.Status()
		return st.Primary, st.IsPrimary
	}
	return "", false
}

// answer answers the question of another node.
func (n *Node) answer(question string) string {
	if strings.HasPrefix(question, raftimport.QuestionPrefix) {
		return n.raftImport.Answer(question)
	}
	return n.holds.Answer(question)
}
