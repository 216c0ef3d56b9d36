// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"errors"
	"slices"
	"time"

	"lateral/internal/base/borrow"
	"lateral/internal/db/replication"
	"lateral/internal/redis/command"
	"lateral/internal/redis/forward"
)

// The reply to a pop of the primary's own client waits for the commit, which takes long if a host has
// just failed. If the client has hung up by then, its items are put back. Package forward does the same
// for the clients of other hosts.

// notePop records when the first pop was held. Other commands need no clock.
func (h *heldRequests) notePop(cmd *command.Command) {
	if cmd.PutBack != nil && h.firstPopAt.IsZero() {
		h.firstPopAt = time.Now()
	}
}

// hasLatePop reports whether a held pop has waited for so long that its client may have gone. h may be nil.
func (h *heldRequests) hasLatePop() bool {
	return h != nil && !h.firstPopAt.IsZero() && time.Since(h.firstPopAt) > forward.PromptReply
}

// acceptIfPrompt reports whether no held pop is late. If so, none will be put back even if more time passes,
// so the caller can send the replies without the risk of blocking. h may be nil.
func (h *heldRequests) acceptIfPrompt() (prompt bool) {
	prompt = !h.hasLatePop()
	if prompt && h != nil {
		h.firstPopAt = time.Time{}
	}
	return prompt
}

// putBackIfAbandoned undoes the committed pops among the held requests, if they are late and the client has
// hung up. It then drops all replies and returns true, and the connection is closing. result is the result
// of the commit.
func (c commitWait) putBackIfAbandoned(held *heldRequests, result error) (abandoned bool) {
	client := c.client
	if !held.hasLatePop() || !(forwardClient{client}).Abandoned() {
		return false
	}
	defer client.session.Restore(client.session.Selection())
	// Undo the last pop first, so that the items get their old order.
	for _, r := range slices.Backward(held.list) {
		if r.command == nil || r.command.PutBack == nil || r.span.Term == nil {
			continue
		}
		committed := result == nil
		if errors.Is(result, replication.ErrDeposed) {
			committed, _ = r.span.Fate()
		}
		if committed {
			// The requests of a series pop from the same end of one key, so they are undone together.
			client.session.Restore(r.state.selected)
			client.sender.PutBack(client.server.primary, held.argsOf(&r)[0], borrow.String(client.out.B[r.from:r.to]))
		}
	}
	client.out.Truncate(0)
	client.mutedFrom, client.restart.state = 0, nil
	return true
}
