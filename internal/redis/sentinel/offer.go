// SPDX-License-Identifier: Apache-2.0

package sentinel

import (
	"slices"
	"sync"
	"time"

	"lateral/internal/redis/topology"
)

// electionGrace is how long the last master is still offered after this host has lost its primary, as a
// real Sentinel does during a failover. No host has a primary during an election, so clients would
// otherwise find no Sentinel at all. Their commands wait on the data port until the election ends.
const electionGrace = time.Second

// A lastOffer remembers the latest Map in which a host served Sentinel clients. The zero value is ready
// to use, and safe for concurrent use.
type lastOffer struct {
	mu     sync.Mutex
	hosts  topology.Map
	seenAt time.Time
}

// update takes the current Map, and returns the Map to answer from. It reports false if no host has
// served within electionGrace.
func (o *lastOffer) update(current topology.Map) (topology.Map, bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if slices.ContainsFunc(current, canBeMaster) {
		o.hosts, o.seenAt = current, time.Now()
	}
	if o.hosts == nil || time.Since(o.seenAt) > electionGrace {
		return current, false
	}
	return o.hosts, true
}

func canBeMaster(h topology.Host) bool {
	return h.Service != topology.None && h.SentinelPort != 0 && (h.Port != 0 || h.TLSPort != 0)
}
