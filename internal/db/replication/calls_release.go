// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"slices"
	"time"
)

// releaseIfDropped frees the replies that wait for this host's log after the primary has dropped
// this host from the in-sync list. Catching up may take long, for example behind a large value on a
// slow link.
//
// The view alone does not make those replies final. The primary has committed their writes on the
// condition that this host stores them, and may have listed this host again in a newer view. So this
// host sends an empty write. If the reply demands no log position, the primary has committed its
// whole log without relying on this host.
func (cs *Calls) releaseIfDropped(now time.Time) {
	if cs.releasing || len(cs.answered) == 0 || cs.core.View().IsInSync(cs.core.config.Node) {
		return
	}
	// This host may have counted towards min-replicas-to-write, and must then store the writes.
	if cs.core.LacksReplicas() || !slices.ContainsFunc(cs.answered, isReleasable) {
		return
	}
	held := map[uint64]bool{}
	for _, c := range cs.answered {
		held[c.id] = isReleasable(c)
	}
	empty := &Call{service: emptyWrites, since: now}
	empty.done = func(_ []byte, err error) {
		var then callbacks
		cs.core.mu.Lock()
		defer cs.core.unlock(&then)
		cs.releasing = false
		if err != nil || !empty.answered || empty.position != 0 || cs.core.LacksReplicas() {
			return
		}
		for _, c := range cs.answered {
			if held[c.id] && c.link == empty.link && c.epochNumber == empty.epochNumber {
				c.position = 0
			}
		}
		cs.deliverAnswered(&then)
	}
	cs.releasing = true
	cs.waiting = append(cs.waiting, empty)
}

// isReleasable reports whether a call may be answered before this host has applied its changes. A
// barrier may not, because its purpose is to read the outcomes in the log.
func isReleasable(c *Call) bool { return c.service != barrier }
