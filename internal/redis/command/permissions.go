// SPDX-License-Identifier: Apache-2.0

package command

// A Permission is what ACL rules need to know of a command or a subcommand.
type Permission struct {
	Name       string // such as config|get
	Categories []string
	// The flags of its keys, as COMMAND GETKEYSANDFLAGS has them.
	FirstKey, OtherKeys string
}

// Permissions describes the command, and its subcommands with HELP.
func (cmd *Command) Permissions() (own Permission, subcommands []Permission) {
	first, others := cmd.flagsOfKeys()
	if cmd.Has(Container) {
		for _, sub := range append(cmd.subcommands(), cmd.subcommand("help")) {
			subcommands = append(subcommands, Permission{sub.lowerName, sub.categories(), first, others})
		}
	}
	return Permission{cmd.lowerName, cmd.categories(), first, others}, subcommands
}

// IsRefused reports whether a name is that of a command of Refusals.
func IsRefused(name string) bool { return refusalHint([]byte(name)) != "" }

// A Guard applies the restrictions of a client to the commands of its scripts.
type Guard interface {
	// Resolve is Table.Lookup after rename-command. It may replace args[0].
	Resolve(args [][]byte) *Command
	Allows(cmd *Command, args [][]byte) bool
	// Admit is Allows for a command that is to run. It records a denial.
	Admit(cmd *Command, args [][]byte) error
}

func (h *scriptHost) resolve(args [][]byte) *Command {
	if h.runner.Guard == nil {
		return h.runner.Table.Lookup(args[0])
	}
	return h.runner.Guard.Resolve(args)
}

func (h *scriptHost) permit(cmd *Command, args [][]byte) error {
	if h.runner.Guard == nil {
		return nil
	}
	return h.runner.Guard.Admit(cmd, args)
}

// Allows is that of script.Host.
func (h *scriptHost) Allows(args [][]byte) (allowed, valid bool) {
	cmd := h.resolve(args)
	if cmd == nil || !cmd.Takes(len(args)) {
		return false, false
	}
	return h.runner.Guard == nil || h.runner.Guard.Allows(cmd, args), true
}
