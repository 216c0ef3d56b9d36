// SPDX-License-Identifier: Apache-2.0

package command

// A Permission holds what ACL rules need to know about a command or subcommand.
type Permission struct {
	Name       string // such as config|get
	Categories []string
	// FirstKey and OtherKeys are the access flags of the first key and of the remaining keys, as
	// COMMAND GETKEYSANDFLAGS reports them.
	FirstKey, OtherKeys string
}

// Permissions returns the Permission of the command, and of each of its subcommands including HELP.
func (cmd *Command) Permissions() (own Permission, subcommands []Permission) {
	first, others := cmd.flagsOfKeys()
	if cmd.Has(Container) {
		for _, sub := range append(cmd.subcommands(), cmd.subcommand("help")) {
			subcommands = append(subcommands, Permission{sub.lowerName, sub.categories(), first, others})
		}
	}
	return Permission{cmd.lowerName, cmd.categories(), first, others}, subcommands
}

// unknownToRules lists the unsupported commands that ACL rules must not mention. All hosts parse the
// same rules, and a host disables a user whose rules have a name that it does not accept.
const unknownToRules nameList = "lmovem blmovem sunioncard sdiffcard himport backup"

// IsRefused reports whether name is one of the unsupported commands listed in Refusals that ACL
// rules may mention.
func IsRefused(name string) bool { return refusalHint([]byte(name)) != "" && !unknownToRules.has(name) }

// A Guard applies a client's ACL rules and command renames to the commands that its scripts call.
type Guard interface {
	// Resolve returns the command for a request after applying rename-command, or nil. It may
	// replace args[0] with the command's real name.
	Resolve(args [][]byte) *Command
	Allows(cmd *Command, args [][]byte) bool
	// Admit returns an error if the client may not run the request. Unlike Allows, it records the
	// denial.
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

// Allows implements script.Host.
func (h *scriptHost) Allows(args [][]byte) (allowed, valid bool) {
	cmd := h.resolve(args)
	if cmd == nil || !cmd.AcceptsArgCount(len(args)) {
		return false, false
	}
	return h.runner.Guard == nil || h.runner.Guard.Allows(cmd, args), true
}
