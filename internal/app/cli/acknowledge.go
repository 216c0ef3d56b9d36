// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"

	"lateral/internal/app/console"
	"lateral/internal/ops/inspect"
)

type acknowledgeCmd struct {
	Service string `placeholder:"NAME" help:"Only this service; by default all services on this host."`
	JSON    bool   `name:"json" help:"Print JSON."`
	inspect.Locator
}

func (*acknowledgeCmd) Help() string {
	return `If the Valkey tier loses keys, all hosts show an alert until you run this command
on one of them.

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
	losses := []string{}
	for _, client := range clients {
		defer client.Close()
		if st, err := client.Status(ctx); err == nil && st.Order != nil && st.Order.TierLoss != "" {
			losses = append(losses, "the tier has lost keys: "+st.Order.TierLoss)
		}
		if err := client.Acknowledge(ctx); err != nil {
			return err
		}
	}
	if c.JSON {
		return s.Out.JSON(losses)
	}
	if len(losses) == 0 {
		s.Out.Printf("nothing to acknowledge\n")
	}
	for _, loss := range losses {
		s.Out.Printf("acknowledged: %s\n", console.Printable(loss))
	}
	return nil
}
