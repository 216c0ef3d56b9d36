// SPDX-License-Identifier: Apache-2.0

package history

import (
	"context"
	"time"
)

// A Load is what a node reports of itself for the table of hosts. It names no keys and no clients.
type Load struct {
	Name string `json:"name"` // host/service
	PID  int    `json:"pid"`

	Process   int64 `json:"process"`    // bytes that the Go runtime holds
	Limit     int64 `json:"limit"`      // of the process; 0 is none
	Data      int64 `json:"data"`       // what counts against DataLimit
	DataLimit int64 `json:"data_limit"` // at which writes evict or are refused
	Full      bool  `json:"full,omitempty"`
	Refusing  bool  `json:"refusing,omitempty"`

	// Operations are per second: the requests to its APIs, or else the reads and writes of its program.
	Operations float32 `json:"operations"`
	Clients    *int    `json:"clients,omitempty"` // of the Redis protocol; nil if it does not serve that

	Ordered bool `json:"ordered,omitempty"` // it has ordered regions
	Primary bool `json:"primary,omitempty"`

	Persists     bool     `json:"persists,omitempty"`
	DiskBytes    int64    `json:"disk_bytes,omitempty"`
	DiskProblems []string `json:"disk_problems,omitempty"` // a power failure would lose more than it should
	DiskWarnings []string `json:"disk_warnings,omitempty"` // the start could not restore everything

	// Delays are those of its links, by the name of the peer.
	Delays map[string]time.Duration `json:"delays,omitempty"`
}

// A Describer is a Source that fills in the memory, the role and the disk of a Load.
type Describer interface{ Describe(*Load) }

// Limits of a Load.
const (
	loadAge      = time.Second // for how long it is reused
	maxDelays    = 64
	maxDiskTexts = 4
)

// CountClients registers a function that counts the connected clients, or returns false if none are served.
func (m *Monitor) CountClients(count func() (n int, served bool)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.clients = count
}

// load returns the Load of this node. The caller must not change it.
func (m *Monitor) load() *Load {
	m.mu.Lock()
	cached, fresh := m.cachedLoad, time.Since(m.cachedLoadAt) < loadAge
	clients, operations := m.clients, m.recorder.operations()
	m.mu.Unlock()
	if fresh {
		return cached
	}
	l := &Load{Name: m.name, Process: int64(processBytes()), Operations: operations, Delays: m.delays()}
	if d, ok := m.source.(Describer); ok {
		d.Describe(l)
	}
	if clients != nil {
		if n, served := clients(); served {
			l.Clients = &n
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.cachedLoad, m.cachedLoadAt = l, time.Now()
	return l
}

func (m *Monitor) delays() map[string]time.Duration {
	byPeer := map[string]time.Duration{}
	for e, link := range links(m.source.Endpoints()) {
		if link.Down == "" && !e.stalled(link) && len(byPeer) < maxDelays {
			byPeer[link.Peer] = max(byPeer[link.Peer], link.Delay)
		}
	}
	return byPeer
}

// operations returns Load.Operations as of the last sample.
func (r *recorder) operations() (perSecond float32) {
	for k, v := range r.values {
		inProgram := len(r.apis) == 0 && (k.metric == metricGets || k.metric == metricWrites)
		if k.metric == metricRequests || inProgram {
			perSecond += v
		}
	}
	return perSecond
}

// Loads returns those of this node, and of the linked nodes that report one.
func (m *Monitor) Loads(ctx context.Context) []Load {
	m.refreshLiveStatuses(ctx)
	loads := []Load{*m.load()}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, p := range m.knownLiveStatuses() {
		if p.err != nil || p.Load == nil {
			continue
		}
		l := *p.Load
		l.Name = p.name // a peer reports on itself alone
		l.DiskProblems, l.DiskWarnings = clipAll(l.DiskProblems), clipAll(l.DiskWarnings)
		loads = append(loads, l)
	}
	return loads
}

func clipAll(texts []string) (clipped []string) {
	for _, text := range texts[:min(len(texts), maxDiskTexts)] {
		clipped = append(clipped, clipText(text))
	}
	return clipped
}
