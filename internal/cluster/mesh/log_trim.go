// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"time"

	"lateral/internal/base/sleep"
)

// trimEvery is the time between two attempts to shorten a log that a peer has not fully read
// yet.
const trimEvery = time.Second

// trim shortens the log whenever it grows long, until ctx is done. The log's full capacity is
// needed only for peers that are behind.
func (m *Mesh) trim(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-m.c.Log.NeedsTrim():
		}
		for m.trimOnce() && ctx.Err() == nil {
			sleep.For(ctx, trimEvery)
		}
	}
}

// trimOnce drops the changes that every known peer has acknowledged. Unlinked peers count too, so
// that a returning peer can resume where it left off. It reports whether the log is still long.
func (m *Mesh) trimOnce() (long bool) {
	if m.c.Followed != nil && m.c.Followed() {
		return true
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	st := m.c.Log.Status()
	read := st.Next - 1
	for _, p := range m.memberList.All() {
		if p.followsLog() && !m.frontier.Ended(p.id) {
			read = min(read, p.acked.Load())
		}
	}
	// Changes that no peer has received are about to be dropped. ackedTimeLocked needs the time of
	// the oldest such change, so save it while it is still in the log.
	if most := m.highestAckedLocked(); most < read && most+1 >= st.First {
		m.trimmedUnackedTime = m.ackedTimeLocked()
	}
	return m.c.Log.Trim(read)
}

// followsLog reports whether the log must be kept for the peer. That is the case if the peer has
// ever been linked, receives changes, and has not been absent for longer than MaxAbsence.
func (p *Member) followsLog() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.lastHello.ID != 0 && p.lastHello.Receive && !p.lapsed.Load()
}
