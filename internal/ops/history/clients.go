// SPDX-License-Identifier: Apache-2.0

package history

import (
	"context"
	"encoding/json"
)

// HostClients holds one host's clients and slow commands, as JSON that is opaque to this package.
type HostClients struct {
	Host string // display name
	JSON []byte
}

// Limits on the lists of clients and slow commands.
const (
	minClientRows  = 20   // per host
	maxClientRows  = 200  // per host
	allClientRows  = 2000 // divided among all hosts
	maxClientBytes = 1 << 20
)

// ShareClients registers the function that lists this host's clients and slow commands for the
// dashboards of all hosts. The function's argument is the maximum number of rows in each list.
func (m *Monitor) ShareClients(list func(most int) any) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.listClients = list
}

// Clients collects the client lists (see ShareClients) from each host of this service. notes
// describes the hosts that did not answer. The first entry is this node's, and has empty JSON if
// this node shares nothing.
func (m *Monitor) Clients(ctx context.Context) (hosts []HostClients, notes []string, err error) {
	st := m.nodeStatus()
	q := &inquiry{Topic: topicClients, Service: serviceOf(m.name), Ordered: st.Order != nil}
	q.Most = max(allClientRows/m.clusterSize(m.peers()), minClientRows)
	parts, notes, err := m.gather(ctx, &st, q)
	for i, p := range parts {
		if i == 0 || len(p.Clients) > 0 {
			hosts = append(hosts, HostClients{p.host, p.Clients})
		}
	}
	return hosts, notes, err
}

// clientsFor returns this node's client list for q. It returns nil unless the asking node has the
// same service name, or both nodes have databases.
func (m *Monitor) clientsFor(q *inquiry) json.RawMessage {
	m.mu.Lock()
	list := m.listClients
	m.mu.Unlock()
	sameService := q.Service == serviceOf(m.name)
	if list == nil || (!sameService && (!q.Ordered || m.nodeStatus().Order == nil)) {
		return nil
	}
	// Halve the number of rows until the JSON fits the size limit.
	for most := min(q.Most, maxClientRows); most > 0; most /= 2 {
		data, err := json.Marshal(list(most))
		if err == nil && len(data) <= maxClientBytes {
			return data
		}
	}
	return nil
}
