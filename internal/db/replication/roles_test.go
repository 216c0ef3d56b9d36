// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"testing"

	"lateral/internal/base/cache"
)

func TestAccessToEveryService(t *testing.T) {
	for s := range services {
		changesNoKey := s == barrier || s == emptyWrites || s == Settings || s == Guard
		if !s.permits(cache.FullPeer) && s != retired {
			t.Errorf("service %d has no rule in serviceNeeds", s)
		}
		if s.permits(cache.WitnessPeer) != changesNoKey || s.permits(cache.RemovedPeer) {
			t.Errorf("service %d needs %v", s, serviceNeeds[s])
		}
	}
}
