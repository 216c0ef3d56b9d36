// SPDX-License-Identifier: Apache-2.0

package command

import (
	"slices"
	"strings"

	"lateral/internal/resp/wire"
)

// Describe is COMMAND with its subcommands.
func Describe(r *Runner, w *wire.Writer, args [][]byte) error {
	t := r.Table
	if len(args) == 1 {
		writeInfos(w, t.All())
		return nil
	}
	switch sub, rest := args[1], args[2:]; {
	case isWord(sub, "count") && len(rest) == 0:
		w.Int(int64(len(t.byName)))
	case isWord(sub, "list"):
		return listNames(w, t, rest)
	case isWord(sub, "info"):
		writeInfos(w, t.named(rest))
	case isWord(sub, "docs"):
		writeDocs(w, slices.DeleteFunc(t.named(rest), func(cmd *Command) bool { return cmd == nil }))
	case isWord(sub, "getkeys") && len(rest) > 1:
		return writeKeys(w, t, rest)
	default:
		return ErrSubcommand
	}
	return nil
}

// named returns the commands with some names, nil for an unknown one; or all if there are no names.
func (t *Table) named(names [][]byte) []*Command {
	if len(names) == 0 {
		return t.All()
	}
	commands := make([]*Command, len(names))
	for i, name := range names {
		commands[i] = t.Lookup(name)
	}
	return commands
}

// listNames is COMMAND LIST, which includes subcommands.
func listNames(w *wire.Writer, t *Table, options [][]byte) error {
	selected, err := parseFilter(options)
	if err != nil {
		return err
	}
	var found []string
	for _, cmd := range t.byName {
		name := cmd.lowerName
		if selected(name, cmd) {
			found = append(found, name)
		}
		for _, sub := range cmd.Subcommands() {
			if full := name + "|" + sub; selected(full, cmd) {
				found = append(found, full)
			}
		}
	}
	slices.Sort(found)
	w.Bulks(found)
	return nil
}

// parseFilter reads [FILTERBY PATTERN|ACLCAT|MODULE value].
func parseFilter(options [][]byte) (func(name string, cmd *Command) bool, error) {
	if len(options) == 0 {
		return func(string, *Command) bool { return true }, nil
	}
	if len(options) != 3 || !isWord(options[0], "filterby") {
		return nil, ErrSyntax
	}
	switch by, value := options[1], strings.ToLower(text(options[2])); {
	case isWord(by, "pattern"):
		return func(name string, _ *Command) bool { return MatchGlob(value, name) }, nil
	case isWord(by, "aclcat"):
		return func(_ string, cmd *Command) bool { return cmd.inCategory(value) }, nil
	case isWord(by, "module"): // there are none
		return func(string, *Command) bool { return false }, nil
	}
	return nil, ErrSyntax
}

// inCategory answers for the ACL categories of Redis that follow from the table.
func (cmd *Command) inCategory(category string) bool {
	switch category {
	case "read":
		return cmd.Has(ReadOnly) && !cmd.Has(Script)
	case "write":
		return cmd.Has(Write) && !cmd.Has(Script)
	}
	return category == cmd.Category
}

// reportedFlags are those that COMMAND INFO shows, besides fast.
var reportedFlags = []struct {
	flag Flag
	name string
}{{ReadOnly, "readonly"}, {Write, "write"}, {DenyOOM, "denyoom"}, {NoAuth, "no_auth"}, {NoMulti, "no_multi"}}

func writeInfos(w *wire.Writer, commands []*Command) {
	w.Array(len(commands))
	for _, cmd := range commands {
		if cmd == nil {
			w.NullArray()
		} else {
			writeInfo(w, cmd)
		}
	}
}

// writeInfo writes name, arity, flags, keys, and empty lists for what the table does not have.
func writeInfo(w *wire.Writer, cmd *Command) {
	var flags []string
	for _, f := range reportedFlags {
		if cmd.Has(f.flag) {
			flags = append(flags, f.name)
		}
	}
	if !cmd.TouchesData() {
		flags = append(flags, "fast")
	}
	w.Array(10)
	w.Bulk(cmd.lowerName)
	w.Int(int64(cmd.Arity))
	w.Set(len(flags))
	for _, name := range flags {
		w.Simple(name)
	}
	w.Int(int64(cmd.Keys.First)) // clients ask for movable keys with COMMAND GETKEYS
	w.Int(int64(cmd.Keys.Last))
	w.Int(int64(cmd.Keys.Step))
	for range 4 { // categories, tips, key specifications, subcommands
		w.Array(0)
	}
}

func writeDocs(w *wire.Writer, commands []*Command) {
	w.Map(len(commands))
	for _, cmd := range commands {
		w.Bulk(cmd.lowerName)
		w.Map(1)
		w.Bulk("summary")
		w.Bulk(cmd.Summary)
	}
}

// writeKeys is COMMAND GETKEYS.
func writeKeys(w *wire.Writer, t *Table, request [][]byte) error {
	cmd := t.Lookup(request[0])
	switch {
	case cmd == nil:
		return wire.Error("ERR Invalid command specified")
	case !cmd.Takes(len(request)):
		return wire.Error("ERR Invalid number of arguments specified for command")
	case !cmd.Keys.Any():
		return wire.Error("ERR The command has no key arguments")
	}
	keys := slices.Collect(cmd.Keys.In(request))
	w.Array(len(keys))
	for _, key := range keys {
		w.Bytes(key)
	}
	return nil
}
