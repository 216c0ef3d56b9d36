// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"cmp"
	"context"
	"errors"
	"net"
	"slices"
	"strconv"
	"sync"

	"github.com/valkey-io/valkey-go"
)

// maxMasters limits how many connections a server's replies can make this node open.
const maxMasters = 1000

// masters returns the addresses of all known masters. There may be an error as well as
// addresses.
func (s *Server) masters(ctx context.Context) ([]string, error) {
	cl := *s.client.Load()
	ctx, cancel := context.WithTimeout(ctx, s.c.Silent)
	defer cancel()
	switch cl.Mode() {
	case valkey.ClientModeSentinel:
		return s.SentinelMaster(ctx)
	case valkey.ClientModeCluster:
		return s.clusterMasters(ctx, cl)
	}
	return []string{cmp.Or(s.single, s.c.Addrs[0])}, nil
}

// clusterMasters asks every node of a Cluster for the masters. A node counts as a master if any
// node says so, because the two sides of a partition disagree.
func (s *Server) clusterMasters(ctx context.Context, cl valkey.Client) (all []string, err error) {
	var mu sync.Mutex // guards all and err
	var asking sync.WaitGroup
	for addr, node := range cl.Nodes() {
		asking.Go(func() {
			slots, nerr := node.Do(ctx, node.B().ClusterSlots().Build()).ToArray()
			mu.Lock()
			defer mu.Unlock()
			if nerr != nil {
				err = nerr
				return
			}
			for i := range slots {
				if nodes := NodesOf(&slots[i], addr); len(nodes) > 0 && !slices.Contains(all, nodes[0]) && len(all) < maxMasters {
					all = append(all, nodes[0])
				}
			}
		})
	}
	asking.Wait()
	if len(all) > 0 {
		slices.Sort(all)
		return all, nil
	}
	if err == nil {
		err = errors.New("no node of the Cluster has slots")
	}
	return nil, err
}

// NodesOf reads the addresses in one row of CLUSTER SLOTS: first and last slot, then [host, port, …] of the
// master and of each replica. An empty host stands for the node that answered.
func NodesOf(row *valkey.ValkeyMessage, asked string) (addrs []string) {
	parts, _ := row.ToArray()
	for i := 2; i < len(parts); i++ {
		at, err := parts[i].ToArray()
		if err != nil || len(at) < 2 {
			break
		}
		host, _ := at[0].ToString()
		port, err := at[1].AsInt64()
		if err != nil || port <= 0 || port > 65535 {
			break
		}
		if host == "" || host == "?" {
			host, _, _ = net.SplitHostPort(asked)
		}
		addrs = append(addrs, net.JoinHostPort(host, strconv.FormatInt(port, 10)))
	}
	return addrs
}
