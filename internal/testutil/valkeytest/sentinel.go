// SPDX-License-Identifier: Apache-2.0

package valkeytest

import (
	"net/netip"
	"strconv"
	"strings"
)

// A SentinelState says whether a Sentinel answers.
type SentinelState int

// The states.
const (
	SentinelUp     SentinelState = iota
	SentinelDown                 // it closes each connection at the next command
	SentinelFrozen               // it accepts connections, but sends nothing
)

// SentinelAddrs returns the addresses of the Sentinels of a standalone server that was started on host and port.
func SentinelAddrs(host netip.Addr, port uint16) (addrs []string) {
	for i := range uint16(Sentinels) {
		addrs = append(addrs, netip.AddrPortFrom(host, port+SentinelOffset+i).String())
	}
	return addrs
}

// SetSentinels changes the state of the Sentinels with the given numbers, modulo Sentinels.
func (v *Valkey) SetSentinels(state SentinelState, numbers ...int) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, n := range numbers {
		v.sentinels[n%Sentinels] = state
	}
}

func (v *Valkey) isSentinel(port int) bool { return !v.isCluster && port >= v.sentinelPort }

func (v *Valkey) runOnSentinel(c *client, command []string) string {
	switch strings.ToLower(strings.Join(command[:min(len(command), 2)], " ")) {
	case "ping":
		return "+PONG\r\n"
	case "hello 3":
		return hello(c, "sentinel", "sentinel")
	case "sentinel masters":
		return array(v.describeMonitored(c))
	case "sentinel master":
		if command[2] != MasterName {
			return "-ERR No such master with that name\r\n"
		}
		return v.describeMonitored(c)
	case "sentinel get-master-addr-by-name":
		if command[2] != MasterName {
			return "_\r\n"
		}
		return array(bulks(v.host.String(), strconv.Itoa(c.shard.portsSeenFrom(c.port)[0]))...)
	}
	return "-ERR unknown command '" + command[0] + "'\r\n"
}

// describeMonitored answers SENTINEL MASTER. Like the Sentinel that leads a real failover, it shows the new epoch with
// the old master's address until the failover has finished.
func (v *Valkey) describeMonitored(c *client) string {
	s := c.shard
	port, silence := s.ports[0], 0
	if s.deposed != nil && (s.isOutdated(c.port) || !s.isolation.active) {
		port = s.ports[1]
	}
	if s.isPartitioned(c.port, port) {
		silence = s.isolation.milliseconds()
	}
	return pairs(bulks("name", MasterName, "ip", v.host.String(), "port", strconv.Itoa(port), "last-ok-ping-reply", strconv.Itoa(silence),
		"config-epoch", strconv.Itoa(s.epochSeenFrom(c.port)), "num-other-sentinels", strconv.Itoa(Sentinels-1))...)
}
