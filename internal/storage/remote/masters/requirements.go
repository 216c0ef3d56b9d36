// SPDX-License-Identifier: Apache-2.0

package masters

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// requiredCommands lists each command that a backing tier sends, with arguments for a trial run
// that leaves no data behind. K is replaced by a key under the prefix. Connecting also needs HELLO,
// and SELECT for a database other than 0.
var requiredCommands = []string{"ping", "info server", "scan 0 COUNT 1", "hset K f v", "hkeys K", "hgetall K", "hstrlen K f", "persist K", "hdel K f", "del K"}

// clusterCommands lists the commands that the tier sends only to a Cluster. Denied tries them in
// this order. ASKING must not be last, or it would affect the next real command on the connection.
var clusterCommands = []string{"asking", "cluster|slots", "cluster|nodes"}

// The tier works without these commands, and uses each only in some set-ups.
const (
	waitNeed = "wait 0 1"      // if a master has replicas; see RequestAcks
	evalNeed = "eval return 0" // if a master has a maxmemory; see ReplaceField
)

func ruleFor(trial string) string { return "+" + strings.Fields(trial)[0] }

func isOptional(rule string) bool { return rule == ruleFor(waitNeed) || rule == ruleFor(evalNeed) }

// Permissions returns the rules of an ACL that allow what a backing tier sends.
func Permissions() string {
	rules := "+hello +select"
	for _, trial := range slices.Concat(requiredCommands, []string{waitNeed, evalNeed}, clusterCommands) {
		rules += " " + ruleFor(trial)
	}
	return rules
}

// Denied tries each command that the tier needs on one master, and returns the ACL rules that would
// allow the refused commands, such as "+wait". The master's INFO determines which optional commands
// are tried.
func (c *Client) Denied(ctx context.Context, addr string, info Info) (rules []string) {
	trials, layout := slices.Clone(requiredCommands), c.Layout()
	if layout.Mode == "sentinel" || len(layout.Nodes) > len(layout.Masters) || info.Number("connected_slaves") > 0 {
		trials = append(trials, waitNeed)
	}
	if info.Number("maxmemory") > 0 {
		trials = append(trials, evalNeed)
	}
	if layout.Mode == "cluster" {
		trials = append(trials, clusterCommands...)
	}
	fill := strings.NewReplacer("K", c.KeyInSlot(layout.LastSlot(addr))+"trial", "|", " ")
	var commands []Command
	for _, trial := range trials {
		commands = append(commands, strings.Fields(fill.Replace(trial)))
	}
	for i, reply := range c.exchange(ctx, endpoint{addr, forBatches}, c.maxWait(), commands...) {
		switch {
		case Is(reply.Err, "NOPERM") && strings.Contains(reply.Err.Error(), "to access"):
			rules = append(rules, "~"+c.Prefix+":*")
		case IsDenied(reply.Err):
			rules = append(rules, ruleFor(trials[i]))
		}
	}
	return slices.Compact(rules)
}

// IsDenied reports whether the ACL forbids a command, or the server does not have it.
func IsDenied(err error) bool {
	return Is(err, "NOPERM") || (err != nil && strings.Contains(err.Error(), "unknown command"))
}

// Info is the text of INFO. It is "" if the server has refused that command.
type Info string

// Info sends INFO to one master.
func (c *Client) Info(ctx context.Context, addr string) Info {
	return c.Send(ctx, addr, Command{"INFO"})[0].Info()
}

// Info returns the text of a reply to INFO.
func (r *Reply) Info() Info { return Info(r.text()) }

// Field returns the value of a field, or "" if it is missing.
func (i Info) Field(name string) string {
	_, value, _ := strings.Cut(string(i), "\n"+name+":")
	value, _, _ = strings.Cut(value, "\r")
	return strings.Clone(value)
}

// Number returns the value of a numeric field, or 0 if it is missing.
func (i Info) Number(name string) uint64 {
	n, _ := strconv.ParseUint(i.Field(name), 10, 64)
	return n
}

// CheckPolicy returns an error if the master evicts keys when it is full. addr is used in the
// message.
func (i Info) CheckPolicy(addr string) error {
	policy := i.Field("maxmemory_policy")
	if policy == "" || policy == "noeviction" || i.Field("maxmemory") == "0" {
		return nil
	}
	return fmt.Errorf("%s has maxmemory-policy %s, and would drop keys", addr, policy)
}

// Examine returns an error unless the servers are suitable as a backing tier. It also returns a
// warning about settings that risk losing keys. Call Discover first.
func (c *Client) Examine(ctx context.Context) (warning string, _ error) {
	layout := c.Layout()
	for _, addr := range c.Addrs {
		if err := c.checkBelongs(ctx, addr, layout); err != nil {
			return "", err
		}
	}
	var volatile, advised []string
	for _, addr := range layout.Masters {
		info, key := c.Info(ctx, addr), c.KeyInSlot(layout.LastSlot(addr))+"trial"
		rules := c.Denied(ctx, addr, info)
		if slices.ContainsFunc(rules, func(rule string) bool { return !isOptional(rule) }) {
			return "", fmt.Errorf("%s refuses commands that the tier needs; add %s to the ACL of its user", addr, strings.Join(rules, " "))
		}
		advised = append(advised, rules...)
		if err := info.CheckPolicy(addr); err != nil {
			return "", fmt.Errorf("%w; set it to noeviction", err)
		}
		err := FirstError(c.Send(ctx, addr, Command{"HSET", key, "f", "v"}, Command{"HDEL", key, "f"}))
		// Accept a full master, since "lateral tier on --replace" may free memory. Also accept a
		// redirection, which means that the test key's slot has just moved.
		if err != nil && !IsFull(err) && !Is(err, "MOVED", "ASK") {
			return "", fmt.Errorf("a master refuses writes: %w", err)
		}
		if info.Field("aof_enabled") == "0" {
			volatile = append(volatile, addr)
		}
	}
	var warnings []string
	if len(volatile) > 0 {
		warnings = append(warnings, "appendonly is off on "+strings.Join(volatile, ", ")+", so a crash there loses the keys since the last snapshot")
	}
	if count := c.sentinelCount(); count > len(c.Addrs) {
		warnings = append(warnings, fmt.Sprintf("list all %d Sentinels, because a partition can hide a failover from some of them", count))
	}
	if len(advised) > 0 {
		slices.Sort(advised)
		warnings = append(warnings, "add "+strings.Join(slices.Compact(advised), " ")+" to the ACL of Valkey's user")
	}
	return strings.Join(warnings, "; "), nil
}

// checkBelongs returns an error if a configured address is not part of the deployment that layout
// describes. A Cluster node that is down cannot be checked, and is accepted.
func (c *Client) checkBelongs(ctx context.Context, addr string, layout *Layout) error {
	if addr != c.Addrs[0] && layout.Mode == "standalone" {
		return errors.New("the addresses are several servers that do not form a Cluster; list only the master, by an address that follows its failovers")
	}
	if layout.Mode != "cluster" {
		return nil
	}
	own, err := c.layoutAt(ctx, addr)
	if errors.Is(err, ErrDown) {
		return nil
	}
	if err != nil || !slices.ContainsFunc(own.Nodes, func(node string) bool { return slices.Contains(layout.Nodes, node) }) {
		return fmt.Errorf("%s is not in the Cluster of %s; list the nodes of one Cluster", addr, layout.Masters[0])
	}
	return nil
}
