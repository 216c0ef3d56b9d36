// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"

	"lateral/internal/app/console"
	"lateral/internal/base/textfmt"
	"lateral/internal/ops/inspect"
)

type failoverCmd struct {
	Host string `arg:"" optional:"" help:"The new primary: its name, address or ID. The default is the fastest replica."`
	inspect.Selector
}

func (*failoverCmd) Help() string {
	return `Run it on any host except a light host. The primary finishes its writes and hands
its role over, so no write is lost, and clients wait only briefly. A primary does
this automatically when it is stopped, or when it is short of CPU.

If no primary is running, see lateral takeover.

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
