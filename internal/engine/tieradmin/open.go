// SPDX-License-Identifier: Apache-2.0

package tieradmin

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/base/tlsfiles"
	"lateral/internal/cluster/nodeenv"
	"lateral/internal/db/backing"
	"lateral/internal/db/replication"
	"lateral/internal/db/settingstore"
	"lateral/internal/storage/remote"
	"lateral/internal/storage/remote/masters"
)

// newTier returns a new tier. The caller must apply a setting with Use, and start Run.
func (t *Cluster) newTier() *backing.Tier {
	return backing.NewTier(backing.Config{Replicator: t.Databases.Replicator, Now: t.Process.Now, Clock: &t.Process.Clock, Open: t.openBacked, MayWrite: t.hostsHaveTier,
		Room: func() int64 {
			room, _ := t.smallestRoom()
			return room
		},
		Observe: func(time uint64) { t.Databases.ObserveStamp(&cache.Element{Stamp: cache.Stamp{Time: time}}) },
		ReportLoss: func(ctx context.Context, what string) error {
			return t.SetLoss(ctx, what+" (noticed at "+t.Process.Wall().UTC().Format(time.DateTime)+" UTC)")
		}})
}

// openOwnTier opens a backing tier that is configured in this host's ccf file, separately from the
// cluster's shared tier.
func (t *Cluster) openOwnTier(c *ccf.Remote) *backing.Tier {
	tier, s := t.newTier(), backing.Setting{Stage: backing.On, Server: backing.Server{Remote: *c}}
	client, _ := t.connectTier(s.Server) // the client stops when the node does
	tier.Use(s, client)
	t.Process.Remotes.Start(tier.Run)
	return tier
}

// openBacked returns the tier's handle for a database, or nil if it has no tier. It creates the
// database if the tier's setting applies to it. It implements backing.Config.Open.
func (t *Cluster) openBacked(region string) *backing.Database {
	m := t.Databases.Existing(region)
	if m == nil && t.state.Load().Covers(region) {
		m = t.Databases.Database(region)
	}
	if m == nil {
		return nil
	}
	return m.Backing()
}

// hostsHaveTier reports whether the primary may write to Valkey (backing.Config.MayWrite). While
// the tier is being turned on, that requires every host to have announced the new tier.
func (t *Cluster) hostsHaveTier() bool {
	state := t.state.Load()
	lacks := func(other replication.Tier) bool { return other.Name != state.Server.Name() }
	return state.Stage != backing.Copying || !slices.ContainsFunc(slices.Collect(maps.Values(t.Databases.Replicator.MemberList.Tiers())), lacks)
}

// connectTier returns a client that runs until stop is called. If a password or certificate file is
// unusable on this host, every dial fails with that error, so that the tier's status shows it.
func (t *Cluster) connectTier(server backing.Server) (_ *masters.Client, stop func()) {
	c, dialer, err := t.backingConfig(server)
	if err != nil {
		c.Dial = func(context.Context, string) (net.Conn, error) {
			return nil, fmt.Errorf("%w; fix that, and restart this host", err)
		}
	}
	client := masters.New(c, func() ([]string, string) { return t.knownTierNodes(server) })
	return client, t.Process.Remotes.Start(client.Run, func(ctx context.Context) { dialer.Run(ctx, &t.Process.TLS, t.Process.Log) })
}

func (t *Cluster) backingConfig(server backing.Server) (masters.Config, *tlsfiles.Dialer, error) {
	c, dialer, err := masters.RemoteConfig(&server.Remote, server.CA)
	c.Log = t.Process.Log
	if simulated, ok := t.Process.Network.(nodeenv.TierNetwork); ok {
		c.Dial = simulated.TierDialer()
	}
	if server.Password != "" {
		c.Password = func() (string, error) { return server.Password, nil }
	}
	if server.SentinelPassword != "" {
		c.SentinelPassword = func() (string, error) { return server.SentinelPassword, nil }
	}
	return c, dialer, err
}

// probeTier connects to a backing tier and returns its masters. A backing tier uses no
// invalidations, so they are not checked.
func probeTier(ctx context.Context, c masters.Config) ([]string, error) {
	client := masters.New(c, masters.NoneKnown)
	defer client.Close()
	err := client.Discover(ctx)
	return client.Layout().Masters, err
}

// Drain waits before shutdown, for DrainTimeout at most, until the tier has all pending writes. It
// waits only if no replica is left that could send them later. Without files on this last host, the
// writes would otherwise be lost.
func (t *Cluster) Drain() {
	if t.Databases.Replicator == nil {
		return
	}
	limit := t.state.Load().Server.DrainTimeout
	for name := range t.ownTiers {
		a, _ := t.Process.CCF.Auxiliary(name)
		limit = max(limit, a.Remote.DrainTimeout)
	}
	ctx, cancel := context.WithTimeout(t.Process.Life, limit)
	defer cancel()
	for _, m := range t.Databases.Databases() {
		if b := m.Backing(); b != nil && m.Replicator.Replicas() == 0 {
			b.Await(ctx, 0)
		}
	}
}

// LossSetting is the name of the shared setting behind cache.OrderStatus.TierLoss, which describes
// a loss of keys in Valkey. As a shared setting it survives restarts, failovers and turning the
// tier off.
const LossSetting = "tier-loss"

// SetLoss records a loss of keys, unless an earlier loss is still recorded. An empty description
// acknowledges and clears the loss.
func (t *Cluster) SetLoss(ctx context.Context, what string) error {
	if known, _ := t.Shared.Get(LossSetting); (known == "") == (what == "") {
		return nil
	}
	if what != "" {
		t.Process.Log.Error("the tier has lost keys", "how", what)
	}
	ctx, cancel := context.WithTimeout(ctx, settingstore.ChangeTimeout)
	defer cancel()
	return t.Shared.Change(ctx, func() ([]settingstore.Entry, error) {
		return []settingstore.Entry{{Name: LossSetting, Value: what, Unset: what == ""}}, nil
	})
}

// ProbeRemote connects to a remote tier as a node would, and returns its masters. For the tier of a
// cache region it also checks that their invalidations arrive. See package lateral.
func ProbeRemote(ctx context.Context, c *ccf.Remote) (addresses []string, err error) {
	rc, _, err := masters.RemoteConfig(c, "")
	if err != nil {
		return nil, err
	}
	rc.Log = slog.New(slog.DiscardHandler)
	if c.Backing {
		return probeTier(ctx, rc)
	}
	return remote.Probe(ctx, rc)
}
