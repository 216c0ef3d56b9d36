// SPDX-License-Identifier: Apache-2.0

package inspect

import (
	"context"
	"errors"
	"slices"
	"sync"

	"lateral/internal/ops/health"
	"lateral/web"
)

// Evaluate asks the services for their verdicts, which cover the other hosts too, and joins them in Status.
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
	problems := slices.DeleteFunc(slices.Clone(r.Problems), func(p health.Problem) bool { return p.Code != health.TooFewNodes })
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
	verdict, err := a.Client.Cluster(ctx)
	if errors.Is(err, web.ErrRequest) { // it lacks the route
		return health.Evaluate(&a.Status, health.ReportOf(&a.Status, health.Reasons(&a.Status))), nil
	}
	return verdict, err
}

// Settled is the verdict of Judge for a script that waits. Just after a start on this host it asks only whether the
// next host may be restarted: a problem such as a different setting ends with the restart of the last host.
func (r *Report) Settled() bool {
	loading := func(p health.Problem) bool { return p.Code == health.Loading }
	if !r.changing && slices.ContainsFunc(r.Problems, loading) { // the verdict is newer than the report that would be printed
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
