// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"

	"lateral/internal/app/console"
	"lateral/internal/ops/inspect"
)

type recoverCmd struct {
	Region string `arg:"" help:"Region with Mode=exact."`
	Force  bool   `help:"Recover; without it, only say what may be lost."`
	inspect.Selector
}

func (*recoverCmd) Help() string {
	return `Founds a new group with this service's copy of the region. All other members
drop theirs and join. Run it on one host, and only when the missing voters have
ended: if they are merely cut off, both sides grant the same locks.

Exit status: 0 recovered; 1 --force is needed; 2 refused.

Examples:

  lateral recover Locks
  lateral recover Locks --force`
}

func (c *recoverCmd) Run(ctx context.Context, s *console.Streams) error {
	ctx, cancel := context.WithTimeout(ctx, inspect.Timeout)
	defer cancel()
	node, region, err := c.PickExisting(ctx, c.Region)
	if err != nil {
		return err
	}
	client := node.Client
	defer client.Close()
	c.Region = region
	r, err := client.Recover(ctx, c.Region, c.Force)
	switch {
	case err != nil:
	case c.JSON:
		err = s.Out.JSON(r)
	case r.Recovered:
		s.Out.Printf("recovered %s: %s\n", c.Region, r.Risk)
	default:
		s.Out.Printf("if %s is recovered here: %s\nnothing was changed; add --force to recover\n", c.Region, r.Risk)
	}
	return cmp.Or(err, console.NoUnless(r.Recovered))
}
