// SPDX-License-Identifier: Apache-2.0

package javanodes

import (
	"slices"
	"time"

	"lateral/internal/regions/jcs/link"
)

// JCS loses the changes that it makes while it has no connection to this node. That includes the change by
// which JCS 1.3 notices that this node has restarted, and which makes it connect again.

// usualConnectTime is how long a Java node takes to connect once it has heard of this node. A shorter
// wait is part of every start, and does not suggest a lost change.
const usualConnectTime = time.Second

// dropAfterMissedRemovals empties the invalidated regions when a discovered Java node that had not connected
// for a while connects, or disappears. since maps the unconnected nodes to when they were first found so.
func (j *Side) dropAfterMissedRemovals(now time.Time, since map[string]time.Time) {
	if j.e.Config.ListenOnly {
		return
	}
	unconnected := j.unconnected()
	for _, n := range unconnected {
		if _, known := since[n.Addr]; !known && n.Discovered {
			since[n.Addr] = now
		}
	}
	for addr, began := range since {
		if slices.ContainsFunc(unconnected, func(n link.Unconnected) bool { return n.Addr == addr }) {
			continue
		}
		delete(since, addr)
		if now.Sub(began) <= usualConnectTime {
			continue
		}
		if dropped := j.e.Mesh.DropStale(); dropped > 0 {
			j.e.Process.Log.Info("a Java node was not connected; dropping copies that may be stale", "endpoint", j.e.Name, "addr", addr, "dropped", dropped)
		}
	}
}
