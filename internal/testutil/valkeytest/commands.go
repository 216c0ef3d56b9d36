// SPDX-License-Identifier: Apache-2.0

package valkeytest

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"lateral/internal/storage/remote/masters"
)

func bulk(text string) string { return "$" + strconv.Itoa(len(text)) + "\r\n" + text + "\r\n" }

func number(n int) string { return ":" + strconv.Itoa(n) + "\r\n" }

func array(items ...string) string {
	return "*" + strconv.Itoa(len(items)) + "\r\n" + strings.Join(items, "")
}

func pairs(items ...string) string {
	return "%" + strconv.Itoa(len(items)/2) + "\r\n" + strings.Join(items, "")
}

func bulks(texts ...string) (items []string) {
	for _, text := range texts {
		items = append(items, bulk(text))
	}
	return items
}

func (v *Valkey) run(c *client, command []string) string {
	s, name, asking := c.shard, command[0], c.asking
	c.asking = false
	if v.isSentinel(c.port) {
		return v.runOnSentinel(c, command)
	}
	if slices.Contains(v.denied, name) {
		return "-NOPERM User lateral has no permissions to run the '" + name + "' command\r\n"
	}
	switch name {
	case "ping":
		return "+PONG\r\n"
	case "asking":
		c.asking = true
		return "+OK\r\n"
	case "hello":
		mode := map[bool]string{true: "cluster", false: "standalone"}[v.isCluster]
		role := map[bool]string{true: "master", false: "replica"}[s.isMaster(c.port)]
		return hello(c, mode, role)
	case "info":
		return bulk(fmt.Sprintf("#\r\nrun_id:%d-%d\r\nmaxmemory:1\r\nmaxmemory_policy:%s\r\naof_enabled:1\r\nevicted_keys:%d\r\n%s",
			c.port, s.run, v.policy, s.evicted, s.describeReplication(c.port)))
	case "wait": // returns at once, since the tier ignores the reply
		s.replica.asked = true
		return number(0)
	case "eval":
		return v.eval(c, command, asking)
	case "cluster":
		return v.describe(c, strings.ToLower(command[1]))
	case "scan":
		if v.keyError != "" {
			return "-" + v.keyError + "\r\n"
		}
		return s.dataAt(c.port).scan(command)
	case "hset", "hdel", "hkeys", "hgetall", "hstrlen", "del", "persist", "pexpire":
		if refusal := v.refusal(c, command, asking); refusal != "" {
			return "-" + refusal + "\r\n"
		}
		if name == "hset" && v.isFull(s.dataAt(c.port)) {
			return oom
		}
		return s.dataAt(c.port).runOnKey(command)
	}
	return "-ERR unknown command '" + name + "'\r\n"
}

func hello(c *client, mode, role string) string {
	return pairs(append(bulks("version", "9.0.0", "mode", mode, "role", role, "proto"), number(3), bulk("id"), number(c.id))...)
}

var oom = "-" + masters.ErrFull.Error() + ".\r\n"

func (v *Valkey) isFull(d *dataset) bool { return v.full || (v.maxMemory > 0 && d.bytes > v.maxMemory) }

func isReplacement(command []string) bool {
	return command[0] == "eval" && command[1] == masters.ReplaceField("", "", "")[1]
}

// eval imitates the script of masters.ReplaceField. Any other script has no effect, and returns
// null.
func (v *Valkey) eval(c *client, command []string, asking bool) string {
	if !isReplacement(command) {
		return "_\r\n"
	}
	const allowedGrowth = 64
	hset, data := append([]string{"hset"}, command[3:]...), c.shard.dataAt(c.port)
	if refusal := v.refusal(c, hset, asking); refusal != "" {
		return "-" + refusal + "\r\n"
	}
	fits := func(stored string) bool { return len(hset[3]) <= len(stored)+allowedGrowth }
	if v.isFull(data) && !slices.ContainsFunc(slices.Collect(maps.Values(data.hashes[hset[1]])), fits) {
		return oom
	}
	return data.runOnKey(hset)
}

func (v *Valkey) nodeID(port int) string { return fmt.Sprintf("%s/%d", v.host, port) }

// describe answers CLUSTER NODES or CLUSTER SLOTS.
func (v *Valkey) describe(c *client, what string) string {
	var rows []string
	if what == "nodes" {
		for _, s := range v.shards {
			rows = append(rows, v.describeNode(c, s, s.ports[0]), v.describeNode(c, s, s.ports[1]))
		}
		return bulk(strings.Join(rows, "\n"))
	}
	node := func(port int) string { return array(bulk(v.host.String()), number(port), bulk(v.nodeID(port))) }
	for block, s := range v.owners {
		ports := s.portsSeenFrom(c.port)
		rows = append(rows, array(number(block*blockSlots), number((block+1)*blockSlots-1), node(ports[0]), node(ports[1])))
	}
	return array(rows...)
}

// describeNode returns the line of CLUSTER NODES for the server at a port of shard s.
func (v *Valkey) describeNode(c *client, s *shard, port int) string {
	flags, pingSent := "slave", 0
	if port == s.portsSeenFrom(c.port)[0] {
		flags = "master"
	}
	if s.isPartitioned(c.port, port) {
		pingSent = 1
	}
	state := fmt.Sprintf("%s - %d 0 %d connected", flags, pingSent, s.epochSeenFrom(c.port))
	if port != c.port {
		return fmt.Sprint(v.nodeID(port), " addr ", state)
	}
	line := fmt.Sprint(v.nodeID(port), " addr myself,", state)
	for block, owner := range v.owners {
		if owner == s {
			line += fmt.Sprint(" ", block)
		}
		switch m := v.moving[block]; {
		case m == nil || m.unaware == s:
		case s == owner:
			line += fmt.Sprintf(" [%d->-%s]", block, v.nodeID(m.target.portsSeenFrom(port)[0]))
		case s == m.target:
			line += fmt.Sprintf(" [%d-<-%s]", block, v.nodeID(owner.portsSeenFrom(port)[0]))
		}
	}
	return line
}

func blockOf(key string) int { return masters.Slot(key) / blockSlots }

// refusal returns the error with which the server rejects a command on a key, or "". Redirections
// follow the section on redirection and resharding in Valkey's Cluster specification.
func (v *Valkey) refusal(c *client, command []string, asking bool) string {
	key, isMaster := command[1], c.shard.isMaster(c.port)
	owner := v.owners[blockOf(key)]
	var target *shard
	if m := v.moving[blockOf(key)]; m != nil {
		target = m.target
	}
	switch {
	case v.keyError != "":
		return v.keyError
	case !v.isCluster && !isMaster && (command[0] == "hset" || command[0] == "hdel"):
		return "READONLY You can't write against a read only replica."
	case !v.isCluster, isMaster && asking && c.shard == target:
	case !isMaster || c.shard != owner:
		return fmt.Sprintf("MOVED %d %s:%d", masters.Slot(key), v.host, owner.portsSeenFrom(c.port)[0])
	case target != nil && owner.hashes[key] == nil:
		return fmt.Sprintf("ASK %d %s:%d", masters.Slot(key), v.host, target.ports[0])
	}
	return ""
}

// runOnKey runs a command on one key. Writes always reply 1 rather than the real count, which the
// tier ignores.
func (d *dataset) runOnKey(command []string) string {
	key, args := command[1], command[2:]
	fields := slices.Sorted(maps.Keys(d.hashes[key]))
	switch command[0] {
	case "hkeys":
		return array(bulks(fields...)...)
	case "hgetall":
		var items []string
		for _, field := range fields {
			items = append(items, bulks(field, d.hashes[key][field])...)
		}
		return pairs(items...)
	case "hstrlen":
		return number(len(d.hashes[key][args[0]]))
	case "hset":
		for pair := range slices.Chunk(args, 2) {
			d.change(key, pair[0], &pair[1])
		}
	case "hdel":
		for _, field := range args {
			d.change(key, field, nil)
		}
	case "del":
		d.remove(key)
	case "pexpire":
		if ms, _ := strconv.ParseInt(args[0], 10, 64); ms < 1<<40 {
			return "-ERR this stand-in has no TTLs\r\n"
		}
	}
	return number(1)
}

// scan implements SCAN with a slot number as the cursor, so that the cursor stays valid while keys
// are added and removed.
func (d *dataset) scan(command []string) string {
	from, _ := strconv.Atoi(command[1])
	count, _ := strconv.Atoi(command[len(command)-1])
	prefix := strings.TrimSuffix(command[3], "*")
	to := from + max(masters.Slots*count/(len(d.hashes)+1), 1)
	var keys []string
	for key := range d.hashes {
		if slot := masters.Slot(key); slot >= from && slot < to && strings.HasPrefix(key, prefix) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return array(bulk(strconv.Itoa(min(to, masters.Slots)%masters.Slots)), array(bulks(keys...)...))
}
