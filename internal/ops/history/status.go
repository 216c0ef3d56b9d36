// SPDX-License-Identifier: Apache-2.0

package history

import (
	"context"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/ops/health"
)

// monitorPeriod is how long replicas keep being compared after a call of Status, so that the next
// poll of a monitoring system finds a result.
const monitorPeriod = 6 * time.Minute

// Status queries the linked peers and returns the cluster's health. It is meant for monitoring
// systems, which poll every host.
//
// On a light host, it leaves out the other light hosts. A full host would have to relay those
// requests, and its load would grow with the square of the number of light hosts.
func (m *Monitor) Status(ctx context.Context) (health.Status, error) {
	return m.status(ctx, func(ctx context.Context, peers []peer, r request) ([]peer, []peerAnswer) {
		return peers, askAll(ctx, peers, r)
	})
}

// ClusterStatus queries all hosts and returns the cluster's health. That includes the light hosts
// that are reachable only through a full host. It is meant for an operator's request.
func (m *Monitor) ClusterStatus(ctx context.Context) (health.Status, error) {
	return m.status(ctx, m.askCluster)
}

func (m *Monitor) status(ctx context.Context, ask func(context.Context, []peer, request) ([]peer, []peerAnswer)) (health.Status, error) {
	release, err := acquire(ctx, m.evaluating)
	if err != nil {
		return health.Status{}, err
	}
	defer release()
	peers, answers := ask(ctx, m.peers(), request{LiveStatus: true, Report: true})
	var reports []health.Report
	for i, a := range answers {
		reports = append(reports, a.reportOf(peers[i].Peer))
	}
	m.mu.Lock()
	m.lastStatusCall = time.Now()
	m.mu.Unlock()
	st := m.nodeStatus()
	return m.evaluate(&st, reports), ctx.Err()
}

func (m *Monitor) evaluate(st *cache.Status, peers []health.Report) health.Status {
	return health.Evaluate(st, append([]health.Report{m.healthReport(st)}, peers...)...)
}

func (m *Monitor) nodeStatus() cache.Status {
	if node, ok := m.source.(Reporter); ok {
		return node.Status()
	}
	return cache.Status{}
}

// UseReasons registers the function that returns why the node is unready, for a node that knows
// more reasons than its status shows. The default is health.Reasons.
func (m *Monitor) UseReasons(reasons func(*cache.Status) []cache.Reason) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.reasons = reasons
}

// healthReport builds this node's health report from its status and its samples.
func (m *Monitor) healthReport(st *cache.Status) health.Report {
	m.mu.Lock()
	reasons, clients := m.reasons, m.clients
	m.mu.Unlock()
	r := health.ReportOf(st, reasons(st))
	r.Delays = m.delays()
	if clients != nil {
		r.Host.Clients, _ = clients()
	}
	for _, p := range m.sampledProblems() {
		r.Add(p)
	}
	return r
}

// maxProblems limits how many problems, and how many warnings, are accepted from one peer.
const maxProblems = 32

// reportOf extracts the health report from a peer's answer. If the request timed out, the report
// says that the peer does not answer.
func (a *peerAnswer) reportOf(peer string) (r health.Report) {
	switch {
	case a.overdue:
		r.Add(health.Lookup(health.NoAnswer).Describe(health.Problem{Subject: peer, Text: textfmt.Host(peer) + " does not respond",
			Why:    "the process hangs, or the network drops its packets",
			Remedy: "run lateral status on that host, and read its log"}))
		return r
	case a.Report != nil:
		r = *a.Report
		r.Problems, r.Warnings = r.Problems[:min(len(r.Problems), maxProblems)], r.Warnings[:min(len(r.Warnings), maxProblems)]
	}
	r.Host.Name = peer // do not let a peer report under another name
	return r
}
