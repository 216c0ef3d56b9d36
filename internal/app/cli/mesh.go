// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"time"

	"lateral/internal/app/console"
	"lateral/internal/ops/inspect"
	"lateral/web"
)

type meshCmd struct {
	Wait    time.Duration `placeholder:"DUR" help:"Wait up to this long for a complete mesh, showing progress."`
	Nodes   int           `placeholder:"N" help:"Also require at least N known nodes, connected Java nodes included."`
	Service string        `placeholder:"NAME" help:"Ask this node only."`
	JSON    bool          `name:"json" help:"Print JSON."`
	inspect.Locator
}

func (*meshCmd) Help() string {
	return `Queries the nodes on this host, which know the links of all their peers.
Exit status, as that of lateral status: 0 healthy (and --nodes is met); 1 a link is
missing, or any host has a problem; 2 no node answered.

For restarts host by host, --wait makes an exception in the first ten minutes of a
node on this host. It then passes once all hosts are linked, loaded, writable and
backed up, and only prints other problems, such as different settings.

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
// hosts, so it is skipped while the local services know that the mesh is incomplete.
func (c *meshCmd) ask(ctx context.Context) (r *inspect.Report, good bool, err error) {
	r, err = surveyAll(ctx, &c.Locator, c.Service, c.Nodes)
	if err != nil {
		return nil, false, err
	}
	if c.Wait > 0 {
		r.AllowChange()
	}
	if r.Complete {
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
