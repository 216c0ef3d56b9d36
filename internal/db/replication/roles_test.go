// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"testing"

	"lateral/internal/base/role"
)

func TestAccessToEveryService(t *testing.T) {
	for s := range services {
		changesNoKey := s == barrier || s == emptyWrites || s == Settings || s == Guard
		if !s.permits(role.Full) && s != retired {
			t.Errorf("service %d has no rule in serviceNeeds", s)
		}
		if s.permits(role.Witness) != changesNoKey || s.permits(role.Removed) {
			t.Errorf("service %d needs %v", s, serviceNeeds[s])
		}
	}
}
