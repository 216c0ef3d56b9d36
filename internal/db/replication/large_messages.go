// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"errors"
	"fmt"
	"math"
	"time"

	"lateral/cache"
	"lateral/internal/base/valuecodec"
)

// A host checks its own memory before it allocates a large request or reply, and skips one that does not fit.
//
// A skipped request has not run, so its origin is told that the primary lacks the memory. A skipped reply is harder,
// because the request has run. That is harmless if the request only reads. Otherwise the outcome is lost, and the call
// ends in doubt. To keep that rare, the primary refuses a command before it takes effect if the reply would not fit
// into the memory that the origin has announced (Request.OriginRoom).

const (
	// minCheckedSize is the size from which a message is checked.
	minCheckedSize = 1 << 20
	// replyCopies is how often a reply exists on its origin: as a message, and in the buffer of the client.
	replyCopies = 2
	// declinedForMemory is the body of a reply with statusUnsuited. A build that does not know it ignores the body,
	// and so still learns that the request has not run.
	declinedForMemory = "memory"
	// A request that was declined for memory is sent again so often, each time after a pause.
	declineRetries, declinePause = 5, 200 * time.Millisecond
)

// A NoMemoryError ends a call that has had no effect, because a host had no memory for the request or its reply.
type NoMemoryError struct{ Bytes int }

func (e NoMemoryError) Error() string {
	return fmt.Sprintf("%v: a host has no room for a message of %d MiB", cache.ErrMemory, e.Bytes>>20)
}

func (NoMemoryError) Unwrap() error { return cache.ErrMemory }

// errReplySkipped must not wrap cache.ErrMemory, which tells callers that nothing has changed.
var errReplySkipped = fmt.Errorf("%w: this host has no memory for the reply", cache.ErrInDoubt)

// SetReadOnly supplies the test by which this host recognizes its own requests that cannot change anything. The test
// is called under the lock of the Order, and only for a reply that does not fit.
func (cs *Calls) SetReadOnly(s Service, test func(payload string) bool) {
	cs.core.mu.Lock()
	defer cs.core.mu.Unlock()
	cs.readOnly[s] = test
}

// AdmitMessage returns why this host refuses a message of a size that begins with head. It may wait for the collector.
// After a refusal the caller skips the message, and calls ReceiveRefused instead of Receive.
func (o *Replicator) AdmitMessage(head string, size int) (refusal error) {
	if size < minCheckedSize || !o.HasViews() {
		return nil
	}
	in := valuecodec.Reader{Rest: head}
	kind, id := in.Byte(), in.Uvarint64()
	needed := size
	if kind == replyMessage {
		needed = min(size, math.MaxInt/replyCopies) * replyCopies
	}
	switch err := o.host.Copy.Admit(needed); {
	case err == nil:
		return nil
	case kind == replyMessage:
		return o.Calls.refusalOfReply(id, size, needed)
	}
	return NoMemoryError{needed}
}

// refusalOfReply returns the error that ends a call whose reply does not fit, or nil if the reply is taken anyway.
func (cs *Calls) refusalOfReply(id uint64, size, needed int) error {
	cs.core.mu.Lock()
	defer cs.core.mu.Unlock()
	c := cs.sent[id]
	switch {
	case c == nil: // the call has ended
		return errReplySkipped
	case cs.readOnly[c.service] != nil && cs.readOnly[c.service](stringOf(c.payload)):
		return NoMemoryError{needed}
	case c.service == barrier: // it has the outcomes of earlier writes, and maxAccountBytes bounds it
		return nil
	case size <= maxInlinePayload: // using the reserve below the system's limit is better than losing a popped job
		return nil
	}
	return errReplySkipped
}

// ReceiveRefused handles a message that AdmitMessage has refused. It needs only the head, and does not keep that.
func (o *Replicator) ReceiveRefused(from cache.NodeID, head string, refusal error) error {
	var then callbacks
	o.mu.Lock()
	defer o.unlock(&then)
	m := o.MemberList.members[from]
	in := valuecodec.Reader{Rest: head}
	kind, id := in.Byte(), in.Uvarint64()
	switch {
	case m == nil || m.link == nil || !m.replicates || in.Bad != "":
		return errMessage
	case kind == requestMessage:
		o.declineForMemory(m, id, in.Uvarint64())
	case kind == replyMessage:
		o.Calls.handleSkippedReply(m, id, refusal, &then)
	default: // no other message is that large
		return errMessage
	}
	o.probes.clearIfAnswered(m)
	return nil
}

// declineForMemory answers a request that was skipped. If it was meant for another primary, its origin sends it again.
func (o *Replicator) declineForMemory(origin *member, id, epochNumber uint64) {
	s, body := statusUnsuited, declinedForMemory
	if !o.state.Acting || o.state.EpochNumber != epochNumber {
		s, body = statusNotRun, ""
	}
	origin.link.Send(append(appendReplyHead(nil, id, s, 0), body...), true)
}

// handleDeclineForMemory sends a request again a few times before it fails. On a busy primary the memory is mostly held
// by other large requests, which finish within moments.
func (cs *Calls) handleDeclineForMemory(c *Call, then *callbacks) {
	c.declines++
	if c.declines > declineRetries {
		cs.finish(c, nil, NoMemoryError{len(c.payload)}, then)
		return
	}
	cs.resend(c, then)
	c.at = time.Now().Add(declinePause) // sendWaiting counts its pause from this time
}

func (cs *Calls) handleSkippedReply(from *member, id uint64, refusal error, then *callbacks) {
	c := cs.sent[id]
	if c == nil || c.link != from.link || c.answered {
		return
	}
	if errors.Is(refusal, cache.ErrInDoubt) {
		cs.core.config.Logger.Warn("this host has no memory for the reply to a command that may have written, so its client is not answered")
	}
	cs.finish(c, nil, refusal, then)
}
