// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"context"
	"encoding/json"
	"net"
	"net/netip"
	"time"

	"lateral/internal/app/node"
	"lateral/internal/base/ccf"
	"lateral/internal/db/backing"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp"
	"lateral/internal/testutil/valkeytest"
)

// The fake Valkey runs on a host that has no node.

const tierHost = MaxNodes

// tierRun is the state of a plan with a tier.
type tierRun struct {
	valkey *valkeytest.Valkey

	// cluster.mu guards these.
	faults       []*tierFault
	lostAt       time.Duration // when Valkey lost data, or 0
	brokenBefore int           // number of violations reported before lostAt
}

// A tierFault is a time in which the tier may harm clients in one way.
type tierFault struct {
	period
	harm tierHarm
}

type tierHarm int

const (
	delays        tierHarm = iota // calls may wait, but get their usual replies
	refusesGrowth                 // commands that need memory may get -OOM
	refusesAll                    // calls may wait, or be refused
)

// TierDialer returns the function with which a node dials the tier.
func (o *outlet) TierDialer() func(context.Context, string) (net.Conn, error) { return o.Dial }

func (c *cluster) beginTier() {
	addr := c.hosts[tierHost].addr
	process := c.net.Host(addr).Process()
	valkey, err := valkeytest.Start(addr, respPort, c.p.tierMasters(), process.Listen)
	if err != nil {
		c.reportViolation("tier: %v", err)
		return
	}
	c.tier.valkey = valkey
	for host := 1; host <= c.p.Nodes; host++ {
		c.net.SetDelay(c.hosts[host].addr, addr, time.Duration(1+(c.p.Seed+uint64(host))%4)*time.Millisecond/2)
	}
	c.acting.Go(c.evictAtRandom)
}

// tierMasters returns the number of Valkey masters: 1 for a standalone server, more for a Cluster.
func (p *Plan) tierMasters() int { return 1 + int(p.Seed/2%3) }

// hasSentinel reports whether the hosts find a plain server through three Sentinels.
func (p *Plan) hasSentinel() bool { return p.tierMasters() == 1 && p.Seed/6%4 != 0 }

// followsFailovers reports whether the hosts can find a new master.
func (p *Plan) followsFailovers() bool { return p.tierMasters() > 1 || p.hasSentinel() }

// flushedDatabase is the region of database 2, which exists only in plans with a tier.
const flushedDatabase = ccf.DatabasePrefix + "2"

func (c *cluster) configureForTier(config *ccf.Config) {
	if !c.p.hasTier() {
		return
	}
	flushed := config.OnDemand[0]
	flushed.Name = flushedDatabase
	config.OnDemand = append(config.OnDemand, flushed)
	config.Databases = append(config.Databases, ccf.Database{Name: "2", Region: flushedDatabase})
}

// withTier adds the tier's settings to a RESP server's configuration, as the real service does.
func (c *cluster) withTier(l *incarnation, config resp.Config) resp.Config {
	if !c.p.hasTier() {
		return config
	}
	config.OnDemand[2] = flushedDatabase
	config.Exists = func(name string) bool {
		return node.OfNode(l.node).Tier().Backed() || node.OfNode(l.node).HasRegion(name)
	}
	config.Backing = func(name string) keyspace.Backing {
		store, _ := l.node.Store(name) // the server has opened it
		return node.OfStore(store).Local
	}
	return config
}

func tierOnRequest(p *Plan) backing.Request {
	r := backing.Request{Action: backing.TurnOn, Replace: true}
	r.Server.Servers, r.Server.KeyPrefix = []string{netip.AddrPortFrom(defaultAddr(tierHost), respPort).String()}, "lateral"
	if p.hasSentinel() {
		r.Server.Servers = valkeytest.SentinelAddrs(defaultAddr(tierHost), respPort)
		r.Server.MasterName = valkeytest.MasterName
	}
	r.Server.GetTimeout = []time.Duration{0, time.Second}[p.Seed%2]
	return r
}

// askTier sends a tier request through a host chosen by the step's time. It returns a zero report
// if there is no answer.
func (c *cluster) askTier(s Step, r backing.Request) (report backing.Report) {
	hosts := c.dataNodes()
	if len(hosts) == 0 {
		return report
	}
	ctx, cancel := context.WithTimeout(c.ctx(), time.Minute)
	defer cancel()
	request, _ := json.Marshal(r) // cannot fail: only strings and numbers
	reply, err := node.OfNode(hosts[int(s.At)%len(hosts)].node).Tier().Ask(ctx, request)
	if err == nil {
		json.Unmarshal(reply, &report) // cannot fail: the node encoded it
	}
	c.count("tier " + string(r.Action) + " at stage " + string(report.Stage))
	return report
}

// confirmTier makes the primary record at once how much of the first database's log the tier has.
func (c *cluster) confirmTier() {
	ctx, cancel := context.WithTimeout(c.ctx(), time.Minute)
	defer cancel()
	for _, l := range c.dataNodes() {
		m := node.OfNode(l.node).Tier().Databases.Database(c.p.Set.Regions[0])
		if m == nil || !l.replicator().IsActivePrimary() {
			continue
		}
		if b := m.Backing(); b != nil {
			b.Confirm(ctx) // fails during a fault of the tier or a failover
		}
	}
}
