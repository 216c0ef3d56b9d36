// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"

	"lateral/internal/app/console"
	"lateral/internal/base/cache"
	"lateral/internal/ops/inspect"
)

type acknowledgeCmd struct {
	Service string `placeholder:"NAME" help:"Only this service; by default all services on this host."`
	JSON    bool   `name:"json" help:"Print JSON."`
	inspect.Locator
}

func (*acknowledgeCmd) Help() string {
	return `If two hosts both accepted writes during a network partition, one host's data is
kept, and the other host's changes are saved to an RDB file. All hosts show an
alert until you run this command on one of them. The command deletes no files.

It also clears the alert about keys that the Valkey tier has lost.

Exit status: 0 done or nothing to acknowledge, 2 error.

Examples:

  lateral acknowledge
  lateral acknowledge --json`
}

func (c *acknowledgeCmd) Run(ctx context.Context, s *console.Streams) error {
	clients, err := c.Services(c.Service)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, inspect.Timeout)
	defer cancel()
	all := []cache.Partition{}
	var outcomes []string
	for _, client := range clients {
		defer client.Close()
		// Read the alert about keys lost in the backing tier first. Acknowledge clears that alert
		// too, but returns only the network partitions.
		if st, err := client.Status(ctx); err == nil && st.Order != nil && st.Order.TierLoss != "" {
			outcomes = append(outcomes, "the tier has lost keys: "+st.Order.TierLoss)
		}
		ended, err := client.Acknowledge(ctx)
		if err != nil {
			return err
		}
		all = append(all, ended...)
	}
	if c.JSON {
		return s.Out.JSON(all)
	}
	for _, p := range all {
		outcomes = append(outcomes, p.Outcome())
	}
	if len(outcomes) == 0 {
		s.Out.Printf("nothing to acknowledge\n")
	}
	for _, outcome := range outcomes {
		s.Out.Printf("acknowledged: %s\n", console.Printable(outcome))
	}
	return nil
}
