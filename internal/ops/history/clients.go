// SPDX-License-Identifier: Apache-2.0

package history

import (
	"context"
	"encoding/json"
)

// HostClients are the clients and slow commands of one host, as JSON that this package does not read.
type HostClients struct {
	Host string // as its users know it
	JSON []byte
}

// Limits of the lists of clients and of slow commands.
const (
	minClientRows  = 20   // of a host
	maxClientRows  = 200  // of a host
	allClientRows  = 2000 // are shared among the hosts
	maxClientBytes = 1 << 20
)

// ShareClients registers a function that returns at most so many clients and slow commands, for the dashboards of all hosts.
func (m *Monitor) ShareClients(list func(most int) any) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.listClients = list
}

// Clients returns what ShareClients offers on each host of this service, and a note for the hosts that are missing.
// The first is this node, whose JSON is empty if it shares nothing.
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

// clientsFor answers the same service, and the other hosts of the same databases.
func (m *Monitor) clientsFor(q *inquiry) json.RawMessage {
	m.mu.Lock()
	list := m.listClients
	m.mu.Unlock()
	sameService := q.Service == serviceOf(m.name)
	if list == nil || (!sameService && (!q.Ordered || m.nodeStatus().Order == nil)) {
		return nil
	}
	for most := min(q.Most, maxClientRows); most > 0; most /= 2 {
		data, err := json.Marshal(list(most))
		if err == nil && len(data) <= maxClientBytes {
			return data
		}
	}
	return nil
}
