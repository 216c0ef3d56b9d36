// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"errors"
	"time"

	"lateral/internal/app/console"
	"lateral/internal/ops/inspect"
)

type statusCmd struct {
	Wait    time.Duration `placeholder:"DUR" help:"Wait up to this long for a healthy cluster."`
	Service string        `placeholder:"NAME" help:"Ask only this service. Default: all services on this host."`
	JSON    bool          `name:"json" help:"Print JSON."`
	inspect.Locator
}

func (*statusCmd) Help() string {
	return `Shows the hosts, the databases, the last backup, the failures that the cluster
would survive now, and each problem with its remedy. It also shows why a host is
not ready. --json prints the same as GET /v1/cluster.

Exit status: 0 healthy, perhaps with warnings; 1 there is a problem; 2 Lateral is
not running on this host.

Examples:

  lateral status
  lateral status --wait 1m
  lateral status --json | jq -r '.problems[].text'`
}

func (c *statusCmd) Run(ctx context.Context, s *console.Streams) error {
	r, err := awaitReport(ctx, s, c.Wait, func(ctx context.Context) (*inspect.Report, bool, error) {
		r, err := surveyAll(ctx, &c.Locator, c.Service, 0)
		if err != nil {
			return nil, false, err
		}
		r.Evaluate(ctx)
		return r, r.Status.Healthy, nil
	}, func(r *inspect.Report) string {
		if r.Status.Healthy { // the result says so
			return ""
		}
		return r.Status.Summary
	})
	if err != nil {
		return err
	}
	err = s.Out.Result(c.JSON, r.Status, func() { inspect.PrintStatus(s.Out, r.Status) })
	return cmp.Or(err, console.NoUnless(r.Status.Healthy))
}

// awaitReport polls for a report until the callback ask says that it is good, and returns the last
// report. It shows progress meanwhile, and gives up after maxWait. If maxWait is zero, it polls
// once.
func awaitReport(ctx context.Context, s *console.Streams, maxWait time.Duration,
	ask func(context.Context) (r *inspect.Report, good bool, err error), progress func(*inspect.Report) string,
) (*inspect.Report, error) {
	p := &console.Progress{Screen: s.Err}
	defer p.End()
	over := time.After(maxWait)
	for {
		r, good, err := ask(ctx)
		switch {
		case maxWait <= 0:
			return r, err
		// The service may be about to start, so keep waiting.
		case errors.Is(err, inspect.ErrNoService):
			p.Say("no service runs yet")
		case err != nil:
			return r, err
		default:
			if text := progress(r); text != "" {
				p.Say(console.Escape(text))
			}
		}
		if good {
			return r, nil
		}
		select {
		case <-time.After(meshPoll):
		case <-over:
			return r, err
		case <-ctx.Done():
			return r, err
		}
	}
}
