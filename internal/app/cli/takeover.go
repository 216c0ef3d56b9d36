// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"

	"lateral/internal/app/console"
	"lateral/internal/app/web"
	"lateral/internal/ops/inspect"
)

type takeoverCmd struct {
	Force bool `help:"Has no effect. Only --yes skips the question."`
	confirmation
	inspect.Selector
}

func (*takeoverCmd) Help() string {
	return `Makes this host the primary, with the data that it has, and removes the missing hosts
from the cluster. The command shows what may be lost, and asks. Run it on only one
host, and only if the missing hosts are really down. If they are just partitioned,
they may keep serving their own clients.

A takeover is needed if the primary's machine has died and there is no witness, or
after two of three machines have failed. On a host without data, it starts an empty
cluster.

A takeover is final. If a missing host returns with writes that the cluster lacks, it
keeps them, and serves no clients until you run lateral join --again there.

Exit status: 0 done; 1 not confirmed; 2 refused.

Examples:

  lateral takeover
  lateral takeover --yes`
}

func (c *takeoverCmd) Run(ctx context.Context, s *console.Streams) error {
	node, err := c.PickHost(ctx)
	if err != nil {
		return err
	}
	defer node.Client.Close()
	takeOver := func(confirm bool) (web.Takeover, error) {
		ctx, cancel := context.WithTimeout(ctx, inspect.MembersTimeout)
		defer cancel()
		return node.Client.Takeover(ctx, confirm)
	}
	t, err := takeOver(false)
	if err != nil {
		return err
	}
	declined := c.confirmLoss(ctx, s, "If this host takes over: "+t.Risk+".", irreversible(""))
	if declined == nil {
		if t, err = takeOver(true); err != nil {
			return err
		}
	}
	err = s.Out.Result(c.JSON, t, func() {
		if t.Done {
			s.Out.Printf("this host is the primary: %s\n", console.Escape(t.Risk))
		}
	})
	return cmp.Or(err, declined)
}
