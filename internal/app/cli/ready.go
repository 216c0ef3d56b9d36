// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"errors"
	"time"

	"lateral/internal/app/console"
	"lateral/internal/app/web"
	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/ops/inspect"
)

type readyCmd struct {
	Wait    time.Duration `placeholder:"DUR" help:"Wait up to this long for readiness."`
	Service string        `placeholder:"NAME" help:"Only this service; by default all services on this host."`
	Live    bool          `help:"Check only liveness, like GET /healthz: passes while the service is loading, fails if it hangs."`
	Serving bool          `help:"Check only that the service answers clients, even if it relays their commands to the primary."`
	JSON    bool          `name:"json" help:"Print JSON."`
	inspect.Locator
}

func (*readyCmd) Help() string {
	return `Equivalent to GET /readyz, for probes and start scripts. A service is ready once
it has synced its data with its peers. Links to all hosts are required only with lateral
run --ready-nodes. Exit status: 0 all are ready, 1 a service is not ready or does not
respond (the reason is printed), 2 no service is running.

Examples:

  lateral ready
  lateral ready --service groupware --wait 60s
  lateral ready --json | jq '.[].reasons'`
}

// readiness is the JSON output of lateral ready for one service.
type readiness struct {
	Service string         `json:"service"`
	Ready   bool           `json:"ready"`
	Serves  bool           `json:"serves,omitempty"` // not ready, but serves clients through the primary
	Reasons []cache.Reason `json:"reasons,omitempty"`
	Notes   []string       `json:"notes,omitempty"` // faults that do not affect readiness
	Disk    []string       `json:"disk,omitempty"`  // warnings about persisted regions
	Error   string         `json:"error,omitempty"` // why the service did not answer
}

func (c *readyCmd) Run(ctx context.Context, s *console.Streams) error {
	list, err := c.queryReadiness(ctx)
	for end := time.Now().Add(c.Wait); !c.allPass(list, err) && time.Now().Before(end) && ctx.Err() == nil; {
		if err != nil && !errors.Is(err, inspect.ErrNoService) {
			break
		}
		sleep.For(ctx, meshPoll)
		// Do not let a cancellation interrupt the query, so that the last result is still valid.
		list, err = c.queryReadiness(context.WithoutCancel(ctx))
	}
	if err != nil {
		return err
	}
	err = s.Out.Result(c.JSON, list, func() { c.print(s.Out, list) })
	return cmp.Or(err, console.NoUnless(c.allPass(list, nil)))
}

// queryReadiness asks each selected service once for its readiness, or for its liveness with
// --live.
func (c *readyCmd) queryReadiness(ctx context.Context) ([]readiness, error) {
	cs, err := c.Services(c.Service)
	if err != nil {
		return nil, err
	}
	if c.Live {
		return inspect.Each(ctx, cs, inspect.Timeout, livenessOf), nil
	}
	return inspect.Each(ctx, cs, inspect.Timeout, readinessOf), nil
}

func readinessOf(ctx context.Context, c *web.Client) readiness {
	r, err := c.Ready(ctx)
	if err != nil {
		return readiness{Service: c.Service, Error: err.Error()}
	}
	return readiness{Service: c.Service, Ready: r.Ready, Serves: r.Serves, Reasons: r.Reasons, Notes: r.Notes, Disk: r.Disk}
}

func livenessOf(ctx context.Context, c *web.Client) readiness {
	if err := c.Alive(ctx); err != nil {
		return readiness{Service: c.Service, Error: err.Error()}
	}
	return readiness{Service: c.Service, Ready: true}
}

func (c *readyCmd) allPass(list []readiness, err error) bool {
	for _, r := range list {
		if !r.Ready && (!c.Serving || !r.Serves) {
			return false
		}
	}
	return err == nil
}

func (c *readyCmd) print(s *console.Screen, list []readiness) {
	for _, r := range list {
		switch {
		case r.Ready && c.Live:
			s.Printf("%s is %s\n", r.Service, s.Paint(console.Green, "live"))
		case r.Ready:
			s.Printf("%s is %s\n", r.Service, s.Paint(console.Green, "ready"))
		case r.Serves:
			s.Printf("%s %s through the primary\n", r.Service, s.Paint(console.Green, "serves clients"))
		case r.Error != "":
			s.Printf("%s %s: %s\n", r.Service, s.Paint(console.Red, "does not answer"), r.Error)
		}
		for _, why := range r.Notes {
			s.Printf("%s is %s: %s\n", r.Service, s.Paint(console.Yellow, "alone"), why)
		}
		for _, text := range r.Disk {
			s.Printf("%s has a %s: %s\n", r.Service, s.Paint(console.Yellow, "warning about its data on disk"), text)
		}
		for _, why := range r.Reasons {
			s.Printf("%s is %s: %s\n", r.Service, s.Paint(console.Yellow, "not ready"), why)
		}
	}
}
