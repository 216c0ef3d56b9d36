// SPDX-License-Identifier: Apache-2.0

package command

import (
	"slices"
	"strings"

	"lateral/internal/redis/wire"
)

// This file implements COMMAND INFO and COMMAND GETKEYS.

// subcommand returns a Command that describes one subcommand. It serves only as a description, and
// cannot be run.
func (cmd *Command) subcommand(name string) *Command {
	sub := &Command{Flags: cmd.Flags &^ Container, Summary: cmd.Summary, Category: cmd.Category, parent: cmd}
	sub.lowerName = cmd.lowerName + "|" + name
	sub.Arity = arityOfSubcommand(sub.lowerName)
	sub.admin = adminCommands.has(sub.lowerName)
	if cmd.Keys.Any() && sub.Arity != 2 {
		sub.Keys = Keys{First: 2, Last: 2, Step: 1}
	} else {
		sub.Flags &^= ReadOnly | Write
	}
	request := [][]byte{nil, []byte(name)}
	if cmd.ChangesLibraries(request) {
		sub.Flags |= Write
	}
	if cmd.AddsLibraries(request) {
		sub.Flags |= DenyOOM
	}
	return sub
}

// subcommands returns the rows of all subcommands.
func (cmd *Command) subcommands() (rows []*Command) {
	for _, name := range cmd.Subcommands() {
		rows = append(rows, cmd.subcommand(name))
	}
	return rows
}

// lookupDescription returns the row for a name of the form "command" or "command|subcommand", or
// nil if there is none.
func (t *Table) lookupDescription(name []byte) *Command {
	first, sub, isSub := strings.Cut(strings.ToLower(text(prefix(name, maxEcho))), "|")
	cmd := t.Lookup([]byte(first))
	switch {
	case cmd == nil || !isSub:
		return cmd
	case slices.Contains(cmd.Subcommands(), sub):
		return cmd.subcommand(sub)
	}
	return nil
}

// A trait is a name that a reply may list, such as a flag or a category, together with whether it
// applies.
type trait struct {
	name    string
	applies bool
}

func applicableNames(traits []trait) (names []string) {
	for _, t := range traits {
		if t.applies {
			names = append(names, t.name)
		}
	}
	return names
}

// accesses reports whether COMMAND INFO shows a data access flag, such as Write, for the command.
// Redis shows no such flags for scripts. For a command with subcommands, it shows them on the
// subcommands instead.
func (cmd *Command) accesses(flag Flag) bool { return cmd.Has(flag) && !cmd.Has(Script|Container) }

// changesKeys reports whether COMMAND INFO shows the command as a write. That includes MIGRATE,
// which lacks the flag Write because it removes keys by issuing other commands.
func (cmd *Command) changesKeys() bool {
	return cmd.accesses(Write) || (cmd.Category == "keyspace" && cmd.Has(MayReplicate))
}

func (cmd *Command) blocks() bool { return cmd.Has(Blocking) || waitingCommands.has(cmd.lowerName) }

func (cmd *Command) hasMovableKeys() bool {
	return !cmd.Has(Container) && (cmd.Keys.NumKeys != 0 || cmd.Keys.Find != nil || cmd.Has(Indirect))
}

func (cmd *Command) reportedFlags() []string {
	return applicableNames([]trait{
		{"write", cmd.changesKeys()},
		{"readonly", (cmd.Has(ReadOnly) && !cmd.Has(Container)) || cmd.lowerName == "lolwut"},
		{"denyoom", cmd.accesses(DenyOOM)},
		{"admin", cmd.admin},
		{"pubsub", cmd.Category == "pubsub" && !cmd.Has(Container)},
		{"noscript", cmd.Has(NoScript) && !cmd.Has(Container)},
		{"blocking", cmd.blocks()},
		{"fast", cmd.Has(Fast)},
		{"no_auth", cmd.Has(NoAuth)},
		{"no_multi", cmd.Has(NoMulti)},
		{"movablekeys", cmd.hasMovableKeys()},
	})
}

// categories returns the command's ACL categories, as Redis reports them.
func (cmd *Command) categories() []string {
	// A command that requires a subcommand does nothing on its own, and PUBSUB HELP only prints
	// text. Both are only in the category @slow.
	if (cmd.Has(Container) && cmd.Arity != -1) || cmd.lowerName == "pubsub|help" {
		return []string{"slow"}
	}
	names := applicableNames([]trait{
		{"read", cmd.accesses(ReadOnly)},
		{"write", cmd.changesKeys()},
		{cmd.Category, cmd.Category != ""},
		{"admin", cmd.admin},
		{"fast", cmd.Has(Fast)},
		{"slow", !cmd.Has(Fast)},
		{"blocking", cmd.blocks()},
		{"dangerous", cmd.admin || dangerousCommands.has(cmd.lowerName)},
	})
	name, _, _ := strings.Cut(cmd.lowerName, "|")
	for _, further := range extraCategories {
		if further.commands.has(name) {
			names = append(names, further.name)
		}
	}
	return names
}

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

func writeWords(w *wire.Writer, before string, words []string) {
	w.Set(len(words))
	for _, word := range words {
		w.Simple(before + word)
	}
}

func writeInfo(w *wire.Writer, cmd *Command) {
	w.Array(10)
	w.Bulk(cmd.lowerName)
	w.Int(int64(cmd.Arity))
	writeWords(w, "", cmd.reportedFlags())
	fixed := cmd.Keys
	if fixed.Usual != 0 {
		fixed = Keys{First: fixed.Usual, Last: fixed.Usual, Step: 1}
	}
	w.Int(int64(fixed.First))
	w.Int(int64(fixed.Last))
	w.Int(int64(fixed.Step))
	writeWords(w, "@", cmd.categories())
	w.Set(0) // command tips, which only Redis Cluster clients use
	specs := cmd.keySpecs()
	w.Set(len(specs))
	for _, spec := range specs {
		spec.write(w)
	}
	writeInfos(w, cmd.subcommands())
}

// A keySpec is a key specification in COMMAND INFO. It describes where a group of keys is in a
// request, and how the command accesses them.
type keySpec struct {
	flags string
	// index is the position of the first key, or of the key count. It is 0 if only COMMAND GETKEYS
	// can find the keys.
	index int
	// counted means that the argument at index is the number of keys. Otherwise the field last
	// gives the position of the last key. That position is relative to index, or counts from the
	// end of the request if it is negative.
	counted    bool
	last, step int
}

// keySpecs returns the key specifications of a command or subcommand.
func (cmd *Command) keySpecs() (specs []keySpec) {
	k, named := &cmd.Keys, cmd
	if cmd.parent != nil {
		named = cmd.parent
	}
	first, others := named.flagsOfKeys()
	relative := func(from int) int {
		if k.Last < 0 {
			return k.Last
		}
		return k.Last - from
	}
	// The keys at fixed positions need two specifications if the first key is accessed differently
	// from the rest, as in RENAME.
	switch {
	case k.First == 0:
	case first == others || k.First == k.Last:
		specs = append(specs, keySpec{flags: first, index: k.First, last: relative(k.First), step: k.Step})
	default:
		second := k.First + k.Step
		specs = append(specs, keySpec{flags: first, index: k.First, step: 1},
			keySpec{flags: others, index: second, last: relative(second), step: k.Step})
	}
	if cmd.hasMovableKeys() {
		specs = append(specs, keySpec{flags: others, index: k.NumKeys, counted: true})
	}
	return specs
}

// A namedNumber is an entry of a map of numbers.
type namedNumber struct {
	name  string
	value int
}

func (spec keySpec) write(w *wire.Writer) {
	search := func(name, kind string, numbers ...namedNumber) {
		w.Bulk(name)
		w.Map(2)
		w.Bulk("type")
		w.Bulk(kind)
		w.Bulk("spec")
		w.Map(len(numbers))
		for _, n := range numbers {
			w.Bulk(n.name)
			w.Int(int64(n.value))
		}
	}
	w.Map(3)
	w.Bulk("flags")
	writeWords(w, "", strings.Fields(spec.flags))
	if spec.index == 0 {
		search("begin_search", "unknown")
		search("find_keys", "unknown")
		return
	}
	search("begin_search", "index", namedNumber{"index", spec.index})
	if spec.counted {
		search("find_keys", "keynum", namedNumber{"keynumidx", 0}, namedNumber{"firstkey", 1}, namedNumber{"keystep", 1})
	} else {
		search("find_keys", "range", namedNumber{"lastkey", spec.last}, namedNumber{"keystep", spec.step}, namedNumber{"limit", 0})
	}
}

// writeKeys implements COMMAND GETKEYS, or COMMAND GETKEYSANDFLAGS if withFlags is set.
func writeKeys(w *wire.Writer, t *Table, request [][]byte, withFlags bool) error {
	cmd := t.Lookup(request[0])
	switch {
	case cmd == nil:
		return wire.Error("ERR Invalid command specified")
	case !cmd.Keys.Any():
		return wire.Error("ERR The command has no key arguments")
	case !cmd.AcceptsArgCount(len(request)):
		return wire.Error("ERR Invalid number of arguments specified for command")
	}
	flags, others := cmd.flagsOfKeys()
	// The flags of SET depend on its options: a plain SET does not read the old value.
	if cmd.Overwrites != nil && cmd.Overwrites(request) && flags == "RW access update" {
		flags = "OW update"
	}
	keys := slices.Collect(cmd.Keys.In(request))
	w.Array(len(keys))
	for _, key := range keys {
		if !withFlags {
			w.Bytes(key)
			continue
		}
		w.Array(2)
		w.Bytes(key)
		writeWords(w, "", strings.Fields(flags))
		flags = others
	}
	return nil
}
