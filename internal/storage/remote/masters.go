// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/valkey-io/valkey-go"

	"lateral/internal/base/cache"
	"lateral/internal/storage/remote/epochs"
)

// masters returns the addresses of the current masters. It connects first if necessary.
func (s *Server) masters(ctx context.Context) ([]string, error) {
	if s.c.Master != "" {
		return s.followSentinels(ctx)
	}
	if s.client.Load() == nil {
		cl, err := s.connect()
		if err != nil {
			return nil, err
		}
		s.useFirstClient(cl)
	}
	s.followFailover()
	if cl := *s.client.Load(); cl.Mode() == valkey.ClientModeCluster {
		return s.clusterMasters(ctx, cl)
	}
	return []string{cmp.Or(s.single, s.c.Addrs[0])}, nil
}

func (s *Server) useFirstClient(cl valkey.Client) {
	s.client.Store(&cl)
	s.mu.Lock()
	s.mode = s.modeOf(cl)
	s.mu.Unlock()
	s.warnEvicts(cl)
}

func (s *Server) modeOf(cl valkey.Client) string {
	if s.c.Master != "" {
		return string(valkey.ClientModeSentinel)
	}
	return string(cl.Mode())
}

// followSentinels connects to the master with the highest epoch, and returns its address. It does
// not use valkey-go's Sentinel client, because that believes any single Sentinel.
func (s *Server) followSentinels(ctx context.Context) ([]string, error) {
	reports, err := s.AskSentinels(ctx, s.conflict != nil)
	if err != nil {
		return nil, err
	}
	s.resolveMasters(reports, len(reports) == len(s.c.Addrs))
	addr := s.claims[0].Addr
	if addr == s.single {
		return []string{addr}, nil
	}

	// Leave the old master even if the new master cannot be reached yet.
	s.beginGap()
	s.single = ""
	if old := s.client.Swap(nil); old != nil {
		(*old).Close()
	}
	s.track(ctx, nil)
	o := s.option()
	o.InitAddress, o.ForceSingleClient = []string{addr}, true
	cl, err := valkey.NewClient(o)
	if err != nil {
		return nil, err
	}
	if _, role := s.hello(cl); role == "replica" {
		cl.Close()
		return nil, fmt.Errorf("%s is a replica", addr)
	}
	s.single = addr
	s.useFirstClient(cl)
	return []string{addr}, nil
}

// resolveMasters updates s.claims from the reports. complete means that all Sentinels or nodes have
// answered.
//
// If they all keep reporting lower epochs for Config.Silent, Valkey has been set up again. A cache
// can follow without an operator, provided that it ignores the data of the new masters.
func (s *Server) resolveMasters(reports []epochs.Report, complete bool) {
	verdict := epochs.Resolve(s.claims, reports)
	// A cache cannot check which server has its writes, so it follows a master that an operator has assigned.
	if verdict.IsTie {
		verdict.Newest, verdict.Conflict = verdict.Reported, nil
	}
	s.claims, s.conflict = verdict.Newest, verdict.Conflict
	switch {
	case !complete:
		s.rebuiltSince = time.Time{}
	case verdict.Conflict == nil:
		s.claims, s.rebuiltSince = verdict.Reported, time.Time{}
	case s.rebuiltSince.IsZero():
		s.rebuiltSince = time.Now()
	case time.Since(s.rebuiltSince) >= s.c.Silent:
		s.c.Log.Warn("remote tier: Valkey has been set up again, so its earlier data is ignored", "reason", verdict.Conflict)
		s.distrust(cache.StampAt(s.c.Now().UnixMilli(), 0))
		s.claims, s.conflict, s.rebuiltSince = verdict.Reported, nil, time.Time{}
	}
}

// clusterMasters asks every node of a Cluster, and returns the masters with the highest epochs. It
// fences off the servers that they have replaced.
func (s *Server) clusterMasters(ctx context.Context, cl valkey.Client) ([]string, error) {
	nodes := cl.Nodes()
	addrs := slices.Concat(slices.Collect(maps.Keys(nodes)), s.claims.Addrs())
	slices.Sort(addrs)
	survey := Survey{Addrs: slices.Compact(addrs), Ask: func(ctx context.Context, addr string) (epochs.Report, error) {
		return s.askNode(ctx, addr, nodes[addr])
	}}
	var requests sync.WaitGroup
	reports, err := survey.Run(ctx, s.c.Silent, &requests)
	requests.Wait()
	if err != nil {
		return nil, err
	}
	// Another Cluster may have taken over the address of a node.
	if slices.ContainsFunc(reports, func(r epochs.Report) bool { return r.Knows(s.claims) }) {
		reports = slices.DeleteFunc(reports, func(r epochs.Report) bool { return !r.Knows(s.claims) })
	}
	previous := s.claims
	s.resolveMasters(reports, AllNodesAnswered(reports))
	s.fence.update(previous, s.claims, reports)
	return s.claims.Addrs(), nil
}

// askNode returns the report of a Cluster node. It opens a connection of its own if the node's
// client is nil or fenced off.
func (s *Server) askNode(ctx context.Context, addr string, node valkey.Client) (epochs.Report, error) {
	if node == nil || s.fence.blocks(addr) {
		own, hangUp, err := dialBriefly(ctx, addr, s.option())
		if err != nil {
			return epochs.Report{}, err
		}
		defer hangUp()
		node = own
	}
	replies := node.DoMulti(ctx, node.B().ClusterNodes().Build(), node.B().ClusterSlots().Build())
	slots, err := replies[1].ToMessage()
	if err != nil {
		return epochs.Report{}, err
	}
	text, _ := replies[0].ToString() // an ACL may forbid CLUSTER NODES
	return ParseCluster(addr, text, &slots)
}
