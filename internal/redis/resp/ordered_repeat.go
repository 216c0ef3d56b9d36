// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"encoding/binary"
	"slices"
	"time"

	"lateral/internal/base/borrow"
	"lateral/internal/base/valuecodec"
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
)

// A primary that was only silent for a moment may find that it has been deposed, and that its clients' last writes were
// undone. Those clients should see a pause and no error. So a request is kept until its commit, and is sent to the new
// primary if it turns out to have had no effect.

const (
	// maxRepeatBytes limits the requests that are kept for one commit.
	maxRepeatBytes = 1 << 20
	// maxRepeatAge is the age up to which a request is repeated. After a longer wait, the client has probably timed out
	// and retried elsewhere.
	maxRepeatAge = 5 * time.Second
)

// A keptRequest describes how to repeat the requests of a heldReply.
type keptRequest struct {
	command  *command.Command // nil if the requests were not kept
	selected *keyspace.Database
	from, to int          // the encoded requests in heldReplies.requests
	tx       *transaction // the transaction of an EXEC
	login    *login
	resp3    bool
}

// transactionOf returns a copy of the client's transaction if cmd is EXEC, which is about to reset it.
func (c commitWait) transactionOf(cmd *command.Command) *transaction {
	if !cmd.Has(command.Executes) {
		return nil
	}
	return new(c.client.tx)
}

// keep stores a request, and the further requests of its series, for the reply that was held last.
func (c commitWait) keep(cmd *command.Command, args [][]byte, series [][][]byte, tx *transaction) {
	held := c.client.held
	from := len(held.requests)
	fits := held.appendRequest(args)
	for i := 0; fits && i < len(series); i++ {
		fits = held.appendRequest(series[i])
	}
	if fits {
		held.list[len(held.list)-1].kept = keptRequest{cmd, c.client.session.Database(), from, len(held.requests), tx, c.client.access.login.Load(), c.client.out.RESP3}
	}
}

func (h *heldReplies) appendRequest(args [][]byte) (fits bool) {
	b := binary.AppendUvarint(h.requests, uint64(len(args)))
	for _, arg := range args {
		if len(b)+len(arg) > maxRepeatBytes {
			return false
		}
		b = valuecodec.AppendText(b, borrow.String(arg))
	}
	h.requests = b
	return true
}

// mayRepeat reports whether the refused requests can run again without overtaking any other request of the client.
func (c commitWait) mayRepeat(refused []heldReply) bool {
	client, all := c.client, c.client.held.list
	isLast := refused[0].from == all[len(all)-len(refused)].from
	isKept := !slices.ContainsFunc(refused, func(r heldReply) bool {
		return r.kept.command == nil || r.kept.selected != client.session.Database() || r.kept.login != client.access.login.Load() ||
			r.kept.resp3 != client.out.RESP3 || (r.kept.tx != nil && !r.kept.tx.runnable())
	})
	if hasHungUp(client.conn) {
		return false
	}
	isRecent := client.server.uptime()-client.waits.arrived < maxRepeatAge
	return isLast && isKept && isRecent && !client.sender.Pending() && !client.closing && client.out.Rest.At == 0 && client.replyMode == replyOn
}

// repeat sends the refused requests to the primary, and replaces their replies with the new ones.
func (c commitWait) repeat(refused []heldReply) {
	client := c.client
	replies, requests, next := slices.Clone(client.out.B), string(client.held.requests), 0
	c.release()
	client.out.Truncate(0)
	client.sender.Repeating = true
	defer func() { client.sender.Repeating = false }()
	for _, r := range refused {
		// Other replies, such as those of MULTI and its queued commands, must follow the replies before them.
		if next < r.from {
			client.sender.Flush()
			client.out.B = append(client.out.B, replies[next:r.from]...)
		}
		c.resend(&r.kept, requests[r.kept.from:r.kept.to])
		next = r.to
	}
	client.sender.Flush()
	if !client.closing {
		client.out.B = append(client.out.B, replies[next:]...)
	}
}

func (c commitWait) resend(kept *keptRequest, requests string) {
	sender, primary := c.client.sender, c.client.server.primary
	if kept.tx != nil {
		sender.AddTransaction(primary, &kept.tx.watched, kept.tx.queued)
		return
	}
	for in := (valuecodec.Reader{Rest: requests}); in.Rest != ""; {
		args := make([][]byte, in.Uvarint())
		for i := range args {
			args[i] = []byte(in.Text())
		}
		sender.Add(primary, kept.command, args)
	}
}
