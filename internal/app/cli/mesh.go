// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"time"

	"lateral/internal/app/console"
	"lateral/internal/app/web"
	"lateral/internal/ops/inspect"
)

type meshCmd struct {
	Wait    time.Duration `placeholder:"DUR" help:"Wait up to this long for all links, showing progress."`
	Nodes   int           `placeholder:"N" help:"Also require at least N known nodes, connected Java nodes included."`
	Service string        `placeholder:"NAME" help:"Query only this node."`
	JSON    bool          `name:"json" help:"Print JSON."`
	inspect.Locator
}

func (*meshCmd) Help() string {
	return `Shows the links between all hosts, as the nodes on this host know them.

The exit status is the same as for lateral status: 0 if the cluster is healthy (and
--nodes is met), 1 if a link is missing or a host has a problem, and 2 if no node
is running on this host.

To support rolling restarts, --wait is less strict in the first ten minutes after a
node on this host has started. It then succeeds once all hosts are linked, loaded,
writable and replicated. Other problems, such as different settings, are only printed.

Examples:

  lateral mesh
  lateral mesh --wait 30s --nodes 4       in a start script: two hosts, two nodes each
  lateral mesh --json | jq '.missing'`
}

// meshPoll is the polling interval of --wait. A mesh is usually complete within a second.
const meshPoll = 50 * time.Millisecond

func (c *meshCmd) Run(ctx context.Context, s *console.Streams) error {
	r, err := awaitReport(ctx, s, c.Wait, c.ask, (*inspect.Report).Summary)
	if err != nil {
		return err
	}
	s.Out.Nouns = r.Nouns
	err = s.Out.Result(c.JSON, r, func() { inspect.Print(s.Out, r) })
	return cmp.Or(err, console.NoUnless(c.passes(r)))
}

// ask surveys the mesh once, and reports whether it passes. The health check involves the other
// hosts, so --wait skips it while the local services know that the mesh is incomplete.
func (c *meshCmd) ask(ctx context.Context) (r *inspect.Report, good bool, err error) {
	r, err = surveyAll(ctx, &c.Locator, c.Service, c.Nodes)
	if err != nil {
		return nil, false, err
	}
	if c.Wait > 0 {
		r.AllowChange()
	}
	if r.Complete || c.Wait <= 0 {
		r.Evaluate(ctx)
	}
	return r, c.passes(r), nil
}

func (c *meshCmd) passes(r *inspect.Report) bool {
	if c.Wait > 0 {
		return r.Settled()
	}
	return r.Healthy
}

// surveyAll asks the local services, or only the named service, about the mesh. minNodes is the
// number of nodes that a complete mesh must have at least.
func surveyAll(ctx context.Context, p *inspect.Locator, service string, minNodes int) (*inspect.Report, error) {
	return surveyUntilStable(func() ([]*web.Client, error) { return p.Services(service) },
		func(cs []*web.Client) *inspect.Report { return inspect.Survey(ctx, cs, minNodes) })
}

// surveyUntilStable lists the services and surveys them, using the two callbacks. If the mesh looks
// complete but the set of services has changed meanwhile, it repeats the survey, because a new
// service may know of missing links.
func surveyUntilStable(list func() ([]*web.Client, error), ask func([]*web.Client) *inspect.Report) (*inspect.Report, error) {
	cs, err := list()
	for err == nil {
		asked := inspect.Names(cs)
		r := ask(cs)
		if !r.Complete {
			return r, nil
		}
		if cs, err = list(); err == nil && inspect.Names(cs) == asked {
			return r, nil
		}
	}
	return nil, err
}
