// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"bytes"
	"context"
	"fmt"
	"strconv"
	"strings"

	"lateral/internal/cluster/mesh/bus"
	"lateral/internal/redis/command"
	"lateral/internal/redis/wire"
)

// A subcommand describes one subcommand of CLIENT. minWords and maxWords count "CLIENT" and the
// subcommand's name too. If maxWords is 0, there is no upper bound.
type subcommand struct {
	minWords, maxWords int
	run                func(c *client, args [][]byte) error // receives the words after the subcommand's name
	// the part that runs on every host; nil if the subcommand is purely local
	onHost hostAction
}

// A hostAction is the part of a CLIENT subcommand that runs on each host. caller is the client that
// sent the command, or nil on the other hosts.
type hostAction func(s *Server, caller *client, args [][]byte) (result string, err error)

func (sub subcommand) takes(words int) bool {
	return words >= sub.minWords && (sub.maxWords == 0 || words <= sub.maxWords)
}

// runOnAllHosts runs the action on this host and on all peers, and returns the sum of their numeric
// results.
func (part hostAction) runOnAllHosts(c *client, name string, args [][]byte) (sum int64, err error) {
	own, err := part(c.server, c, args)
	if err != nil {
		return 0, err
	}
	replies, err := askPeers(c, name, args)
	for _, reply := range append(replies, bus.Reply{Text: own}) {
		n, _ := strconv.ParseInt(reply.Text, 10, 64) // an empty reply counts as 0
		sum += n
	}
	return sum, err
}

var clientSubcommands = map[string]subcommand{
	"id":           {minWords: 2, maxWords: 2, run: runClientID},
	"getname":      {minWords: 2, maxWords: 2, run: runClientGetName},
	"setname":      {minWords: 3, maxWords: 3, run: runClientSetName},
	"setinfo":      {minWords: 4, maxWords: 4, run: runClientSetInfo},
	"info":         {minWords: 2, maxWords: 2, run: runClientInfo},
	"list":         {minWords: 2, run: runClientList, onHost: listClients},
	"kill":         {minWords: 3, run: runClientKill, onHost: killClients},
	"tracking":     {minWords: 3, run: runClientTracking},
	"trackinginfo": {minWords: 2, maxWords: 2, run: runClientTrackingInfo},
	"caching":      {minWords: 3, maxWords: 3, run: runClientCaching},
	"getredir":     {minWords: 2, maxWords: 2, run: runClientGetRedir},
	"no-evict":     {minWords: 3, maxWords: 3, run: ignoreSwitch},
	"no-touch":     {minWords: 3, maxWords: 3, run: ignoreSwitch},
	"capa":         {minWords: 3, run: runClientCapa},
	"reply":        {minWords: 3, maxWords: 3, run: runClientReply},
	"pause":        {minWords: 3, maxWords: 4, run: runClientPause, onHost: pauseClients},
	"unpause":      {minWords: 2, maxWords: 2, run: runClientUnpause, onHost: unpauseClients},
	"unblock":      {minWords: 3, maxWords: 4, run: runClientUnblock, onHost: unblockClient},
}

func clientSubcommand(args [][]byte) subcommand {
	return clientSubcommands[strings.ToLower(string(args[1][:min(len(args[1]), 32)]))]
}

func runClient(c *client, args [][]byte) error {
	sub := clientSubcommand(args)
	if sub.run == nil || !sub.takes(len(args)) {
		return command.ErrSubcommand
	}
	return sub.run(c, args[2:])
}

// setsReplyOrCaching reports whether a request is CLIENT REPLY or CLIENT CACHING, which clients send in the
// middle of their pipelines.
func setsReplyOrCaching(args [][]byte) bool {
	return len(args) > 1 && (wire.IsWord(args[1], "reply") || wire.IsWord(args[1], "caching"))
}

func runClientID(c *client, _ [][]byte) error {
	c.out.Int(int64(c.id))
	return nil
}

func runClientGetName(c *client, _ [][]byte) error {
	name := c.name.String()
	c.out.BulkOrNull(name, name != "")
	return nil
}

const errClientName = wire.Error("ERR Client names cannot contain spaces, newlines or special characters.")

// maxLabel limits the length of a client's name, library name and library version, which are kept
// for the whole connection.
const maxLabel = 1 << 10

func isValidLabel(text []byte) bool {
	return len(text) <= maxLabel && !bytes.ContainsFunc(text, func(r rune) bool { return r < '!' || r > '~' })
}

func setLabel(w *wire.Writer, l *atomicString, text []byte, invalid error) error {
	if !isValidLabel(text) {
		return invalid
	}
	l.set(string(text))
	w.OK()
	return nil
}

func runClientSetName(c *client, args [][]byte) error {
	return setLabel(&c.out, &c.name, args[0], errClientName)
}

func runClientSetInfo(c *client, args [][]byte) error {
	const invalid = " cannot contain spaces, newlines or special characters."
	switch {
	case wire.IsWord(args[0], "lib-name"):
		return setLabel(&c.out, &c.libName, args[1], wire.Error("ERR lib-name"+invalid))
	case wire.IsWord(args[0], "lib-ver"):
		return setLabel(&c.out, &c.libVersion, args[1], wire.Error("ERR lib-ver"+invalid))
	}
	return wire.Error(fmt.Sprintf("ERR Unrecognized option '%.64s'", args[0]))
}

// ignoreSwitch accepts and ignores ON or OFF, for Redis options that have no effect in Lateral.
func ignoreSwitch(c *client, args [][]byte) error {
	if !wire.IsWord(args[0], "on") && !wire.IsWord(args[0], "off") {
		return command.ErrSyntax
	}
	c.out.OK()
	return nil
}

// runClientCapa accepts any capability. Valkey's only capability lets a replica redirect the client,
// which no host needs to do.
func runClientCapa(c *client, _ [][]byte) error {
	c.out.OK()
	return nil
}

// runClientUnblock implements CLIENT UNBLOCK id [TIMEOUT|ERROR].
func runClientUnblock(c *client, args [][]byte) error {
	n, err := hostAction(unblockClient).runOnAllHosts(c, "unblock", args)
	c.out.Int(n)
	return err
}

func unblockClient(s *Server, _ *client, args [][]byte) (count string, err error) {
	cause := context.Canceled
	switch {
	case len(args) == 1, wire.IsWord(args[1], "timeout"):
	case wire.IsWord(args[1], "error"):
		cause = command.ErrUnblocked
	default:
		return "", wire.Error("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")
	}
	id, err := command.ParseInt(args[0])
	if err != nil {
		return "", err
	}
	var cancel *context.CancelCauseFunc
	if other := s.client(uint64(id)); other != nil {
		cancel = other.unblock.Swap(nil)
	}
	if cancel == nil {
		return "0", nil
	}
	(*cancel)(cause)
	return "1", nil
}

// A replyMode is the state of CLIENT REPLY.
type replyMode byte

const (
	replyOn       replyMode = iota
	replyOff                // no request is answered
	replySkipNext           // the next request is not answered
	replySkipping           // the request whose reply is skipped is running
)

// runClientReply implements CLIENT REPLY ON|OFF|SKIP.
func runClientReply(c *client, args [][]byte) error {
	switch mode := args[0]; {
	case c.session.Transaction().Active():
		return wire.Error("ERR CLIENT REPLY is not possible within a transaction: each of its commands needs a reply")
	case wire.IsWord(mode, "on"):
		c.replyMode = replyOn
		c.out.OK()
	case wire.IsWord(mode, "off"):
		c.replyMode = replyOff
	case !wire.IsWord(mode, "skip"):
		return command.ErrSyntax
	case c.replyMode != replyOff:
		c.replyMode = replySkipNext
	}
	return nil
}

// dispatchMuted executes a request under CLIENT REPLY OFF or SKIP, and drops its reply.
// Confirmations of subscriptions are still sent. If the request is left pending for another host,
// c.sender drops the reply when it arrives.
func (c *client) dispatchMuted(args [][]byte) {
	c.mutedFrom = len(c.out.B)
	if c.replyMode == replySkipNext {
		c.replyMode = replySkipping
	}
	c.dispatch(args)
	// The reply mode must not change while commands are pending, and SKIP ends with this request.
	if c.replyMode == replySkipping {
		c.sender.Flush()
	}
	cmd := c.counters.command
	confirmation := cmd != nil && cmd.Has(command.IgnoresReplyMode)
	if c.replyMode != replyOn && !confirmation {
		c.out.Truncate(c.mutedFrom)
	}
	if c.replyMode == replySkipping {
		c.replyMode = replyOn
	}
}
