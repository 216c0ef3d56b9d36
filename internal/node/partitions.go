// SPDX-License-Identifier: Apache-2.0

package node

import (
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/order/partition"
	"lateral/internal/region/merge"
)

// The wiring of package partition.

// merging is order.Config.Merging.
func (n *Node) merging(with string, began time.Time) {
	report := func(st cache.Partition) {
		if monitor := n.recording.monitor.Load(); monitor != nil {
			monitor.Partition(st)
		}
	}
	n.partitions.Ended(n.life, with, began, partition.Node{
		Watch: n.watchPartition, Redact: merge.Redacted, Peers: n.orderedEndpoint().linkedPeers, Report: report, Logger: n.log,
	})
}

func (n *Node) watchPartition(lasted time.Duration, collided func(region, key string)) (stop func()) {
	now := n.now()
	watch := &merge.PartitionWatch{After: now - lasted.Milliseconds(), Until: now, Collided: collided}
	ordered := slices.DeleteFunc(slices.Clone(n.regions.memories()), func(m *memoryEngine) bool { return m.order == nil })
	for _, m := range ordered {
		m.WatchPartition(watch)
	}
	return func() {
		for _, m := range ordered {
			m.EndPartitionWatch(watch)
		}
	}
}

func (e *endpoint) linkedPeers() (peers []partition.Peer) {
	for _, l := range e.mesh.Vitals().Links {
		if l.Down == "" {
			peers = append(peers, e.historyLink(l).Ask)
		}
	}
	return peers
}

// answerPeer answers a peer's request for history or partitions.
func (n *Node) answerPeer(request []byte) ([]byte, error) {
	if string(request) == partition.Request {
		return n.partitions.Answer()
	}
	return n.recording.answer(request)
}
