// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"fmt"
	"slices"
	"strings"

	"lateral/internal/redis/topology"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/remote/masters"
)

// This file answers the CLUSTER command. It presents the hosts as a Redis Cluster with one
// shard: the host that package topology chooses for the client is the master of all slots, and the
// other hosts are its replicas. Clients remember the replicas, and ask them for the new master after
// a failure. A host that is down stays listed as a failed replica.
//
// Every host accepts every key, so no command is ever answered with MOVED, ASK or CROSSSLOT.

// errClusterDown is the reply while no host can be offered. Clients then ask another node.
const errClusterDown = wire.Error("CLUSTERDOWN this host knows no host that can serve clients; ask another host")

const (
	lastSlot = masters.Slots - 1
	// shardID identifies the only shard.
	shardID = "0000000000000000000000000000000000000001"
)

// A clusterClient is a connection that sends CLUSTER.
type clusterClient struct {
	topology.Client
	Library       string // from CLIENT SETINFO LIB-NAME
	ReadsReplicas bool   // the client has sent READONLY
}

// needsFailedNodesInSlots reports whether CLUSTER SLOTS should include the hosts that are down.
//
// That reply has no flags, so Redis leaves failed nodes out, and clients such as ioredis use every node
// in it. But redis-py and its fork replace their configured addresses with those of the reply. With two
// hosts they would be left with one address, and would not survive the next outage.
func (c clusterClient) needsFailedNodesInSlots() bool {
	forgetsSeeds := strings.HasPrefix(c.Library, "redis-py") || strings.HasPrefix(c.Library, "valkey-py")
	return forgetsSeeds && !c.ReadsReplicas
}

// clusterSubcommands are the subcommands that replyToCluster answers, as listed by CLUSTER HELP.
var clusterSubcommands = []string{"COUNT-FAILURE-REPORTS <node-id>", "INFO", "KEYSLOT <key>", "LINKS", "MYID", "MYSHARDID", "NODES",
	"REPLICAS <node-id>", "SHARDS", "SLOTS", "HELP"}

// replyToCluster writes the reply to a CLUSTER request, which must have a subcommand. If it returns an error,
// it has written nothing.
func replyToCluster(w *wire.Writer, hosts topology.Map, c clusterClient, args [][]byte) error {
	serving := hosts.Rank(c.Client)
	s := clusterShard{nodes: append(serving, hosts.Down(c.Client)...), serving: len(serving), self: hosts.Self(), client: c.Client}
	is := func(name string, arguments int) bool { return wire.IsWord(args[1], name) && len(args) == 2+arguments }
	switch {
	case is("info", 0):
		w.Verbatim(s.info())
	case is("myid", 0):
		w.Bulk(s.self.ID)
	case is("myshardid", 0):
		w.Bulk(shardID)
	case is("keyslot", 1):
		w.Int(int64(masters.Slot(string(args[2]))))
	case is("links", 0): // There is no cluster bus.
		w.Array(0)
	case is("count-failure-reports", 1):
		if _, err := s.find(string(args[2])); err != nil {
			return err
		}
		w.Int(0)
	case is("help", 0):
		w.Array(len(clusterSubcommands))
		for _, line := range clusterSubcommands {
			w.Simple(line)
		}
	case is("slots", 0):
		if !c.needsFailedNodesInSlots() {
			s.nodes = serving
		}
		return s.ifUp(w, s.writeSlots)
	case is("shards", 0):
		return s.ifUp(w, s.writeShards)
	case is("nodes", 0):
		return s.ifUp(w, s.writeNodes)
	case is("replicas", 1), is("slaves", 1):
		return s.writeReplicas(w, string(args[2]))
	default:
		return wire.Error(fmt.Sprintf("ERR unknown subcommand or wrong number of arguments for '%.64s'; Lateral has one shard, "+
			"which needs no management. Try CLUSTER HELP.", args[1]))
	}
	return nil
}

// A clusterShard is the cluster as one client sees it.
type clusterShard struct {
	nodes   []topology.Host // the master, followed by its replicas
	serving int             // nodes[serving:] are down; if it is 0, there is no master
	self    topology.Host
	client  topology.Client
}

func (s clusterShard) ifUp(w *wire.Writer, write func(*wire.Writer)) error {
	if s.serving == 0 {
		return errClusterDown
	}
	write(w)
	return nil
}

func (s clusterShard) info() string {
	state, served := "ok", masters.Slots
	if s.serving == 0 {
		state, served = "fail", 0
	}
	return fmt.Sprintf("cluster_state:%s\r\ncluster_slots_assigned:%d\r\ncluster_slots_ok:%d\r\ncluster_slots_pfail:0\r\ncluster_slots_fail:%d\r\n"+
		"cluster_known_nodes:%d\r\ncluster_size:1\r\ncluster_current_epoch:1\r\ncluster_my_epoch:1\r\n"+
		"cluster_stats_messages_sent:0\r\ncluster_stats_messages_received:0\r\ntotal_cluster_links_buffer_limit_exceeded:0\r\n",
		state, masters.Slots, served, masters.Slots-served, max(len(s.nodes), 1))
}

func (s clusterShard) writeSlots(w *wire.Writer) {
	w.Array(1)
	w.Array(2 + len(s.nodes))
	w.Int(0)
	w.Int(lastSlot)
	for _, h := range s.nodes {
		addr := h.DataAddress(s.client)
		w.Array(4)
		w.Bulk(addr.Host)
		w.Int(int64(addr.Port))
		w.Bulk(h.ID)
		w.Map(0) // further endpoints
	}
}

func (s clusterShard) writeShards(w *wire.Writer) {
	portField := "port"
	if s.client.TLS {
		portField = "tls-port"
	}
	w.Array(1)
	w.Map(2)
	w.Bulk("slots")
	w.Array(2)
	w.Int(0)
	w.Int(lastSlot)
	w.Bulk("nodes")
	w.Array(len(s.nodes))
	for i, h := range s.nodes {
		addr, role, health := h.DataAddress(s.client), "replica", "online"
		if i >= s.serving {
			health = "fail"
		}
		if i == 0 {
			role = "master"
		}
		w.Map(7)
		for _, field := range [][2]string{{"id", h.ID}, {"ip", addr.Host}, {"endpoint", addr.Host}, {"role", role}, {"health", health}} {
			w.Bulk(field[0])
			w.Bulk(field[1])
		}
		w.Bulk(portField)
		w.Int(int64(addr.Port))
		w.Bulk("replication-offset")
		w.Int(replicationOffset)
	}
}

// replicationOffset is reported for every node. Clients take a replica at offset 0 to be loading.
const replicationOffset = 1

func (s clusterShard) writeNodes(w *wire.Writer) {
	var text strings.Builder
	listsSelf := false
	for i, h := range s.nodes {
		text.WriteString(s.nodeLine(i) + "\n")
		listsSelf = listsSelf || h.Self
	}
	// Lettuce and Redisson need a line for the node that answers. If this host never serves the
	// client, list it without an address.
	if !listsSelf {
		fmt.Fprintf(&text, "%s :0@0 myself,slave,noaddr %s 0 0 1 connected\n", s.self.ID, s.nodes[0].ID)
	}
	w.Verbatim(text.String())
}

// nodeLine returns the line of CLUSTER NODES for s.nodes[i]. As in Redis, an IPv6 address has no
// brackets. The port of the cluster bus is 0, because there is none.
func (s clusterShard) nodeLine(i int) string {
	h := s.nodes[i]
	flags, master, slots := "slave", s.nodes[0].ID, ""
	if i == 0 {
		flags, master, slots = "master", "-", fmt.Sprint(" 0-", lastSlot)
	}
	link := "connected"
	if i >= s.serving {
		flags, link = "slave,fail", "disconnected"
	}
	if h.Self {
		flags = "myself," + flags
	}
	addr := h.DataAddress(s.client)
	return fmt.Sprintf("%s %s:%d@0 %s %s 0 0 1 %s%s", h.ID, addr.Host, addr.Port, flags, master, link, slots)
}

func (s clusterShard) writeReplicas(w *wire.Writer, masterID string) error {
	i, err := s.find(masterID)
	switch {
	case s.serving == 0:
		return errClusterDown
	case err != nil:
		return err
	case i != 0:
		return wire.Error("ERR The specified node is not a master")
	}
	w.Array(len(s.nodes) - 1)
	for i := 1; i < len(s.nodes); i++ {
		w.Bulk(s.nodeLine(i))
	}
	return nil
}

// find returns the index of a node in s.nodes.
func (s clusterShard) find(id string) (int, error) {
	i := slices.IndexFunc(s.nodes, func(h topology.Host) bool { return h.ID == id })
	if i < 0 {
		return 0, wire.Error(fmt.Sprintf("ERR Unknown node %.64s", id))
	}
	return i, nil
}
