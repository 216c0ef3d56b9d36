// SPDX-License-Identifier: Apache-2.0

package acl

import "fmt"

// A ruleFault describes what is wrong with a rule. Clients and their tests compare these texts with
// Redis's.
type ruleFault string

func (f ruleFault) Error() string { return string(f) }

const (
	errSyntax               ruleFault = "Syntax error"
	errUnknownName          ruleFault = "Unknown command or category name in ACL"
	errArgumentOfSubcommand ruleFault = "Allowing first-arg of a subcommand is not supported"
	errNoSuchPassword       ruleFault = "The password you are trying to remove from the user does not exist"
	errHash                 ruleFault = "The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters"
	errAfterAllKeys         ruleFault = "Adding a pattern after the * pattern has no effect; use 'resetkeys' to start with an empty list of patterns"
	errAfterAllChannels     ruleFault = "Adding a pattern after the * pattern has no effect; use 'resetchannels' to start with an empty list of channels"
	errDatabaseRange        ruleFault = "The provided database ID is out of range"
	errUnmatched            ruleFault = "Unmatched parenthesis in acl selector"
	errName                 ruleFault = "Usernames can't contain spaces or null characters"
	errTooLarge             ruleFault = "The rules of a user are limited to 64 KiB and 64 selectors"
)

// A RuleError identifies the rule that was rejected. Its message does not quote the rule, which may
// contain a password.
type RuleError struct {
	Rule   string
	Number int // the rule's position in the list, starting at 1
	Fault  error
}

func (e *RuleError) Error() string { return fmt.Sprintf("rule %d: %v", e.Number, e.Fault) }
