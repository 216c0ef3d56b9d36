// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"fmt"

	"lateral/internal/redis/command"
	"lateral/internal/redis/script"
	"lateral/internal/redis/wire"
)

func connectionCommands() []command.Command {
	const anyTime = connectionFlags | command.NoAuth | command.Subscriber | command.NoQueue
	const container = connectionFlags | command.Container
	return []command.Command{
		{Name: "HELLO", Arity: -1, Flags: connectionFlags | command.Negotiates | command.NoAuth, Control: onClient(runHello),
			Usage: "[2|3 [AUTH user password] [SETNAME name]]", Summary: "selects the protocol version"},
		{Name: "AUTH", Arity: -2, Flags: connectionFlags | command.NoAuth, Control: onClient(runAuth),
			Usage: "[user] password", Summary: "authenticates the connection; without a user name, as the user default"},
		{Name: "QUIT", Arity: -1, Flags: anyTime, Control: onClient(runQuit),
			Summary: "closes the connection"},
		{Name: "RESET", Arity: 1, Flags: anyTime, Control: onClient(runReset),
			Summary: "resets the connection's state"},
		{Name: "CLIENT", Arity: -2, Flags: container | command.NoPause, Control: onClient(runClient), OnlySetsState: setsReplyOrCaching,
			Usage: "ID|INFO|LIST|KILL|SETNAME|GETNAME|SETINFO|TRACKING|CACHING|TRACKINGINFO|GETREDIR|" +
				"REPLY|PAUSE|UNPAUSE|UNBLOCK|NO-EVICT|NO-TOUCH|CAPA …",
			Summary: "manages client connections and client-side caching"},
		{Name: "COMMAND", Arity: -1, Flags: serverFlags | command.Container, Control: command.Describe,
			Usage: "[COUNT|LIST|INFO|DOCS|GETKEYS|GETKEYSANDFLAGS …]", Summary: "describes the commands"},
		{Name: "CONFIG", Arity: -2, Flags: container | command.Configures, Control: onClient(runConfig),
			Usage: "GET|SET|REWRITE|RESETSTAT …", Summary: "reads settings, and changes them for all hosts"},
		{Name: "INFO", Arity: -1, Flags: serverFlags | command.DescribesCluster, Control: runInfo,
			Usage: "[section …]", Summary: "returns information and statistics about the server"},
	}
}

func runQuit(c *client, _ [][]byte) error {
	c.out.OK()
	c.closing = true
	return nil
}

func runReset(c *client, _ [][]byte) error {
	c.tx = transaction{}
	c.server.subscribers.removeAll(c)
	c.subscribed.Store(false)
	c.server.monitors.leave(c)
	c.stopTracking()
	c.session.Reset()
	c.name.set("")
	c.replyMode, c.readsReplicas = replyOn, false
	c.setProtocol(false)
	c.access.setAuthenticated(c.access.logInAsDefault())
	c.out.Simple("RESET")
	return nil
}

func (c *client) setProtocol(resp3 bool) {
	c.out.RESP3 = resp3
	c.pushes.setProtocol(resp3)
}

func (c *client) protocolVersion() int64 {
	if c.out.RESP3 {
		return 3
	}
	return 2
}

func runHello(c *client, args [][]byte) error {
	version := c.protocolVersion()
	if len(args) > 1 {
		var ok bool
		version, ok = wire.ParseInt(args[1])
		if !ok {
			return wire.Error("ERR Protocol version is not an integer or out of range")
		}
	}
	if version != 2 && version != 3 {
		return wire.Error("NOPROTO unsupported protocol version")
	}
	// HELLO may authenticate the client, so apply its options before checking for a login.
	name, named, err := applyHelloOptions(c, args[min(len(args), 2):])
	if err != nil {
		return err
	}
	if !c.authenticated {
		return wire.Error("NOAUTH HELLO must be called with the client already authenticated, otherwise the " +
			"HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and select the " +
			"RESP protocol version at the same time")
	}
	if named {
		c.name.set(name)
	}
	c.setProtocol(version == 3)
	writeHello(&c.out, c.id, version, redisModeFor(c))
	return nil
}

// applyHelloOptions parses the options of HELLO. It authenticates the client if AUTH is given, and
// returns the name from SETNAME.
func applyHelloOptions(c *client, options [][]byte) (name string, named bool, err error) {
	var credentials [][]byte
	for len(options) > 0 {
		switch {
		case wire.IsWord(options[0], "auth") && len(options) > 2:
			credentials = options[1:3]
			options = options[3:]
		case wire.IsWord(options[0], "setname") && len(options) > 1:
			if !isValidLabel(options[1]) {
				return "", false, errClientName
			}
			name, named = string(options[1]), true
			options = options[2:]
		default:
			return "", false, wire.Error(fmt.Sprintf("ERR Syntax error in HELLO option '%.64s'", options[0]))
		}
	}
	if credentials != nil {
		err = c.access.authenticate(credentials[0], credentials[1])
	}
	return name, named, err
}

// redisVersion is the version reported to clients. It is at least 7.4, because Jedis enables
// client-side caching only from that version on. Reporting it does not make any client rely on
// other features of Redis 7.1 to 7.4.
const redisVersion = script.RedisVersion

func writeHello(w *wire.Writer, id uint64, protocol int64, mode string) {
	w.Map(7)
	w.Bulk("server")
	w.Bulk("redis")
	w.Bulk("version")
	w.Bulk(redisVersion)
	w.Bulk("proto")
	w.Int(protocol)
	w.Bulk("id")
	w.Int(int64(id))
	w.Bulk("mode")
	w.Bulk(mode)
	w.Bulk("role")
	w.Bulk("master")
	w.Bulk("modules")
	w.Array(0)
}
