// SPDX-License-Identifier: Apache-2.0

package sentinel

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"lateral/internal/redis/wire"
)

// This file has the commands that libraries send when they connect. Many send the same handshake to a
// Sentinel as to a data port, and give up at the first error.

// clientOptions is what a connection has set with CLIENT.
type clientOptions struct {
	name, library, libraryVersion string
	tracking                      bool // has no effect, because the port has no keys
	repliesOff                    bool
	repliesToSkip                 int
}

// takeMuted reports whether CLIENT REPLY suppresses the reply to the current request.
func (o *clientOptions) takeMuted() bool {
	muted := o.repliesOff || o.repliesToSkip > 0
	o.repliesToSkip = max(o.repliesToSkip-1, 0)
	return muted
}

func setLabel(label *string, value []byte) error {
	if !isPrintable(string(value)) {
		return wire.Error("ERR Client names cannot contain spaces, newlines or special characters.")
	}
	*label = string(value[:min(len(value), maxNameLength)])
	return nil
}

// matches reports whether the arguments begin with the words, and have a number of further arguments.
// A negative number stands for any.
func matches(args [][]byte, words string, further int) bool {
	for word := range strings.FieldsSeq(words) {
		if len(args) == 0 || !wire.IsWord(args[0], word) {
			return false
		}
		args = args[1:]
	}
	return further < 0 || len(args) == further
}

func unknownSubcommand(command string, args [][]byte) error {
	if len(args) == 0 {
		return wrongArity(command)
	}
	return wire.Error(fmt.Sprintf("ERR unknown subcommand or wrong arguments for '%.64s'; this port only tells clients where to connect, and changes nothing. Try %s HELP.",
		args[0], strings.ToUpper(command)))
}

// writeHelp answers a HELP subcommand with a comma-separated list of subcommands.
func (s *session) writeHelp(subcommands string) {
	lines := strings.Split(subcommands, ", ")
	s.out.Array(len(lines))
	for _, line := range lines {
		s.out.Simple(line)
	}
}

// hello implements HELLO [protocol [AUTH user password] [SETNAME name]].
func (s *session) hello(args [][]byte) error {
	resp3 := s.out.RESP3
	if len(args) > 0 {
		version := string(args[0])
		if version != "2" && version != "3" {
			return wire.Error("NOPROTO unsupported protocol version")
		}
		resp3, args = version == "3", args[1:]
	}
	for len(args) > 0 {
		switch {
		case wire.IsWord(args[0], "auth") && len(args) >= 3:
			args = args[3:]
		case wire.IsWord(args[0], "setname") && len(args) >= 2:
			if err := setLabel(&s.options.name, args[1]); err != nil {
				return err
			}
			args = args[2:]
		default:
			return errSyntax
		}
	}
	s.out.RESP3 = resp3
	protocol := int64(2)
	if resp3 {
		protocol = 3
	}
	s.out.Map(6)
	s.writeFields("server", "redis", "version", s.server.config.RedisVersion)
	s.out.Bulk("proto")
	s.out.Int(protocol)
	s.out.Bulk("id")
	s.out.Int(s.id)
	s.writeFields("mode", "sentinel", "modules")
	s.out.Array(0)
	return nil
}

// clientCommand implements CLIENT. The port needs no login, so a connection can neither see nor affect
// other connections.
func (s *session) clientCommand(args [][]byte) error {
	o := &s.options
	tracking, redirect := "off", int64(-1)
	if o.tracking {
		tracking, redirect = "on", 0
	}
	switch {
	case matches(args, "id", 0):
		s.out.Int(s.id)
	case matches(args, "getname", 0):
		s.out.BulkOrNull(o.name, o.name != "")
	case matches(args, "info", 0), matches(args, "list", -1):
		s.out.Verbatim(fmt.Sprintf("id=%d addr=%s laddr=%s name=%s flags=N db=0 sub=%d psub=%d user=default lib-name=%s lib-ver=%s\n",
			s.id, s.conn.RemoteAddr(), s.conn.LocalAddr(), o.name, len(s.channels), len(s.patterns), o.library, o.libraryVersion))
	case matches(args, "getredir", 0):
		s.out.Int(redirect)
	case matches(args, "trackinginfo", 0):
		s.out.Map(3)
		s.out.Bulk("flags")
		s.out.Set(1)
		s.writeFields(tracking, "redirect")
		s.out.Int(redirect)
		s.out.Bulk("prefixes")
		s.out.Array(0)
	case matches(args, "help", 0):
		s.writeHelp("CACHING, CAPA, GETNAME, GETREDIR, ID, INFO, LIST, NO-EVICT, NO-TOUCH, REPLY, SETINFO, SETNAME, TRACKING, TRACKINGINFO")
	default:
		if err := o.set(args); err != nil {
			return err
		}
		s.out.OK()
	}
	return nil
}

// set implements the subcommands of CLIENT that answer OK.
func (o *clientOptions) set(args [][]byte) error {
	switch {
	case matches(args, "setname", 1):
		return setLabel(&o.name, args[1])
	case matches(args, "setinfo lib-name", 1):
		return setLabel(&o.library, args[2])
	case matches(args, "setinfo lib-ver", 1):
		return setLabel(&o.libraryVersion, args[2])
	case matches(args, "tracking on", -1), matches(args, "tracking off", -1):
		o.tracking = wire.IsWord(args[1], "on")
	case matches(args, "reply on", 0), matches(args, "reply off", 0):
		o.repliesOff, o.repliesToSkip = wire.IsWord(args[1], "off"), 0
	case matches(args, "reply skip", 0):
		o.repliesToSkip = 2 // this request's reply, and the next
	case matches(args, "caching", 1), matches(args, "capa", -1), matches(args, "no-evict", 1), matches(args, "no-touch", 1):
	default:
		return unknownSubcommand("client", args)
	}
	return nil
}

// aclCommand implements ACL. Every connection is the default user.
func (s *session) aclCommand(args [][]byte) error {
	switch {
	case matches(args, "whoami", 0):
		s.out.Bulk("default")
	case matches(args, "users", 0):
		s.out.Bulks([]string{"default"})
	case matches(args, "help", 0):
		s.writeHelp("USERS, WHOAMI")
	default:
		return unknownSubcommand("acl", args)
	}
	return nil
}

// commandArities lists the commands of the port, with their arities as COMMAND reports them.
var commandArities = map[string]int64{"acl": -2, "auth": -2, "client": -2, "command": -1, "hello": -1, "info": -1, "ping": -1,
	"psubscribe": -2, "punsubscribe": -1, "quit": -1, "role": 1, "sentinel": -2, "subscribe": -2, "unsubscribe": -1}

// describeCommands implements COMMAND.
func (s *session) describeCommands(args [][]byte) error {
	names := slices.Sorted(maps.Keys(commandArities))
	switch {
	case len(args) == 0, matches(args, "info", 0):
		s.out.Array(len(names))
		for _, name := range names {
			s.describeCommand(name)
		}
	case matches(args, "info", -1):
		s.out.Array(len(args) - 1)
		for _, name := range args[1:] {
			s.describeCommand(strings.ToLower(string(name)))
		}
	case matches(args, "count", 0):
		s.out.Int(int64(len(names)))
	case matches(args, "list", 0):
		s.out.Bulks(names)
	case matches(args, "docs", -1):
		s.out.Map(0)
	case matches(args, "help", 0):
		s.writeHelp("COUNT, DOCS, INFO, LIST")
	default:
		return unknownSubcommand("command", args)
	}
	return nil
}

func (s *session) describeCommand(name string) {
	arity, known := commandArities[name]
	if !known {
		s.out.Null()
		return
	}
	s.out.Array(10)
	s.out.Bulk(name)
	s.out.Int(arity)
	s.out.Set(1)
	s.out.Simple("fast")
	for range 3 { // the positions of keys
		s.out.Int(0)
	}
	s.out.Set(1)
	s.out.Simple("@fast")
	for range 3 { // tips, key specifications and subcommands
		s.out.Set(0)
	}
}
