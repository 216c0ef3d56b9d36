// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"time"

	"lateral/cache"
	"lateral/internal/cluster/converge"
)

// shutDownLinks waits until the peers have everything that was written here, then sends them the
// goodbye.
func (m *Mesh) shutDownLinks(ctx context.Context) {
	m.mu.Lock()
	m.closing = true
	m.mu.Unlock()
	if m.c.Listener != nil {
		m.c.Listener.Close()
	}
	ctx, cancel := context.WithTimeout(ctx, flushTime)
	defer cancel()
	m.On.Closing.emit(ctx)
	m.flush(ctx)
	m.On.Leaving.emit()
	m.dropReplaced(m.silentPeers()) // a pursuit would only find out at its next dial
	m.closeAll()
}

// endedVersion is the first version in which a goodbye lists the members that have ended.
const endedVersion = 8

// endedIDs returns that list. Peers get it with each heartbeat as well, but the last one may have
// been sent before the proof. A peer that never met such a member has no proof of its own, and
// would wait for it for the whole retention.
func (m *Mesh) endedIDs() []byte {
	var ids []cache.NodeID
	set, _, _, _ := m.frontier.Set()
	for _, s := range set {
		if s.Standing != converge.Counting {
			ids = append(ids, s.ID)
		}
	}
	return encodeIDs(ids)
}

// shutdownReason is the reason in a goodbye at shutdown.
const shutdownReason = "this host is shutting down"

// flushTime bounds how long a shutdown waits for peers to acknowledge.
const flushTime = time.Second
