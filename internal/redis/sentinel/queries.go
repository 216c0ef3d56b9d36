// SPDX-License-Identifier: Apache-2.0

package sentinel

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"lateral/internal/redis/topology"
	"lateral/internal/redis/wire"
)

// errNoMaster makes a client ask the next Sentinel. A null reply would do that for most clients, but
// Predis moves on only after this error code.
const errNoMaster = wire.Error("IDONTKNOW this host knows no host that can serve clients; ask another Sentinel")

// An answer is what this Sentinel tells one client at one moment.
type answer struct {
	client    topology.Client
	self      topology.Host
	master    topology.Host
	hasMaster bool
	sentinels []topology.Host // the other Sentinels that the client can use
}

func (s *session) currentAnswer() answer {
	hosts, _ := s.server.config.Directory.Map()
	a := answer{client: s.client, self: hosts.Self()}
	a.master, a.hasMaster = hosts.Choose(s.client)
	a.sentinels = slices.DeleteFunc(slices.Clone(hosts), func(h topology.Host) bool {
		sameTransport := h.DataAddress(s.client).Port != 0 && (h.TLSPort != 0) == s.client.TLS
		return h.Self || h.SentinelPort == 0 || h.Private || !h.Responds || !sameTransport
	})
	return a
}

// query implements SENTINEL. args begins with the subcommand.
func (s *session) query(args [][]byte) error {
	if len(args) == 0 {
		return wrongArity("sentinel")
	}
	a, subcommand := s.currentAnswer(), strings.ToLower(string(args[0]))
	switch subcommand {
	case "masters", "myid":
		if len(args) != 1 {
			return wrongArity("sentinel|" + subcommand)
		}
	case "get-master-addr-by-name", "master", "replicas", "slaves", "sentinels", "ckquorum":
		if len(args) != 2 {
			return wrongArity("sentinel|" + subcommand)
		}
		return s.queryMaster(a, subcommand, string(args[1]))
	default:
		return wire.Error(fmt.Sprintf("ERR unknown subcommand '%.64s'; this port only tells clients where to connect, and changes nothing", subcommand))
	}
	switch {
	case subcommand == "myid":
		s.out.Bulk(a.self.ID)
	case !a.hasMaster: // redis-py asks the next Sentinel after an empty list, but not after an error
		s.out.Array(0)
	default:
		s.out.Array(len(s.server.config.MasterNames))
		for _, name := range s.server.config.MasterNames {
			s.writeMap(a.masterFields(name))
		}
	}
	return nil
}

// queryMaster implements the subcommands that take the name of a master.
func (s *session) queryMaster(a answer, subcommand, name string) error {
	switch {
	case len(name) > maxNameLength:
		return errTooLong
	case !isValidName(name):
		return wire.Error("ERR a master name must be printable ASCII without spaces")
	}
	s.server.names.add(s.client.IP, name)
	switch {
	// No replicas are listed, because a client that reads from replicas would give up its local reads.
	case subcommand == "replicas", subcommand == "slaves":
		s.out.Array(0)
	case subcommand == "sentinels":
		s.out.Array(len(a.sentinels))
		for _, h := range a.sentinels {
			s.writeMap(hostFields(h.ID, h.ID, h.SentinelAddress(s.client), "sentinel"))
		}
	case !a.hasMaster:
		return errNoMaster
	case subcommand == "master":
		s.writeMap(a.masterFields(name))
	case subcommand == "ckquorum":
		s.out.Simple(fmt.Sprintf("OK %d usable Sentinels. The hosts have a primary", 1+len(a.sentinels)))
	default:
		addr := a.master.DataAddress(s.client)
		s.out.Bulks([]string{addr.Host, strconv.Itoa(int(addr.Port))})
	}
	return nil
}

// isValidName reports whether a master name is acceptable. Events separate their fields by spaces.
func isValidName(name string) bool {
	return name != "" && len(name) <= maxNameLength && !strings.ContainsFunc(name, func(r rune) bool { return r <= ' ' || r > '~' })
}

func (s *session) writeMap(fields []string) {
	s.out.Map(len(fields) / 2)
	s.writeFields(fields...)
}

// hostFields returns the fields that describe a master or a Sentinel, as alternating names and values.
func hostFields(name, runID string, addr topology.Address, flags string) []string {
	return []string{"name", name, "ip", addr.Host, "port", strconv.Itoa(int(addr.Port)), "runid", runID, "flags", flags}
}

func (a answer) masterFields(name string) []string {
	return append(hostFields(name, a.master.ID, a.master.DataAddress(a.client), "master"),
		"role-reported", "master", "config-epoch", "0", "num-slaves", "0", "num-other-sentinels", strconv.Itoa(len(a.sentinels)), "quorum", "1")
}

// info returns the reply to INFO. StackExchange.Redis recognizes a Sentinel by its redis_mode.
func (s *session) info() string {
	a, names := s.currentAnswer(), s.server.config.MasterNames
	status, addr := "odown", ""
	if a.hasMaster {
		status, addr = "ok", a.master.DataAddress(s.client).String()
	}
	var text strings.Builder
	fmt.Fprintf(&text, "# Server\r\nredis_version:%s\r\nredis_mode:sentinel\r\nrun_id:%s\r\ntcp_port:%d\r\n\r\n# Sentinel\r\nsentinel_masters:%d\r\nsentinel_tilt:0\r\n",
		s.server.config.RedisVersion, a.self.ID, a.self.SentinelPort, len(names))
	for i, name := range names {
		fmt.Fprintf(&text, "master%d:name=%s,status=%s,address=%s,slaves=0,sentinels=%d\r\n", i, name, status, addr, 1+len(a.sentinels))
	}
	return text.String()
}
