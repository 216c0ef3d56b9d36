// SPDX-License-Identifier: Apache-2.0

package inspect

import (
	"context"
	"slices"
	"sync"

	"lateral/internal/ops/health"
)

// Evaluate asks each service for its view of the cluster's health, which covers the other hosts
// too. It merges the results into r.Status and sets r.Healthy.
func (r *Report) Evaluate(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	verdicts, errs := make([]health.Status, len(r.answers)), make([]error, len(r.answers))
	var all sync.WaitGroup
	for i := range r.answers {
		all.Go(func() { verdicts[i], errs[i] = r.answers[i].verdict(ctx) })
	}
	all.Wait()
	var given []health.Status
	// The services do not know about --nodes, nor about the services on this host with which they have
	// no link, so carry over those problems from this report. A service that does not answer is a
	// problem too.
	problems := slices.DeleteFunc(slices.Clone(r.Problems), func(p health.Problem) bool { return p.Code != health.TooFewNodes && p.Code != health.RegionSplit })
	for i, err := range errs {
		if err == nil {
			given = append(given, verdicts[i])
			continue
		}
		problems = append(problems, health.Lookup(health.NoAnswer).Describe(health.Problem{Subject: r.answers[i].Client.Service, Value: err.Error()}))
	}
	r.Status = new(health.Join(given, problems...))
	r.Status.Require(r.Complete)
	r.Healthy = r.Status.Healthy
}

func (a *Answer) verdict(ctx context.Context) (health.Status, error) {
	if a.Err != nil {
		return health.Status{}, a.Err
	}
	defer a.Client.Close()
	return a.Client.Cluster(ctx)
}

// Settled reports whether a script that waits for the cluster may continue. Evaluate must have been
// called.
//
// Normally that requires a healthy cluster. Shortly after a service on this host has started, it
// requires only that the next host can safely be restarted, because a problem such as differing
// settings lasts until the last host has restarted.
func (r *Report) Settled() bool {
	loading := func(p health.Problem) bool { return p.Code == health.Loading }
	// r.Problems was collected before r.Status. If it still shows a host as loading, keep waiting
	// even if r.Status is healthy. Otherwise the final printed report would show that host as
	// loading.
	if !r.changing && slices.ContainsFunc(r.Problems, loading) {
		return false
	}
	if !r.restarted {
		return r.Healthy
	}
	unsettles := func(p health.Problem) bool {
		c := p.Condition()
		return c.Fault || c.Unsettled || p.Code == health.Loading
	}
	return r.Complete && (r.changing || !slices.ContainsFunc(r.Status.Problems, unsettles))
}
