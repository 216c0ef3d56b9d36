// SPDX-License-Identifier: Apache-2.0

package masters

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/valkey-io/valkey-go"
)

// maxNodes bounds the nodes accepted from a server's reply, since each may cost connections.
const maxNodes = 1000

// parseCluster combines one node's replies to CLUSTER NODES, which has the epochs, and CLUSTER
// SLOTS, which has the addresses that clients should use. Send the commands in that order, so that a
// failover between them cannot give the old master the new epoch. If nodes is "", all epochs are 0.
func parseCluster(asked, nodes string, slots *valkey.ValkeyMessage) (ClaimsReport, error) {
	const flagsAt, pingSentAt, epochAt = 2, 4, 6
	r, unreached := ClaimsReport{From: asked, Epochs: map[string]uint64{}}, map[string]bool{}
	for line := range strings.Lines(nodes) {
		fields := strings.Fields(line)
		if len(fields) <= epochAt {
			continue
		}
		id := fields[0]
		r.Epochs[id], _ = strconv.ParseUint(fields[epochAt], 10, 64)
		if slices.Contains(strings.Split(fields[flagsAt], ","), "myself") {
			r.Self = id
		} else {
			unreached[id] = fields[pingSentAt] != "0" // a reply resets the field
		}
	}

	rows, _ := slots.ToArray()
	for i := range rows {
		shard := nodesOf(&rows[i], asked)
		if len(shard) == 0 {
			continue
		}
		for _, node := range shard {
			r.Nodes = append(r.Nodes, node.Addr)
			if _, listed := r.Epochs[node.Node]; !listed {
				r.Epochs[node.Node] = 0
			}
		}
		row, _ := rows[i].ToArray()
		first, _ := row[0].AsInt64()
		last, _ := row[1].AsInt64()
		master := shard[0]
		master.Epoch = r.Epochs[master.Node]
		r.Claims = append(r.Claims, Claim{First: int(first), Last: int(last), Master: master})
		if unreached[master.Node] {
			r.Unreached = append(r.Unreached, master.Addr)
		}
	}
	slices.Sort(r.Nodes)
	r.Nodes = slices.Compact(r.Nodes)
	if len(r.Nodes) == 0 || len(r.Nodes) > maxNodes {
		return r, fmt.Errorf("the Cluster of %s has %d nodes with slots", asked, len(r.Nodes))
	}
	if err := r.Claims.Sort(); err != nil {
		return r, fmt.Errorf("the Cluster of %s: %w", asked, err)
	}
	return r, nil
}

// allNodesAnswered reports whether there is a report from every Cluster node that the reports list.
func allNodesAnswered(reports []ClaimsReport) bool {
	answered := map[string]bool{}
	for _, r := range reports {
		answered[r.From] = true
	}
	return !slices.ContainsFunc(reports, func(r ClaimsReport) bool {
		return slices.ContainsFunc(r.Nodes, func(addr string) bool { return !answered[addr] })
	})
}

// nodesOf reads the addresses and IDs in one row of CLUSTER SLOTS: first and last slot, then [host, port, ID, …] of the
// master and of each replica. An empty host stands for the node that answered.
func nodesOf(row *valkey.ValkeyMessage, asked string) (nodes []Master) {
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
		addr, id := net.JoinHostPort(host, strconv.FormatInt(port, 10)), ""
		if len(at) > 2 {
			id, _ = at[2].ToString()
		}
		nodes = append(nodes, Master{Addr: addr, Node: cmp.Or(id, addr)})
	}
	return nodes
}
