// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"slices"
	"strings"

	"lateral/internal/app/console"
	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/db/membership"
	"lateral/internal/ops/inspect"
)

type removeCmd struct {
	Host string `arg:"" help:"The host's name, address or ID, as lateral status shows it."`
	confirmation
	inspect.Selector
}

func (*removeCmd) Help() string {
	return `Removes a dead host from the list of hosts. Run it on any host that is ready. The
removed host is no longer reported as missing, and has no vote. If it is still
running or returns, it serves no clients until you run lateral join --again there.
It still has the cluster's secret, which lateral rotate replaces.

At a prompt, the command asks before it removes a running host. To retire a
running host, use lateral leave on that host. To remove keys, use lateral rm.

Exit status: 0 removed; 1 not confirmed; 2 refused.

Examples:

  lateral remove web2
  lateral remove 10.0.0.2`
}

func (c *removeCmd) Run(ctx context.Context, s *console.Streams) error {
	node, err := c.PickHost(ctx)
	if err != nil {
		return err
	}
	defer node.Client.Close()
	// If the name is unknown or ambiguous, the service reports that below. Otherwise pass it the ID,
	// so that it removes exactly the host that the operator has confirmed.
	order, name := node.Status.Order, c.Host
	matches := slices.DeleteFunc(slices.Clone(order.Hosts), func(h cache.HostStatus) bool { return !membership.Identifies(c.Host, h, order.Endpoint) })
	if len(matches) == 1 {
		name = matches[0].ID
		if err := c.confirm(ctx, s, departureEffects(order, matches[0])...); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, inspect.MembersTimeout)
	defer cancel()
	host, err := node.Client.RemoveHost(ctx, name)
	if err != nil {
		return err
	}
	err = s.Out.Result(c.JSON, host, func() { s.Out.Printf("removed %s\n", console.Escape(textfmt.Host(host.Name))) })
	printRejoin(s.Err, textfmt.Host(host.Name))
	return err
}

// departureEffects describes what the cluster loses if a host is removed or leaves. It returns
// nothing for a host that is not working anyway.
func departureEffects(order *cache.OrderStatus, leaving cache.HostStatus) []string {
	if leaving.State == cache.HostMissing || leaving.State == cache.HostRefused {
		return nil
	}
	var withKeys, missing []string
	for _, h := range order.Hosts {
		switch {
		case h.ID == leaving.ID:
		case h.State == cache.HostMissing:
			missing = append(missing, textfmt.Host(h.Name))
		case h.State == cache.HostCurrent && !h.Witness:
			withKeys = append(withKeys, textfmt.Host(h.Name))
		}
	}
	name := textfmt.Host(leaving.Name)
	effects := []string{name + " is running, and stops serving its clients."}
	if leaving.Witness {
		effects = []string{name + " is a running witness, and the cluster loses its vote."}
	}
	if len(withKeys) > 0 && !leaving.Witness {
		effects = append(effects, "Afterwards, the keys are only on "+strings.Join(withKeys, ", ")+".")
	}
	if len(missing) > 0 {
		effects = append(effects, "The cluster is still missing "+strings.Join(missing, ", ")+".")
	}
	return effects
}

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
