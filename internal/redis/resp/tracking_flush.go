// SPDX-License-Identifier: Apache-2.0

package resp

// FLUSHALL clears one region after another, and each region reports its own event. As in Redis, a
// client must get one invalidation for the whole command. That invalidation is sent after the last
// region has been cleared, because the client may cache a key of a later region in the meantime.

// noteFlushLocked arranges for all clients' caches to be invalidated once the running command has
// ended.
func (t *tracking) noteFlushLocked() {
	wasPending := t.flushPending.Swap(true)
	if wasPending {
		return
	}
	go func() {
		t.server.space.SettleAll()
		t.sendFlush()
	}()
}

func (t *tracking) sendFlush() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if pending := t.flushPending.Swap(false); pending {
		t.invalidateAllLocked()
	}
}

// settleFlush sends a pending invalidation before a client's replies, which may include the reply to
// the flush.
func (t *tracking) settleFlush(c *client) {
	if !t.flushPending.Load() {
		return
	}
	// The flush may still be running, and would then cause a second invalidation. Accept that only
	// if this client may depend on the invalidation for a flush of its own.
	if c.track.on || !t.server.space.Contended() {
		t.server.space.SettleQueued()
		t.sendFlush()
	}
}
