// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"context"
	"maps"
	"slices"

	"github.com/valkey-io/valkey-go"
)

// Nodes returns the addresses of the masters and replicas of a Cluster that works, sorted, and else nil.
func (s *Server) Nodes() []string {
	cl, err := s.data()
	if err != nil || !s.Works() || cl.Mode() != valkey.ClientModeCluster {
		return nil
	}
	nodes := slices.Sorted(maps.Keys(cl.Nodes()))
	return nodes[:min(len(nodes), maxMasters)]
}

// connectKnown returns a client by way of Config.Known, or else the failure of the named servers.
func (s *Server) connectKnown(ctx context.Context, failure error) (valkey.Client, error) {
	if s.c.Known == nil {
		return nil, failure
	}
	addrs, owner := s.c.Known()
	for _, addr := range addrs {
		if ctx.Err() != nil || slices.Contains(s.c.Addrs, addr) {
			continue
		}
		o := s.option()
		o.InitAddress = []string{addr}
		cl, err := valkey.NewClient(o)
		if err != nil {
			continue
		}
		if s.isClusterOf(ctx, cl, owner) {
			return cl, nil
		}
		cl.Close()
	}
	return nil, failure
}

// isClusterOf guards against an address that has passed to another server, where every key would seem to be absent.
func (s *Server) isClusterOf(ctx context.Context, cl valkey.Client, owner string) bool {
	ctx, cancel := context.WithTimeout(ctx, s.c.Timeout)
	defer cancel()
	stored, err := cl.Do(ctx, cl.B().Hget().Key(s.ownKey()).Field(ownerField).Build()).ToString()
	return err == nil && stored == owner && cl.Mode() == valkey.ClientModeCluster
}
