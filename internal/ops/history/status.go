// SPDX-License-Identifier: Apache-2.0

package history

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"lateral/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/ops/health"
)

// monitorPeriod is for how long replicas are compared after a call of Status, so that a monitor's next call has the result.
const monitorPeriod = 6 * time.Minute

// Status returns the verdict on this node and its peers, which it asks anew. It is for a monitor that calls every
// host: on a spoke it leaves the other spokes out, as the hub would else answer for the square of their number.
func (m *Monitor) Status(ctx context.Context) (health.Status, error) {
	return m.status(ctx, func(ctx context.Context, peers []peer, r request) ([]peer, []peerAnswer) {
		return peers, askAll(ctx, peers, r)
	})
}

// ClusterStatus is Status with all hosts, for an operator.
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
	return m.evaluate(&st, m.liveStatus(m.source.Endpoints()), reports), ctx.Err()
}

func (m *Monitor) evaluate(st *cache.Status, own liveStatus, peers []health.Report) health.Status {
	return health.Evaluate(st, append([]health.Report{m.healthReport(st, own)}, peers...)...)
}

func (m *Monitor) nodeStatus() cache.Status {
	if node, ok := m.source.(Reporter); ok {
		return node.Status()
	}
	return cache.Status{}
}

// UseReasons registers a function that knows more reasons why the node is unready than its status shows.
func (m *Monitor) UseReasons(reasons func(*cache.Status) []cache.Reason) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.reasons = reasons
}

// healthReport returns this node's part of the verdict.
func (m *Monitor) healthReport(st *cache.Status, p liveStatus) health.Report {
	m.mu.Lock()
	reasons, clients := m.reasons, m.clients
	m.mu.Unlock()
	r := health.ReportOf(st, reasons(st))
	r.Delays = m.delays()
	if clients != nil {
		r.Host.Clients, _ = clients()
	}
	for _, f := range p.Findings {
		if health.Lookup(f.Kind).Find == nil { // the status has the others, and is more recent
			f.addTo(&r)
		}
	}
	return r
}

func (f *Finding) addTo(r *health.Report) {
	p := health.Lookup(f.Kind).Describe(health.Problem{Subject: f.Subject, Text: f.Saw})
	p.Code, p.Level = f.Kind, f.Level
	if f.Cause != "" {
		p.Details = []string{f.Cause}
	}
	r.Add(p, time.Duration(f.Until-f.Since)*time.Second)
}

// maxProblems bounds those of one peer.
const maxProblems = 32

// reportOf returns what the answer of a peer adds to the verdict.
func (a *peerAnswer) reportOf(peer string) (r health.Report) {
	switch {
	case a.overdue:
		r.Add(health.Lookup(health.NoAnswer).Describe(health.Problem{Subject: peer, Text: textfmt.Host(peer) + " does not answer",
			Why:    "it hangs, or the network drops its packets",
			Remedy: "run lateral status there, and read its log"}), 0)
		return r
	case a.Report != nil:
		r = *a.Report
		r.Problems, r.Warnings = r.Problems[:min(len(r.Problems), maxProblems)], r.Warnings[:min(len(r.Warnings), maxProblems)]
	default:
		r = reportOfLiveStatus(peer, a.LiveStatus)
	}
	r.Host.Name = peer // a peer reports on itself alone
	return r
}

// withProblems adds the problems of a verdict that no finding stands for, so that no tile is green beside them.
func withProblems(findings []Finding, s *health.Status) []Finding {
	sampled := findings
	for _, p := range s.Problems {
		if !slices.ContainsFunc(sampled, func(f Finding) bool { return f.Kind == p.Code }) {
			findings = append(findings, Finding{Kind: p.Code, Subject: p.Subject, Level: min(max(p.Level, health.Warning), health.Failure), Saw: p.Text,
				Cause: strings.Join(p.Details, "; "), Since: s.Now.Unix(), Until: s.Now.Unix(),
				Topic: cmp.Or(p.Condition().Topic, health.TopicMesh), Why: p.Why, Do: p.RemedyLine(), Members: p.Hosts})
		}
	}
	return findings
}
