// SPDX-License-Identifier: Apache-2.0

package acl

import (
	"slices"
	"strings"
)

// A Selector allows a set of commands on a set of keys and channels, in a set of databases.
type Selector struct {
	commands  []string // rules in lower case; the first is +@all or -@all
	keys      []keyPattern
	channels  []string
	databases databaseRule

	// compile derives these fields from commands.
	allowed []bool // whether each command or subcommand is allowed, indexed by action.index
	// firstArguments holds the exceptions for commands that are otherwise forbidden. It maps an
	// action.index to the first arguments with which the command is allowed. For example, the rule
	// "+select|0" allows only SELECT 0.
	firstArguments map[int][]string
}

type keyPattern struct {
	glob   string
	grants access
}

var allKeys = keyPattern{"*", read | write}

func newSelector(allChannels bool) Selector {
	s := Selector{commands: []string{"-@all"}}
	if allChannels {
		s.channels = []string{"*"}
	}
	return s
}

func (s *Selector) clone() Selector {
	return Selector{commands: slices.Clone(s.commands), keys: slices.Clone(s.keys), channels: slices.Clone(s.channels), databases: s.databases}
}

func (s *Selector) hasAllKeys() bool     { return len(s.keys) == 1 && s.keys[0] == allKeys }
func (s *Selector) hasAllChannels() bool { return len(s.channels) == 1 && s.channels[0] == "*" }

func (s *Selector) apply(c *Catalog, rule string) error {
	switch lower(rule) {
	case "allkeys", "~*":
		s.keys = []keyPattern{allKeys}
	case "resetkeys":
		s.keys = nil
	case "allchannels", "&*":
		s.channels = []string{"*"}
	case "resetchannels":
		s.channels = nil
	case "allcommands", "+@all":
		s.commands = []string{"+@all"}
	case "nocommands", "-@all":
		s.commands = []string{"-@all"}
	case "alldbs":
		s.databases = databaseRule{}
	case "resetdbs":
		s.databases = databaseRule{limited: true}
	default:
		return s.add(c, rule)
	}
	return nil
}

func (s *Selector) add(c *Catalog, rule string) (err error) {
	if list, found := strings.CutPrefix(lower(rule), "db="); found {
		s.databases, err = parseDatabases(list)
		return err
	}
	switch rule[0] {
	case '~', '%':
		return s.addKeys(rule)
	case '&':
		return s.addChannels(rule[1:])
	case '+', '-':
		return s.addCommands(c, lower(rule))
	}
	return errSyntax
}

var accessByPrefix = map[string]access{"": read | write, "%r": read, "%w": write, "%rw": read | write, "%wr": read | write}

func (s *Selector) addKeys(rule string) error {
	prefix, glob, found := strings.Cut(rule, "~")
	added := keyPattern{glob, accessByPrefix[lower(prefix)]}
	switch {
	case s.hasAllKeys():
		return errAfterAllKeys
	case !found, added.grants == 0, hasBlank(glob):
		return errSyntax
	}
	if i := slices.IndexFunc(s.keys, func(p keyPattern) bool { return p.glob == glob }); i >= 0 {
		added.grants |= s.keys[i].grants
		s.keys[i] = added
	} else {
		s.keys = append(s.keys, added)
	}
	if added == allKeys {
		s.keys = []keyPattern{allKeys}
	}
	return nil
}

func (s *Selector) addChannels(glob string) error {
	switch {
	case s.hasAllChannels():
		return errAfterAllChannels
	case hasBlank(glob):
		return errSyntax
	case !slices.Contains(s.channels, glob):
		s.channels = append(s.channels, glob)
	}
	return nil
}

// addCommands adds a command rule. It drops the earlier rules for the same name and for its
// subcommands, which the new rule overrides.
func (s *Selector) addCommands(c *Catalog, rule string) error {
	if err := c.checkRule(rule); err != nil {
		return err
	}
	s.commands = slices.DeleteFunc(s.commands, func(old string) bool {
		rest, found := strings.CutPrefix(old[1:], rule[1:])
		return found && (rest == "" || rest[0] == '|')
	})
	s.commands = append(s.commands, rule)
	return nil
}

// compile evaluates the command rules from first to last, so that a later rule overrides an earlier
// rule.
func (s *Selector) compile(c *Catalog) {
	s.allowed, s.firstArguments = make([]bool, len(c.actions)), map[int][]string{}
	for _, rule := range s.commands {
		name, argument, hasArgument := strings.Cut(rule[1:], "|")
		if a := c.byName[name]; hasArgument && a != nil && len(a.subcommands) == 0 {
			s.firstArguments[a.index] = append(s.firstArguments[a.index], argument)
			continue
		}
		for _, a := range c.actions {
			if a.isNamedBy(rule[1:]) {
				s.allowed[a.index] = rule[0] == '+'
				delete(s.firstArguments, a.index)
			}
		}
	}
}

// Commands returns the selector's command rules.
func (s *Selector) Commands() []string { return slices.Clone(s.commands) }

// Keys returns the selector's key rules.
func (s *Selector) Keys() (rules []string) {
	prefixes := [...]string{read: "%R~", write: "%W~", read | write: "~"}
	for _, p := range s.keys {
		rules = append(rules, prefixes[p.grants]+p.glob)
	}
	return rules
}

// Channels returns the selector's channel rules.
func (s *Selector) Channels() (rules []string) {
	for _, glob := range s.channels {
		rules = append(rules, "&"+glob)
	}
	return rules
}

func (s *Selector) rules() []string {
	rules := s.Keys()
	if !s.hasAllChannels() {
		rules = append(rules, "resetchannels")
	}
	rules = append(rules, s.Channels()...)
	if s.databases.limited { // Redis would refuse the rule alldbs.
		rules = append(rules, s.Databases())
	}
	return append(rules, s.commands...)
}

// blanks holds the characters that separate words. Names and patterns are arbitrary bytes, so white
// space and letter case are defined only for ASCII.
const blanks = " \t\n\v\f\r\x00"

func hasBlank(text string) bool { return strings.ContainsAny(text, blanks) }

func words(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return strings.ContainsRune(blanks, r) })
}

func lower(text string) string {
	b := []byte(text)
	for i, c := range b {
		if 'A' <= c && c <= 'Z' {
			b[i] += 'a' - 'A'
		}
	}
	return string(b)
}
