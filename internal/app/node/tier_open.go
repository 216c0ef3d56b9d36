// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"time"

	"lateral/cache"
	"lateral/ccf"
	"lateral/internal/db/backing"
	"lateral/internal/db/backing/masters"
	"lateral/internal/db/order"
	"lateral/internal/db/shared"
	"lateral/internal/storage/remote"
	"lateral/secret"
)

// newTier returns a tier that has yet to be given its setting and to be run.
func (n *Node) newTier() *backing.Tier {
	return backing.NewTier(backing.Config{Order: n.Order(), Now: n.now, Clock: &n.clock, Open: n.openBacked, MayWrite: n.hostsHaveTier,
		Observe: func(time uint64) { n.noteOrdered(&cache.Element{Stamp: cache.Stamp{Time: time}}) },
		ReportLoss: func(ctx context.Context, what string) error {
			return n.setTierLoss(ctx, what+" (noticed at "+n.wall().UTC().Format(time.DateTime)+" UTC)")
		}})
}

// openOwnTier opens a backing tier of the ccf that is not the cluster's.
func (n *Node) openOwnTier(c *ccf.Remote) *backing.Tier {
	tier, s := n.newTier(), backing.Setting{Stage: backing.On, Server: backing.Server{Remote: *c}}
	client, _ := n.connectTier(s.Server) // it ends with the node
	tier.Use(s, client)
	n.remotes.start(tier.Run)
	return tier
}

// openBacked is backing.Config.Open.
func (n *Node) openBacked(region string) *backing.Database {
	m := n.memoryNamed(region)
	if m == nil && n.tier.state.Load().Covers(region) {
		m = n.orderedEndpoint().orderedRegion(region)
	}
	if m == nil {
		return nil
	}
	return m.Backing()
}

// hostsHaveTier is backing.Config.MayWrite.
func (n *Node) hostsHaveTier() bool {
	state := n.tier.state.Load()
	lacks := func(t order.Tier) bool { return t.Name != state.Server.Name() }
	return state.Stage != backing.Copying || !slices.ContainsFunc(slices.Collect(maps.Values(n.Order().Roster.Tiers())), lacks)
}

// connectTier returns a client that runs until stop. If a file is missing here, the status of the tier says so.
func (n *Node) connectTier(server backing.Server) (_ *masters.Client, stop func()) {
	c, cert, err := n.backingConfig(server)
	if err != nil {
		c.Dial = func(context.Context, string) (net.Conn, error) {
			return nil, fmt.Errorf("%w; mend that, and restart this host", err)
		}
	}
	client := masters.New(c, func() ([]string, string) { return n.knownTierNodes(server) })
	return client, n.remotes.start(client.Run, func(ctx context.Context) { keepCertificate(ctx, cert, n.log) })
}

func (n *Node) backingConfig(server backing.Server) (remote.Config, *secret.Certificate, error) {
	c, cert, err := remoteConfig(&server.Remote)
	c.Log = n.log
	if simulated, ok := n.network.(tierNetwork); ok {
		c.Dial = simulated.TierDialer()
	}
	if server.Password != "" {
		c.Password = func() (string, error) { return server.Password, nil }
	}
	if err == nil && server.CA != "" && c.TLS != nil {
		c.TLS.RootCAs, err = authorities([]byte(server.CA))
	}
	return c, cert, err
}

// probeTier is ProbeRemote for a backing tier, which needs no invalidations.
func probeTier(ctx context.Context, c remote.Config) ([]string, error) {
	client := masters.New(c, masters.NoneKnown)
	defer client.Close()
	err := client.Discover(ctx)
	return client.Layout().Masters, err
}

// drainTiers precedes a stop. The last host may have no files, which would keep the writes that no client has waited for.
func (n *Node) drainTiers() {
	limit := n.tier.state.Load().Server.DrainTimeout
	for name := range n.remotes.ownTiers {
		limit = max(limit, n.remotes.servers[name].c.DrainTimeout)
	}
	ctx, cancel := context.WithTimeout(n.life, limit)
	defer cancel()
	for _, m := range n.regions.memories() {
		if b := m.Backing(); b != nil && m.order.Replicas() == 0 {
			b.Await(ctx, 0)
		}
	}
}

// tierLossSetting is cache.OrderStatus.TierLoss. As a shared setting it outlasts restarts, failovers and the tier itself.
const tierLossSetting = "tier-loss"

// setTierLoss keeps the first loss until "" acknowledges it.
func (n *Node) setTierLoss(ctx context.Context, what string) error {
	if known, _ := n.shared.Get(tierLossSetting); (known == "") == (what == "") {
		return nil
	}
	if what != "" {
		n.log.Error("the tier has lost keys", "how", what)
	}
	ctx, cancel := context.WithTimeout(ctx, publishTimeout)
	defer cancel()
	return n.shared.Change(ctx, func() ([]shared.Entry, error) {
		return []shared.Entry{{Name: tierLossSetting, Value: what, Unset: what == ""}}, nil
	})
}
