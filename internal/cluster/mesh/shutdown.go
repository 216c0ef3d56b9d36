// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/converge"
)

// shutDownLinks stops accepting links, waits up to flushTime for the peers to acknowledge this
// node's changes, and then says goodbye on every link.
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
	// Check for replaced members now, so that the goodbye can list them. A dial loop would notice
	// them only at its next dial.
	m.dropReplaced(m.silentPeers())
	m.closeAll()
}

// endedIDs returns the encoded IDs of the members known to have exited, for the goodbye. Heartbeats
// carry this information too, but this node may have learned of an exit after its last heartbeat. A
// peer that never met the exited member cannot find out for itself, and would keep tombstones for
// it for the whole retention period.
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

// shutdownReason is the reason given in a goodbye.
const shutdownReason = "this host is shutting down"

// flushTime bounds how long a shutdown waits for peers to acknowledge.
const flushTime = time.Second
