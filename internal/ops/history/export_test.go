// SPDX-License-Identifier: Apache-2.0

//go:build ci

package history

import "time"

// Sample records as if a second had passed.
func (m *Monitor) Sample() {
	m.mu.Lock()
	m.recorder.at, m.store.end = m.recorder.at.Add(-time.Second), m.store.end-1
	m.mu.Unlock()
	m.record()
}
