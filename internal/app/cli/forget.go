// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"lateral/internal/app/console"
	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/ops/inspect"
)

type forgetCmd struct {
	Member  string `arg:"" optional:"" name:"peer" help:"HOST, HOST/SERVICE, HOST/SERVICE.ENDPOINT or an ID from the list."`
	All     bool   `help:"Forget all unreachable peers, except hosts with Redis databases or other ordered regions."`
	Service string `placeholder:"NAME" help:"Ask only this service. The default is all services on this host."`
	JSON    bool   `name:"json" help:"Print JSON."`
	inspect.Locator
}

func (*forgetCmd) Help() string {
	return `An unreachable peer may still be running behind a partition, so tombstones are
kept for it, and strict regions bypass memory. Without PEER, the command lists
the unreachable peers. With PEER, it tells the whole cluster that this node has
stopped permanently. If the node is in fact running, it rejoins as a new node.

A peer that has shut down cleanly is not listed, but is still dialled for a week.
Forgetting it stops that. A Java node is named by its address.

A host with Redis databases or other ordered regions is listed even after a clean
shutdown. Forgetting such a host has the effect of lateral remove --keep-secret, so
it does not rejoin by itself.

Exit status: 0 done or none is unreachable, 1 some are unreachable, 2 error.

Examples:

  lateral forget
  lateral forget app3/groupware
  lateral forget --all
  lateral forget 3aecd3ef91dad6d3 --json`
}

// An unreachablePeer is a peer that does not respond, with the local service that reported it.
type unreachablePeer struct {
	Service string `json:"service"`
	cache.SilentMember
}

func (c *forgetCmd) Run(ctx context.Context, s *console.Streams) error {
	if c.All && c.Member != "" {
		return &console.Problem{Saw: "--all together with the peer " + c.Member, Do: "give only one of the two"}
	}
	list, err := c.listOrForget(ctx, c.Member)
	if err != nil {
		return err
	}
	if c.All {
		return c.forgetAll(ctx, s, list)
	}
	err = s.Out.Result(c.JSON, list, func() { c.show(s.Out, list) })
	for _, peer := range list {
		if peer.Listed && c.Member != "" {
			printRejoin(s.Err, textfmt.Host(peer.Name))
		}
	}
	return cmp.Or(err, console.NoUnless(c.Member != "" || len(list) == 0))
}

// forgetAll forgets the given peers. It leaves the hosts of databases alone, because a removed host does not
// rejoin by itself, and may only be restarting.
func (c *forgetCmd) forgetAll(ctx context.Context, s *console.Streams, unreachable []unreachablePeer) error {
	var hosts []string
	for _, peer := range unreachable {
		if peer.Listed {
			hosts = append(hosts, peer.Name)
		}
	}
	forgotten := []unreachablePeer{}
	for _, peer := range unreachable {
		if slices.Contains(hosts, peer.Name) {
			continue
		}
		// The peer is unknown if it was listed by several services, and the first request has removed it.
		gone, err := c.listOrForget(ctx, cmp.Or(peer.Name, peer.ID))
		if err != nil && !errors.Is(err, cache.ErrNoMember) {
			return err
		}
		forgotten = append(forgotten, gone...)
	}
	err := s.Out.Result(c.JSON, forgotten, func() {
		if len(forgotten) > 0 || len(hosts) == 0 {
			c.show(s.Out, forgotten)
		}
	})
	for _, name := range hosts {
		s.Err.Printf("Kept the host %[1]s. If it is gone for good: lateral remove %[1]s\n", console.Escape(textfmt.Host(name)))
	}
	return cmp.Or(err, console.NoUnless(len(hosts) == 0))
}

// listOrForget asks each selected service to list its unreachable peers, or to forget member if
// that is set. An unknown peer is an error only if no service knows it.
func (c *forgetCmd) listOrForget(ctx context.Context, member string) ([]unreachablePeer, error) {
	cs, err := c.Services(c.Service)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, inspect.MembersTimeout)
	defer cancel()
	list := []unreachablePeer{}
	var unknown error
	for _, client := range cs {
		defer client.Close()
		var found []cache.SilentMember
		if member == "" {
			found, err = client.Silent(ctx)
		} else {
			found, err = client.Forget(ctx, member)
		}
		if errors.Is(err, cache.ErrNoMember) {
			unknown, err = err, nil
		}
		if err != nil {
			return nil, err
		}
		for _, f := range found {
			list = append(list, unreachablePeer{client.Service, f})
		}
	}
	if len(list) == 0 && unknown != nil {
		return nil, unknown
	}
	return list, nil
}

func (c *forgetCmd) show(out *console.Screen, list []unreachablePeer) {
	if len(list) == 0 {
		out.Printf("no unreachable peers\n")
		return
	}
	forgets := c.Member != "" || c.All
	t := &console.Table{Head: []string{"service", "endpoint", "peer", "id", "effect"}}
	if forgets {
		t.Head[4] = "forgotten"
	}
	for _, x := range list {
		// The last column shows the effect of the peer's absence, or the result of forgetting the
		// peer.
		text := "tombstones are kept"
		switch {
		case x.Listed && forgets:
			text = "removed from the list of hosts"
		case x.Listed:
			text = "the host is missing"
		case x.Remembered && forgets:
			text = "no longer dialled"
		case x.Remembered:
			text = "cached values expire within seconds"
		case forgets:
			text = fmt.Sprintf("%d keys dropped", x.Dropped)
		case x.ID == "":
			text = "the data on its disk is missing"
		case x.Strict:
			text += ", strict regions bypass memory"
		}
		t.Add(x.Service, x.Endpoint, textfmt.Host(x.Name), x.ID, text)
	}
	hasOwnNames := func(x unreachablePeer) bool { return textfmt.Host(x.Name) == x.Name }
	// Hide the endpoint column if all peers use the default service and endpoint names, which
	// textfmt.Host strips.
	if !slices.ContainsFunc(list, hasOwnNames) {
		t.Drop(1)
	}
	out.Table("", t)
	if !forgets {
		out.Printf("once its machine is gone for good: lateral forget PEER, or --all\n")
	}
}
