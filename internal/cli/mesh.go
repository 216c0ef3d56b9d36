// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"errors"
	"time"

	"lateral/internal/console"
	"lateral/internal/inspect"
	"lateral/web"
)

type meshCmd struct {
	Wait    time.Duration `placeholder:"DUR" help:"Wait up to this long for a complete mesh, showing progress."`
	Nodes   int           `placeholder:"N" help:"Also require at least N known nodes."`
	Service string        `placeholder:"NAME" help:"Ask this node only."`
	JSON    bool          `name:"json" help:"Print JSON."`
	inspect.Locator
}

func (*meshCmd) Help() string {
	return `Queries the nodes on this host, which know the links of all their peers.
Exit status: 0 every expected link is up (and --nodes is met); 1 a link or a host
is missing, a host is behind, nodes differ in a setting that changes answers, writes
are refused, or a node cannot keep its data on disk; 2 no node answered.

So that a setting can be changed host by host, --wait prints different settings
but does not fail for them in the first ten minutes of a node on this host.

Examples:

  lateral mesh
  lateral mesh --wait 30s --nodes 4       in a start script: two hosts, two nodes each
  lateral mesh --json | jq '.missing'`
}

// meshPoll is the time between two requests of --wait. A mesh is usually
// complete within a second.
const meshPoll = 50 * time.Millisecond

func (c *meshCmd) Run(ctx context.Context, s *console.Streams) error {
	r, err := c.look(ctx)
	if c.Wait > 0 {
		r, err = c.wait(ctx, s, r, err)
	}
	if err != nil {
		return err
	}
	if c.JSON {
		err = s.Out.JSON(r)
	} else {
		inspect.Print(s.Out, r)
	}
	if err == nil && !r.Complete {
		return console.No
	}
	return err
}

// wait asks again until the mesh is complete or the time is over.
func (c *meshCmd) wait(ctx context.Context, s *console.Streams, r *inspect.Report, err error) (*inspect.Report, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Wait)
	defer cancel()
	p := &console.Progress{Screen: s.Err}
	defer p.End()
	tick := time.NewTicker(meshPoll)
	defer tick.Stop()
	for {
		if err == nil {
			r.AllowChange()
		}
		switch {
		case errors.Is(err, inspect.ErrNoService):
			p.Say("no service runs yet")
		case err != nil:
			return r, err
		case r.Complete:
			p.Say(r.Summary())
			return r, nil
		default:
			p.Say(r.Summary())
		}
		select {
		case <-ctx.Done():
			return r, err
		case <-tick.C:
		}
		// The end of the time must not interrupt the last request.
		r, err = c.look(context.WithoutCancel(ctx))
	}
}

// look asks the services of this host once.
func (c *meshCmd) look(ctx context.Context) (*inspect.Report, error) {
	return lookAll(func() ([]*web.Client, error) { return c.Services(c.Service) },
		func(cs []*web.Client) *inspect.Report { return inspect.Survey(ctx, cs, c.Nodes) })
}

// lookAll asks the services that list returns. If others have started
// meanwhile, it asks all again: a new service may know of links that are
// missing.
func lookAll(list func() ([]*web.Client, error), ask func([]*web.Client) *inspect.Report) (*inspect.Report, error) {
	cs, err := list()
	for err == nil {
		asked := inspect.Names(cs)
		r := ask(cs)
		if !r.Complete {
			return r, nil
		}
		if cs, err = list(); err == nil && inspect.Names(cs) == asked {
			for _, c := range cs {
				c.Close()
			}
			return r, nil
		}
	}
	return nil, err
}
