// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"fmt"
	"math"

	"lateral/internal/redis/command"
	"lateral/internal/redis/wire"
)

// A request or reply that exceeds its part of the clients' share borrows from the room that data has left. It may
// have that room divided by the copies that it causes.
const (
	// The buffer, the message to the primary, the frames from it, the log, the queue for the disk, and the value.
	requestCopies = 6
	// The buffer. The other half is for the node's own bursts.
	replyCopies = 2
	// On either host the buffer, and the message.
	forwardedCopies = 4
)

const (
	// With maxmemory 0 a reply may borrow so many times the node's data, which RESP spells out at more length than
	// memory does. A longer one repeats values, by which a short request could take all of the machine's memory.
	replyPerData     = 4
	maxUnlimitedLoan = 8 << 30
	// maxForwardedReply fits a message of the order.
	maxForwardedReply = 3 << 29
)

func (s *Server) isUnlimited() bool { return s.config.Limit != nil && s.budget.share.Load() == 0 }

func (s *Server) loanFor(copies int64) int {
	used, unused := s.space.Memory()
	loan := unused / copies
	if s.isUnlimited() {
		loan = min(replyPerData*used, maxUnlimitedLoan)
	}
	return int(min(loan, math.MaxInt/2))
}

func (s *Server) requestLoan() int {
	if s.isUnlimited() {
		return wire.MaxRequest
	}
	return min(s.loanFor(requestCopies), wire.MaxRequest)
}

func (s *Server) replyLoan() int     { return s.loanFor(replyCopies) }
func (s *Server) forwardedLoan() int { return min(s.loanFor(forwardedCopies), maxForwardedReply) }

// hasRoomFor reports whether a reply fits, once other clients have made room.
func (s *Server) hasRoomFor(size int) bool {
	share := s.budget.share.Load()
	return share == 0 || int64(size) <= share || int64(size-s.replyLoan()) <= share
}

// A splice is a stored string that is sent from where it lies, at an offset of the pending replies.
type splice struct {
	at   int
	text string
}

// replyWithoutRoom answers a read whose reply cannot be held. GET needs no copy, so a string that was stored
// while there was room can be read when memory is full.
func replyWithoutRoom(c *client, cmd *command.Command, args [][]byte, size int) {
	if !cmd.RepliesWithString || c.replyMode != replyOn {
		c.fail(wire.NoRoomForValue(size))
		return
	}
	v := c.session.Lookup(c.session.Key(args[1]))
	text, err := v.Text()
	switch {
	case err != nil:
		c.fail(err)
	case !v.Found():
		c.out.Null()
	default:
		c.out.B = fmt.Appendf(c.out.B, "$%d\r\n\r\n", len(text))
		c.splice = splice{len(c.out.B) - len("\r\n"), text}
	}
}

// write sends the pending replies up to the end of a string.
func (s splice) write(c *client) {
	c.write(c.out.B[:s.at], false) // a failure shows at the rest
	c.server.counts.out.Add(int64(len(s.text)))
	c.output.addShared(s.text)
	c.out.B = c.out.B[s.at:]
}
