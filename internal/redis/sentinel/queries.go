// SPDX-License-Identifier: Apache-2.0

package sentinel

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"lateral/internal/redis/wire"
)

// valkeyNames translates Valkey's names of subcommands.
var valkeyNames = strings.NewReplacer("primaries", "masters", "primary", "master")

// query implements SENTINEL. args begins with the subcommand.
func (s *session) query(a answer, args [][]byte) error {
	if len(args) == 0 {
		return wrongArity("sentinel")
	}
	subcommand := valkeyNames.Replace(strings.ToLower(string(args[0])))
	switch subcommand {
	case "get-master-addr-by-name", "master", "replicas", "slaves", "sentinels", "ckquorum":
		if len(args) != 2 {
			return wrongArity("sentinel|" + subcommand)
		}
		return s.queryMaster(a, subcommand, string(args[1]))
	}
	switch {
	case subcommand == "masters" && len(args) == 1:
		s.writeMasters(a)
	case matches(args, "myid", 0):
		s.out.Bulk(a.self.ID)
	case matches(args, "pending-scripts", 0):
		s.out.Array(0)
	case matches(args, "config get", -1): // None of Sentinel's settings exists.
		s.out.Map(0)
	case matches(args, "help", 0):
		s.writeHelp("CKQUORUM <name>, CONFIG GET <pattern>, GET-MASTER-ADDR-BY-NAME <name>, MASTER <name>, MASTERS, MYID, " +
			"PENDING-SCRIPTS, REPLICAS <name>, SENTINELS <name>")
	default:
		return unknownSubcommand("sentinel", args)
	}
	return nil
}

func (s *session) writeMasters(a answer) {
	if !a.hasMaster() { // redis-py asks the next Sentinel after an empty list, but not after an error
		s.out.Array(0)
		return
	}
	s.out.Array(len(s.server.config.MasterNames))
	for _, name := range s.server.config.MasterNames {
		s.writeMap(a.masterFields(name))
	}
}

// queryMaster implements the subcommands that take the name of a master.
func (s *session) queryMaster(a answer, subcommand, name string) error {
	switch {
	case len(name) > maxNameLength:
		return errTooLong
	case name == "" || !isPrintable(name): // Events separate their fields by spaces.
		return wire.Error("ERR a master name must be printable ASCII without spaces")
	}
	s.server.names.add(s.client.IP, name)
	switch {
	case subcommand == "replicas", subcommand == "slaves":
		// Redisson and Predis read from replicas by default, and would lose their local reads. Both ask
		// with the old name SLAVES, and skip a replica that has the flag "disconnected".
		s.out.Array(len(a.replicas))
		for _, replica := range a.replicas {
			s.writeMap(a.replicaFields(replica, subcommand == "slaves"))
		}
	case subcommand == "sentinels":
		s.out.Array(len(a.sentinels))
		for _, other := range a.sentinels {
			s.writeMap(sentinelFields(other))
		}
	// No host serves this kind of client. Reply like a Sentinel that does not monitor the name.
	case !a.hasMaster() && subcommand == "get-master-addr-by-name":
		s.out.NullArray()
	case !a.hasMaster():
		return wire.Error("ERR No such master with that name")
	case subcommand == "master":
		s.writeMap(a.masterFields(name))
	case subcommand == "ckquorum":
		usable := slices.DeleteFunc(a.sentinels, func(i instance) bool { return i.down })
		s.out.Simple(fmt.Sprintf("OK %d usable Sentinels. Quorum and failover authorization can be reached", 1+len(usable)))
	default:
		s.out.Bulks([]string{a.master.addr.Host, portOf(a.master.addr)})
	}
	return nil
}

// isPrintable reports whether a text consists of printable ASCII without spaces.
func isPrintable(text string) bool {
	return !strings.ContainsFunc(text, func(r rune) bool { return r <= ' ' || r > '~' })
}

func (s *session) writeMap(fields []string) {
	s.out.Map(len(fields) / 2)
	s.writeFields(fields...)
}

// info returns the reply to INFO. StackExchange.Redis recognizes a Sentinel by its redis_mode.
func (s *session) info(a answer, wanted [][]byte) string {
	config := s.server.config
	status, addr := "odown", ""
	if a.hasMaster() {
		status, addr = "ok", a.master.addr.String()
	}
	var masters strings.Builder
	for i, name := range config.MasterNames {
		fmt.Fprintf(&masters, " master%d:name=%s,status=%s,address=%s,slaves=%d,sentinels=%d", i, name, status, addr, len(a.replicas), 1+len(a.sentinels))
	}

	var sections []string
	// add formats a section whose lines are separated by spaces.
	add := func(section, lines string, values ...any) {
		selects := func(word []byte) bool {
			return wire.IsWord(word, section) || wire.IsWord(word, "all") || wire.IsWord(word, "default") || wire.IsWord(word, "everything")
		}
		if len(wanted) == 0 || slices.ContainsFunc(wanted, selects) {
			sections = append(sections, "# "+section+"\r\n"+strings.ReplaceAll(fmt.Sprintf(lines, values...), " ", "\r\n")+"\r\n")
		}
	}
	add("Server", "redis_version:%s redis_mode:sentinel run_id:%s tcp_port:%d uptime_in_seconds:%d",
		config.RedisVersion, a.self.ID, a.self.SentinelPort, time.Since(s.server.started)/time.Second)
	add("Clients", "connected_clients:%d maxclients:%d", s.server.connections.Load(), config.MaxConnections())
	add("Stats", "total_connections_received:%d", s.server.lastID.Load())
	add("Sentinel", "sentinel_masters:%d sentinel_tilt:0 sentinel_tilt_since_seconds:-1 sentinel_total_tilt:0 sentinel_running_scripts:0 "+
		"sentinel_scripts_queue_length:0 sentinel_simulate_failure_flags:0%s", len(config.MasterNames), &masters)
	return strings.Join(sections, "\r\n")
}
