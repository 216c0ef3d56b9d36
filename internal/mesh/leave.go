// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"time"
)

// farewell waits until the peers have everything that was written here, then sends them the
// goodbye.
func (m *Mesh) farewell(ctx context.Context) {
	m.mu.Lock()
	m.closing = true
	m.mu.Unlock()
	if m.c.Listener != nil {
		m.c.Listener.Close()
	}
	ctx, cancel := context.WithTimeout(ctx, flushTime)
	defer cancel()
	m.endHolds(ctx)
	m.flush(ctx)
	m.stopServing()
	m.closeAll()
}

// leaving is the reason in a goodbye at shutdown.
const leaving = "this node is shutting down"

// flushTime bounds how long a shutdown waits for peers to acknowledge.
const flushTime = time.Second
