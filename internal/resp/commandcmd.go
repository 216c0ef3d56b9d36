// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"maps"
	"slices"
	"strings"
)

// runCommand is COMMAND with its subcommands.
func (c *client) runCommand(args [][]byte) {
	names := slices.Sorted(maps.Keys(c.f.table))
	switch {
	case len(args) == 1:
		c.out.Array(len(names))
		for _, n := range names {
			c.describe(c.f.table[n])
		}
	case isWord(args[1], "count") && len(args) == 2:
		c.out.Int(int64(len(names)))
	case isWord(args[1], "list") && len(args) == 2:
		c.listCommands(func(string, *command) bool { return true })
	case isWord(args[1], "list") && len(args) == 5 && isWord(args[2], "filterby"):
		c.filterCommands(args[3], strings.ToLower(string(args[4])))
	case isWord(args[1], "list") && len(args) > 2:
		c.out.Error(errSyntax)
	case isWord(args[1], "info") && len(args) == 2:
		c.out.Array(len(names))
		for _, n := range names {
			c.describe(c.f.table[n])
		}
	case isWord(args[1], "info"):
		c.out.Array(len(args) - 2)
		for _, a := range args[2:] {
			c.describe(c.f.table.lookup(a))
		}
	case isWord(args[1], "docs"):
		c.docs(args[2:], names)
	case isWord(args[1], "getkeys") && len(args) > 3:
		c.getKeys(args[2:])
	default:
		c.otherwise(args)
	}
}

// listCommands answers with the names that fit, including those of subcommands.
func (c *client) listCommands(fits func(name string, cmd *command) bool) {
	var found []string
	for _, cmd := range c.f.table {
		name := strings.ToLower(cmd.name)
		if fits(name, cmd) {
			found = append(found, name)
		}
		for _, s := range cmd.subcommands() {
			if s = name + "|" + s; fits(s, cmd) {
				found = append(found, s)
			}
		}
	}
	slices.Sort(found)
	c.out.Array(len(found))
	for _, n := range found {
		c.out.Bulk(n)
	}
}

// filterCommands is COMMAND LIST FILTERBY.
func (c *client) filterCommands(by []byte, what string) {
	switch {
	case isWord(by, "pattern"):
		c.listCommands(func(name string, _ *command) bool { return matches(what, name) })
	case isWord(by, "aclcat"):
		c.listCommands(func(_ string, cmd *command) bool { return slices.Contains(c.f.categories(cmd), what) })
	case isWord(by, "module"): // there are none
		c.out.Array(0)
	default:
		c.out.Error(errSyntax)
	}
}

// categories returns the ACL categories of Redis that a command belongs to, as far as they
// follow from this table.
func (f *Front) categories(cmd *command) (all []string) {
	switch {
	case cmd.flags&scripted != 0 || cmd.name == "SCRIPT":
		return []string{"scripting"}
	case cmd.flags&readonly != 0:
		all = append(all, "read")
	case cmd.flags&write != 0:
		all = append(all, "write")
	}
	return append(all, f.category[cmd.name])
}

// describe writes a command as COMMAND INFO does: name, arity, flags, keys, and empty lists
// for what this table does not have.
func (c *client) describe(cmd *command) {
	if cmd == nil {
		c.out.NullArray()
		return
	}
	flags := []string{}
	for _, f := range []struct {
		has  bool
		name string
	}{{cmd.flags&readonly != 0, "readonly"}, {cmd.flags&write != 0, "write"}, {cmd.flags&noAuth != 0, "no_auth"}, {cmd.flags&noMulti != 0, "no_multi"}, {cmd.flags&(gated|alone) == 0, "fast"}} {
		if f.has {
			flags = append(flags, f.name)
		}
	}
	c.out.Array(10)
	c.out.Bulk(strings.ToLower(cmd.name))
	c.out.Int(int64(cmd.arity))
	c.out.Set(len(flags))
	for _, f := range flags {
		c.out.Simple(f)
	}
	if cmd.first < 0 { // they are movable: ask for them with COMMAND GETKEYS
		for range 3 {
			c.out.Int(0)
		}
	} else {
		c.out.Int(int64(cmd.first))
		c.out.Int(int64(cmd.last))
		c.out.Int(int64(cmd.step))
	}
	for range 4 { // categories, tips, key specifications, subcommands
		c.out.Array(0)
	}
}

func (c *client) docs(args [][]byte, names []string) {
	if len(args) > 0 {
		names = nil
		for _, a := range args {
			if cmd := c.f.table.lookup(a); cmd != nil {
				names = append(names, cmd.name)
			}
		}
	}
	c.out.Map(len(names))
	for _, n := range names {
		c.out.Bulk(strings.ToLower(n))
		c.out.Map(1)
		c.out.Bulk("summary")
		c.out.Bulk(c.f.table[n].does)
	}
}

func (c *client) getKeys(args [][]byte) {
	cmd := c.f.table.lookup(args[0])
	if cmd == nil {
		c.out.Error("ERR Invalid command specified")
		return
	}
	if !cmd.takes(len(args)) {
		c.out.Error("ERR Invalid number of arguments specified for command")
		return
	}
	keys := slices.Collect(cmd.keys(args))
	if cmd.first == 0 && cmd.flags&moreKeys == 0 {
		c.out.Error("ERR The command has no key arguments")
		return
	}
	c.out.Array(len(keys))
	for _, i := range keys {
		c.out.Bytes(args[i])
	}
}
