// SPDX-License-Identifier: Apache-2.0

package acl

import (
	"slices"
	"strings"

	"lateral/internal/redis/command"
	"lateral/internal/redis/wire"
)

// Categories lists the ACL categories, as ACL CAT reports them.
var Categories = strings.Fields(`keyspace read write set sortedset list hash string bitmap hyperloglog geo stream pubsub admin
	fast slow blocking dangerous connection transaction scripting`)

// unsupportedNames lists the categories and subcommands of Redis and Valkey that rules may mention
// although Lateral does not have them. Unsupported commands are listed in command.Refusals.
var unsupportedNames = strings.Fields(`@array @bloom @cms @cuckoo @json @search @tdigest @timeseries @topk client|import-source
	config|rewrite module|load module|loadex module|unload script|debug script|show`)

// A Catalog holds the commands and subcommands that rules can refer to. It is immutable.
type Catalog struct {
	actions []*action
	// byName is keyed by the lower-case name used in rules. Commands are also keyed by their
	// upper-case Command.Name.
	byName map[string]*action
}

// An action is a command or subcommand that a rule can allow or forbid.
type action struct {
	command.Permission
	index       int // the position in Catalog.actions
	parent      *action
	subcommands []*action
	// first is the access that the action needs to its first key, and rest is the access that it
	// needs to the remaining keys.
	first, rest access
}

// An access is a set of rights to a key. A command that needs no rights, such as EXISTS, still
// needs a key pattern that matches the key.
type access uint8

const (
	read access = 1 << iota
	write
)

func accessOf(keyFlags string) (needed access) {
	for flag := range strings.FieldsSeq(keyFlags) {
		switch flag {
		case "access":
			needed |= read
		case "insert", "update", "delete":
			needed |= write
		}
	}
	return needed
}

// NewCatalog builds the catalog for a command table. The catalog can be used with any table that
// has the same commands.
func NewCatalog(t *command.Table) *Catalog {
	c := &Catalog{byName: map[string]*action{}}
	for _, cmd := range t.All() {
		own, subcommands := cmd.Permissions()
		a := c.add(own, nil)
		c.byName[cmd.Name] = a
		for _, sub := range subcommands {
			a.subcommands = append(a.subcommands, c.add(sub, a))
		}
	}
	return c
}

func (c *Catalog) add(p command.Permission, parent *action) *action {
	a := &action{Permission: p, index: len(c.actions), parent: parent, first: accessOf(p.FirstKey), rest: accessOf(p.OtherKeys)}
	c.actions, c.byName[p.Name] = append(c.actions, a), a
	return a
}

// InCategory returns the names of the commands and subcommands of a category.
func (c *Catalog) InCategory(category string) (names []string) {
	for _, a := range c.actions {
		if slices.Contains(a.Categories, category) {
			names = append(names, a.Name)
		}
	}
	return names
}

// actionOf returns the action that a request performs. For an unknown subcommand, it returns the
// parent command's action and false.
func (c *Catalog) actionOf(cmd *command.Command, args [][]byte) (_ *action, known bool) {
	a := c.byName[cmd.Name]
	if len(a.subcommands) == 0 || len(args) < 2 {
		return a, true
	}
	for _, sub := range a.subcommands {
		if wire.IsWord(args[1], sub.Name[len(a.Name)+1:]) {
			return sub, true
		}
	}
	return a, false
}

// checkRule validates a command rule such as "+get" or "-@write". The rule must be in lower case.
func (c *Catalog) checkRule(rule string) error {
	target := rule[1:]
	name, argument, hasArgument := strings.Cut(target, "|")
	category, isCategory := strings.CutPrefix(target, "@")
	switch {
	case c.byName[target] != nil, slices.Contains(unsupportedNames, target), isCategory && slices.Contains(Categories, category):
		return nil
	case hasBlank(target):
		return errUnknownName
	case command.IsRefused(name):
		return nil
	case !hasArgument, rule[0] == '-':
		return errUnknownName
	}
	// The only form left is "+command|argument", which allows a command with one specific first
	// argument. The command must not have subcommands, or be a subcommand.
	switch a := c.byName[target[:strings.LastIndex(target, "|")]]; {
	case a == nil, len(a.subcommands) > 0:
		return errUnknownName
	case a.parent != nil:
		return errArgumentOfSubcommand
	case argument == "":
		return errSyntax
	}
	return nil
}

// isNamedBy reports whether a rule's target (the rule without its + or -) covers the action,
// through its name, its parent command or one of its categories.
func (a *action) isNamedBy(target string) bool {
	if category, isCategory := strings.CutPrefix(target, "@"); isCategory {
		return category == "all" || slices.Contains(a.Categories, category)
	}
	return target == a.Name || (a.parent != nil && target == a.parent.Name)
}
