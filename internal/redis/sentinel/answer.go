// SPDX-License-Identifier: Apache-2.0

package sentinel

import (
	"slices"
	"strconv"

	"lateral/internal/redis/topology"
)

// The roles of an instance, in the words of the protocol.
const (
	roleMaster   = "master"
	roleReplica  = "slave"
	roleSentinel = "sentinel"
)

// An instance is a host's data port or Sentinel port, as a client is told of it.
type instance struct {
	role string
	id   string
	addr topology.Address
	down bool
}

// name returns the name of a replica or a Sentinel.
func (i instance) name() string {
	if i.role == roleSentinel {
		return i.id
	}
	return i.addr.String()
}

// An answer is what this Sentinel tells one client at one moment.
type answer struct {
	self              topology.Host
	serving           []topology.Address // the data ports that are up, best first
	master            instance           // valid if hasMaster
	masterIsReturning bool
	replicas          []instance
	sentinels         []instance // without this Sentinel
}

func answerFor(hosts topology.Map, c topology.Client) answer {
	a := answer{self: hosts.Self()}
	for i, h := range hosts.Rank(c) {
		a.serving = append(a.serving, h.DataAddress(c))
		if i == 0 {
			a.masterIsReturning = h.Returning
			a.master = instance{role: roleMaster, id: h.ID, addr: h.DataAddress(c)}
		} else {
			a.replicas = append(a.replicas, instance{role: roleReplica, id: h.ID, addr: h.DataAddress(c)})
		}
	}
	for _, h := range hosts.Down(c) {
		a.replicas = append(a.replicas, instance{role: roleReplica, id: h.ID, addr: h.DataAddress(c), down: true})
	}
	for _, h := range hosts {
		sameTransport := h.DataAddress(c).Port != 0 && h.DiscoveryServes(c)
		if !h.Self && h.SentinelPort != 0 && !h.Private && sameTransport {
			a.sentinels = append(a.sentinels, instance{role: roleSentinel, id: h.ID, addr: h.SentinelAddress(c), down: !h.Responds})
		}
	}
	return a
}

func (a answer) hasMaster() bool { return len(a.serving) > 0 }

func portOf(a topology.Address) string { return strconv.Itoa(int(a.Port)) }

// fields returns the fields that all roles have, as alternating names and values. The order is that of
// Redis, because Predis reads the fields by position. Times are constant, since no Sentinel polls the
// hosts. disconnected adds that flag to an instance that is up.
func (i instance) fields(name string, disconnected bool) []string {
	flags, downTime := i.role, []string(nil)
	if i.down {
		flags, downTime = "s_down,"+flags, []string{"s-down-time", "0"} // valkey-go looks only at this field
	}
	if i.down || disconnected {
		flags += ",disconnected"
	}
	return slices.Concat([]string{"name", name, "ip", i.addr.Host, "port", portOf(i.addr), "runid", i.id, "flags", flags,
		"link-pending-commands", "0", "link-refcount", "1", "last-ping-sent", "0", "last-ok-ping-reply", "0", "last-ping-reply", "0"},
		downTime, []string{"down-after-milliseconds", "3000"})
}

func (a answer) masterFields(name string) []string {
	return append(a.master.fields(name, false), "info-refresh", "0", "role-reported", roleMaster, "role-reported-time", "0",
		"config-epoch", "0", "num-slaves", strconv.Itoa(len(a.replicas)), "num-other-sentinels", strconv.Itoa(len(a.sentinels)),
		"quorum", "1", "failover-timeout", "180000", "parallel-syncs", "1")
}

func (a answer) replicaFields(i instance, disconnected bool) []string {
	link, masterHost := "ok", a.master.addr.Host
	if i.down {
		link = "err"
	}
	if !a.hasMaster() {
		masterHost = "?"
	}
	return append(i.fields(i.name(), disconnected), "info-refresh", "0", "role-reported", roleReplica, "role-reported-time", "0",
		"master-link-down-time", "0", "master-link-status", link, "master-host", masterHost, "master-port", portOf(a.master.addr),
		"slave-priority", "100", "slave-repl-offset", "0", "replica-announced", "1")
}

func sentinelFields(i instance) []string {
	return append(i.fields(i.name(), false), "last-hello-message", "0", "voted-leader", "?", "voted-leader-epoch", "0")
}
