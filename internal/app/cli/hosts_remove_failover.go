// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"

	"lateral/internal/app/console"
	"lateral/internal/base/textfmt"
	"lateral/internal/ops/inspect"
)

type removeCmd struct {
	Host string `arg:"" help:"Its name or address, as in lateral status; or its id, as in lateral mesh."`
	inspect.Selector
}

func (*removeCmd) Help() string {
	return `Run it on any host that is ready. The removed host is no longer missed, and has no
vote. If it runs or returns, it serves nothing until lateral join --again is run
there. It still has the cluster's secret, which lateral rotate replaces.

Keys are removed with lateral rm.

Examples:

  lateral remove web2
  lateral remove 10.0.0.2`
}

func (c *removeCmd) Run(ctx context.Context, s *console.Streams) error {
	ctx, cancel := context.WithTimeout(ctx, inspect.MembersTimeout)
	defer cancel()
	node, err := c.PickHost(ctx)
	if err != nil {
		return err
	}
	defer node.Client.Close()
	host, err := node.Client.RemoveHost(ctx, c.Host)
	if err != nil {
		return err
	}
	if c.JSON {
		return s.Out.JSON(host)
	}
	s.Out.Printf("removed %s\n", console.Escape(textfmt.Host(host.Name)))
	return nil
}

type failoverCmd struct {
	Host string `arg:"" optional:"" help:"The new primary: its name, address or id. The default is the fastest other copy."`
	inspect.Selector
}

func (*failoverCmd) Help() string {
	return `Run it on any host but a light one. The primary finishes its writes and hands over,
so no write is lost, and clients only wait for a moment. A primary that lacks CPU,
or that is stopped, does this by itself.

Without a running primary, see lateral takeover.

Examples:

  lateral failover
  lateral failover web2`
}

func (c *failoverCmd) Run(ctx context.Context, s *console.Streams) error {
	ctx, cancel := context.WithTimeout(ctx, inspect.MembersTimeout)
	defer cancel()
	node, err := c.PickHost(ctx)
	if err != nil {
		return err
	}
	defer node.Client.Close()
	primary, err := node.Client.Failover(ctx, c.Host)
	if err != nil {
		return err
	}
	if c.JSON {
		return s.Out.JSON(primary)
	}
	s.Out.Printf("%s is the primary\n", console.Escape(textfmt.Host(primary.Name)))
	return nil
}

type takeoverCmd struct {
	Force bool `help:"Take over; without it, only say what may be lost."`
	inspect.Selector
}

func (*takeoverCmd) Help() string {
	return `Makes this host the primary with the data that it has. Run it on one host, and only
when the missing hosts have ended: if they are merely cut off, there are two
primaries, and the writes of one are set aside when they meet.

It is needed after two of three hosts have crashed, and on one of two that starts
while the other is off for good. On a host without data it begins an empty cluster.

Exit status: 0 done; 1 --force is needed; 2 refused.

Examples:

  lateral takeover
  lateral takeover --force`
}

func (c *takeoverCmd) Run(ctx context.Context, s *console.Streams) error {
	ctx, cancel := context.WithTimeout(ctx, inspect.MembersTimeout)
	defer cancel()
	node, err := c.PickHost(ctx)
	if err != nil {
		return err
	}
	defer node.Client.Close()
	t, err := node.Client.Takeover(ctx, c.Force)
	switch {
	case err != nil:
	case c.JSON:
		err = s.Out.JSON(t)
	case t.Done:
		s.Out.Printf("this host is the primary: %s\n", console.Escape(t.Risk))
	default:
		s.Out.Printf("if this host takes over: %s\nnothing was changed; add --force to take over\n", console.Escape(t.Risk))
	}
	return cmp.Or(err, console.NoUnless(t.Done))
}
