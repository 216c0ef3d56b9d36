// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"net"

	"lateral/internal/cluster/netconn"
	"lateral/internal/redis/command"
	"lateral/internal/redis/resp/host"
	"lateral/internal/redis/resp/info"
	"lateral/internal/redis/topology"
	"lateral/internal/redis/wire"
)

// This file serves the clients and proxies that choose between hosts: Cluster clients, Sentinel clients, and health checks.

// clusterCommands returns the commands that the server has only in Cluster mode.
func clusterCommands() []command.Command {
	const flags = connectionFlags | command.NoACL
	return []command.Command{
		{Name: "CLUSTER", Arity: -2, Flags: flags | command.Container, Control: onClient(runCluster),
			Usage: "INFO|SLOTS|SHARDS|NODES|REPLICAS|SLAVES|MYID|MYSHARDID|KEYSLOT …", Summary: "describes the hosts as a cluster with one shard"},
		{Name: "ASKING", Arity: 1, Flags: flags, Control: onClient(runAsking),
			Summary: "has no effect: every host accepts every key"},
	}
}

func runCluster(c *client, args [][]byte) error {
	if !seesCluster(c) {
		return command.Unknown(args)
	}
	hosts, _ := c.server.host.Hosts.Map()
	asker := clusterClient{Client: topologyClient(c), Library: c.labels.libName, ReadsReplicas: c.readsReplicas}
	return replyToCluster(&c.out, hosts, asker, args)
}

func runAsking(c *client, args [][]byte) error {
	if !seesCluster(c) {
		return command.Unknown(args)
	}
	c.out.OK()
	return nil
}

// setReadsReplicas returns the implementation of READONLY or READWRITE.
func setReadsReplicas(reads bool) control {
	return func(r *command.Runner, w *wire.Writer, _ [][]byte) error {
		if c := localClientOf(r); c != nil {
			c.readsReplicas = reads
		}
		w.OK()
		return nil
	}
}

// localClientOf returns the client whose command is running, or nil if another host has forwarded the
// command.
func localClientOf(r *command.Runner) *client {
	host, _ := r.Host.(commandHost)
	return host.c
}

// isClusterPort reports whether a connection has arrived on the port for Cluster clients.
func isClusterPort(config *host.Host, conn net.Conn) bool {
	if config.ClusterPort == 0 {
		return false
	}
	addr, isTCP := conn.LocalAddr().(*net.TCPAddr)
	return isTCP && addr.Port == config.ClusterPort
}

// seesCluster reports whether Cluster mode is on for a client.
func seesCluster(c *client) bool { return c.onClusterPort || c.server.host.ClusterEnabled }

// topologyClient describes a client's connection for package topology. Any goroutine may call it.
func topologyClient(c *client) topology.Client {
	encrypted := isTLS(c.conn)
	described := topology.Client{IP: c.ip, LocalIP: netconn.IP(localAddressOf(c.conn)), TLS: encrypted, Protocol: topology.Sentinel}
	switch {
	case c.onClusterPort:
		described.Protocol = topology.ClusterOnOwnPort
	case c.server.host.ClusterEnabled:
		described.Protocol = topology.Cluster
	}
	return described
}

// hasOtherMaster reports whether a Cluster client is told that another host is its master.
func hasOtherMaster(c *client) bool {
	hosts, _ := c.server.host.Hosts.Map()
	master, found := hosts.Choose(topologyClient(c))
	return found && !master.Self
}

// leavesTotalsToMaster reports whether PUBSUB and CLIENT LIST must report nothing to a client. Cluster
// clients add up these replies, some over all nodes and some over the masters. Both sums are right if
// the master reports the whole cluster, and the other hosts report nothing. c may be nil.
func leavesTotalsToMaster(c *client) bool { return c != nil && c.onClusterPort && hasOtherMaster(c) }

// noteIfMaster records that a client of the Cluster port has this host as its master. Any goroutine may
// call it.
func noteIfMaster(c *client) {
	if !c.onClusterPort {
		return
	}
	hosts, _ := c.server.host.Hosts.Map()
	if master, _ := hosts.Choose(topologyClient(c)); master.Self {
		c.usedAsMaster.Store(true)
	}
}

// closeIfMasterMoved closes a connection that asks its former master for totals, and reports whether it
// did. The client may still take this host for its master, and would believe an empty reply. Losing the
// connection makes it reload the slot map. c may be nil.
func closeIfMasterMoved(c *client) bool {
	if c == nil || c.session.Transaction().Active() {
		return false
	}
	noteIfMaster(c)
	moved := c.usedAsMaster.Load() && hasOtherMaster(c)
	c.closing = c.closing || moved
	return moved
}

// askerOf describes a client for INFO and HELLO. c may be nil.
//
// Lettuce's Cluster client sends subscriptions and commands without a key to the node with the fewest
// clients, and does not notice if that node's machine dies. It counts the clients on a connection with
// a fixed name and no other purpose. The master reports 0 there, so that Lettuce stays on its own host.
func askerOf(c *client) info.Asker {
	if c == nil {
		return info.Asker{}
	}
	countsClients := seesCluster(c) && c.labels.name == "lettuce#ClusterTopologyRefresh"
	return info.Asker{OnClusterPort: c.onClusterPort, SeesNoClients: countsClients && !hasOtherMaster(c)}
}

// A placement says whether a client uses this host only because its own host was away.
type placement uint8

const (
	placementUnknown placement = iota // returnSubscribers has not seen the client yet
	// placedByChoice means that the client runs on this host, or came although its own host was serving.
	placedByChoice
	// placedForLackOfHome means that no stable host ran on the client's machine when it connected.
	placedForLackOfHome
)

// returnSubscribers disconnects the subscribers that have failed over to this host, once their own host
// is stable again. They then look up their master, and subscribe there. A subscriber sends nothing, so
// if it stayed, it would never notice the death of this machine. Redis Sentinel likewise disconnects
// the clients of a master that it demotes.
//
// A subscriber that reconnects to this host has chosen it, and is not disconnected again.
func returnSubscribers(s *Server, clients []*client) {
	if s.host.Hosts == nil {
		return
	}
	hosts, _ := s.host.Hosts.Map()
	if !hosts.AnyServes() {
		return
	}
	returned := 0
	for _, c := range clients {
		mayReturn := c.placement == placedForLackOfHome && isListener(c)
		if c.placement != placementUnknown && !mayReturn {
			continue
		}
		if c.placement == placementUnknown {
			noteIfMaster(c)
		}
		home, stable := hosts.StableHome(topologyClient(c))
		if !stable {
			c.placement = placedForLackOfHome
			continue
		}
		c.placement = placedByChoice
		if mayReturn && !home.Self {
			closeAtOnce(c.conn)
			returned++
		}
	}
	if returned > 0 {
		s.log.Info("subscribers are disconnected, so that they return to their own host", "subscribers", returned)
	}
}

// isListener reports whether a connection is used for subscriptions, although it may have none at the
// moment. Celery, for example, subscribes only while it waits for the result of a task.
func isListener(c *client) bool {
	if c.pubsub.IsSubscribed() {
		return true
	}
	last := c.published.load().command
	return last != nil && last.Has(command.Unsubscribes)
}

// maxPauseSeconds is how long a host that cannot serve reports PAUSED. It is longer than an election,
// and longer than a proxy needs to notice that the primary has stopped responding.
const maxPauseSeconds = 6

// runCheck implements LATERAL.CHECK, the health check of a proxy such as HAProxy. Unlike PING, it needs
// no password and never waits. It also ignores CLIENT PAUSE and long scripts, because they affect all
// hosts, and so are no reason to choose another one.
//
// LATERAL.CHECK ID returns the ID that the Sentinel port reveals too, so that hosts can check who answers
// at an announced address.
func runCheck(c *client, args [][]byte) error {
	return c.server.answerCheck(&c.out, args, !c.authenticated && c.server.isProtectedFrom(c.ip, c.access.currentUser()))
}

// answerCheck answers LATERAL.CHECK. denied is true if protected mode keeps the client out.
func (s *Server) answerCheck(w *wire.Writer, args [][]byte, denied bool) error {
	if denied {
		return errProtected
	}
	if len(args) > 1 {
		return s.writeHostID(w, args[1:])
	}
	switch serves := s.noteIfServing(); {
	case serves:
		w.Simple("SERVING")
	case s.uptimeSeconds.Load()-s.lastServing.Load() <= maxPauseSeconds:
		w.Simple("PAUSED")
	default:
		w.Simple("UNAVAILABLE")
	}
	return nil
}

func (s *Server) writeHostID(w *wire.Writer, args [][]byte) error {
	switch {
	case len(args) > 1 || !wire.IsWord(args[0], "id"):
		return command.ErrSyntax
	case s.host.Hosts == nil:
		return wire.Error("ERR a host has an ID only in Sentinel mode or Cluster mode")
	}
	hosts, _ := s.host.Hosts.Map()
	w.Simple(hosts.Self().ID)
	return nil
}

// noteIfServing reports whether this host can answer commands for keys, itself or through the primary.
// If so, it updates s.lastServing.
func (s *Server) noteIfServing() bool {
	serves := !s.host.IsWitness() && s.host.CheckRole() == nil && s.host.LoadingReason() == nil
	if source := s.gate.Status(); source.Source != "" {
		serves = s.host.CheckRole() == nil && s.host.HasCurrentSettings() && source.Failure == ""
	}
	if serves {
		s.lastServing.Store(s.uptimeSeconds.Load())
	}
	return serves
}
