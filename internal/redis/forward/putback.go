// SPDX-License-Identifier: Apache-2.0

package forward

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"lateral/internal/base/borrow"
	"lateral/internal/base/valuecodec"
	"lateral/internal/redis/command"
	"lateral/internal/redis/wire"
)

// The primary may pop an item for a client whose host is temporarily partitioned. By the time the
// reply arrives, the client library has timed out and closed the connection. The client's host
// knows that nobody will get the item, so it pushes the item back.
//
// A pop within a transaction or script is not put back, because its other writes may depend on it.

// PromptReply is the time within which a reply is delivered even if the client seems to have hung
// up, because it may have closed only its sending side. It is shorter than a failover, which is
// enough to make some clients time out. It does not apply to a pop that may have blocked, because a
// worker may hang up at any time during that wait.
const PromptReply = 100 * time.Millisecond

// notePop records when the first of the pending pops was added. Other commands need no clock.
func (s *Sender) notePop(cmd *command.Command) {
	if s.firstPopAt.IsZero() && s.mayPutBack(cmd) {
		s.firstPopAt = time.Now()
	}
}

// mayPutBack reports whether cmd is a pop whose items the client wants. A client that has turned
// replies off uses a pop only to remove the item.
func (s *Sender) mayPutBack(cmd *command.Command) bool {
	return cmd.PutBack != nil && !s.client.Muted()
}

// hasLatePop reports whether a pending pop has waited for so long that its client may have gone.
func (s *Sender) hasLatePop() bool {
	return !s.firstPopAt.IsZero() && time.Since(s.firstPopAt) > PromptReply
}

// putBackIfAbandoned adds the items in a late reply to their keys again, if the client has hung up.
// It then returns true, and the connection is closing.
func (s *Sender) putBackIfAbandoned(target Target, units []Unit, reply []byte) (abandoned bool) {
	if !s.hasLatePop() || !s.client.Abandoned() {
		return false
	}
	s.putBack(target, units, reply)
	return true
}

// putBack handles the reply to units whose client has gone. It undoes the pops among them.
func (s *Sender) putBack(target Target, units []Unit, reply []byte) {
	var pushes [][][]byte
	outcomes := valuecodec.Reader{Rest: borrow.String(reply)}
	for ; outcomes.Rest != "" && len(units) > 0; units = units[1:] {
		o := readOutcome(&outcomes)
		s.applySideEffects(&o)
		if !units[0].Multi {
			pushes = s.appendUndo(pushes, units[0].Commands[0], o.reply)
		}
	}
	// Undo the last pop first, so that the items get their old order.
	slices.Reverse(pushes)
	s.sendUndo(target, pushes)
}

// PutBack adds the items in the reply of a pop to their key again. reply may also hold the replies of
// several pops that differ only in their count.
func (s *Sender) PutBack(target Target, pop [][]byte, reply string) {
	s.sendUndo(target, s.appendUndo(nil, pop, reply))
}

// sendUndo runs the commands that put items back, as one transaction.
func (s *Sender) sendUndo(target Target, pushes [][][]byte) {
	if len(pushes) == 0 {
		return
	}
	s.runner.Session.MayWait()
	ctx := s.runner.Session.Context()
	s.puttingBack = true
	request := s.encode(target, []Unit{{Multi: true, Commands: pushes}}, newBuffer)
	s.puttingBack = false
	reply, err := target.Repeat(ctx, ctx, request)
	for err == ErrImporting { // giving up would lose the items
		reply, err = target.Repeat(ctx, ctx, request)
	}
	if answer := firstOutcome(reply).reply; strings.Count(answer, "\r\n:") != len(pushes) {
		s.runner.Logger.Warn("an item that was popped for a disconnected client could not be put back",
			"key", wire.Excerpt(string(pushes[0][1])), "reply", wire.Excerpt(answer), "error", err)
	}
}

// appendUndo appends the command that pushes the items in a command's reply back, if there is one.
func (s *Sender) appendUndo(pushes [][][]byte, args [][]byte, reply string) [][][]byte {
	cmd := s.runner.Table.LookupValid(args)
	if cmd == nil || cmd.PutBack == nil {
		return pushes
	}
	if words := wordsOf(reply); len(words) > 0 {
		pushes = append(pushes, cmd.PutBack(args, words))
	}
	return pushes
}

// wordsOf returns the strings and doubles in the nested arrays and sets of a reply. It skips nulls, and
// returns nil if the reply has anything else.
func wordsOf(reply string) (words [][]byte) {
	for reply != "" {
		line, rest, _ := strings.Cut(reply[1:], "\r\n")
		switch size, _ := strconv.Atoi(line); {
		case reply[0] == '*', reply[0] == '~', reply[0] == '_', reply[0] == '$' && size == -1:
		case reply[0] == ',':
			words = append(words, []byte(line))
		case reply[0] == '$' && 0 <= size && size <= len(rest)-2:
			words, rest = append(words, []byte(rest[:size])), rest[size+2:]
		default:
			return nil
		}
		reply = rest
	}
	return words
}
