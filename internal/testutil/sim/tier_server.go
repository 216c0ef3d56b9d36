// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"context"
	"encoding/json"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"time"

	"lateral"
	"lateral/ccf"
	"lateral/internal/app/node"
	"lateral/internal/db/backing"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp"
)

// Valkey's stand-in is a node with a local database, on a host that has no other. It never loses a key.

const tierHost = MaxNodes

// tierRun is the state of a plan with a tier.
type tierRun struct {
	stop   func()
	faults []*period // guarded by cluster.mu
}

// TierDialer lets a node reach that host.
func (o *outlet) TierDialer() func(context.Context, string) (net.Conn, error) { return o.Dial }

var tierConfig = sync.OnceValues(func() (*ccf.Config, error) {
	return ccf.Parse(ccf.Source{Name: "tier.ccf", Data: []byte("jcs.default=\njcs.region.RespDB0=\n")})
})

func (c *cluster) beginTier() {
	if err := c.startTier(); err != nil {
		c.breaks("tier: %v", err)
	}
}

func (c *cluster) startTier() error {
	settings, err := tierConfig()
	if err != nil {
		return err
	}
	h, silent := &c.hosts[tierHost], slog.New(slog.DiscardHandler)
	out := &outlet{Resolver: c.net, host: c.net.Host(h.addr).Process(), slow: &h.slow}
	n, err := lateral.Open(context.Background(), lateral.Config{Host: "tier", CCF: settings, Network: out, Logger: silent})
	if err != nil {
		return err
	}
	c.tier.stop = func() { n.Close() }
	databases, _ := keyspace.ParseMap("0=RespDB0")
	open := func(name string) (keyspace.Store, error) {
		store, err := n.Store(name)
		if err != nil {
			return nil, err
		}
		return store.Unencoded(), nil
	}
	server, err := resp.New(resp.Config{Map: databases, Open: open, Mesh: n.Channels(), Bus: node.OfNode(n).Bus(), Version: lateral.Version, Logger: silent})
	if err != nil {
		return err
	}
	listener, err := out.host.Listen(respPort)
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { server.Run(ctx, listener) })
	c.tier.stop = func() {
		stop()
		running.Wait()
		n.Close()
	}
	for host := 1; host <= c.p.Nodes; host++ {
		c.net.SetDelay(c.hosts[host].addr, h.addr, time.Duration(1+(c.p.Seed+uint64(host))%4)*time.Millisecond/2)
	}
	c.acting.Go(c.evictAtRandom)
	return nil
}

// flushedDatabase is number 2, which only these plans have.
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

// withTier completes the settings of a node's listener as the service does.
func (c *cluster) withTier(l *life, config resp.Config) resp.Config {
	if !c.p.hasTier() {
		return config
	}
	config.OnDemand[2] = flushedDatabase
	config.Exists = func(name string) bool { return node.OfNode(l.node).Backed() || l.node.HasRegion(name) }
	config.Backing = func(name string) keyspace.Backing {
		store, _ := l.node.Store(name) // the server has opened it
		view, _ := node.OfStore(store).BackingView()
		return view
	}
	return config
}

func tierOnRequest(p *Plan) backing.Request {
	r := backing.Request{Action: backing.TurnOn, Replace: true}
	r.Server.Servers, r.Server.KeyPrefix = []string{netip.AddrPortFrom(defaultAddr(tierHost), respPort).String()}, "lateral"
	r.Server.GetTimeout = []time.Duration{0, time.Second}[p.Seed%2]
	return r
}

// askTier sends a request by a host that the step chooses. The report is zero if there is no answer.
func (c *cluster) askTier(s Step, r backing.Request) (report backing.Report) {
	hosts := c.copies()
	if len(hosts) == 0 {
		return report
	}
	ctx, cancel := context.WithTimeout(c.ctx(), time.Minute)
	defer cancel()
	request, _ := json.Marshal(r) // it has only texts and numbers
	reply, err := node.OfNode(hosts[int(s.At)%len(hosts)].node).AskTier(ctx, request)
	if err == nil {
		json.Unmarshal(reply, &report) // the node has encoded it
	}
	c.count("tier " + string(r.Action) + " at stage " + string(report.Stage))
	return report
}
