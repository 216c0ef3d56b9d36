// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"strings"
	"sync"

	"lateral/internal/db/replication/replica"
)

// minValueRefBytes is the length from which a value is not sent back to the host that it came from.
// That host gets a reference into its own request instead; see replica.ValueRef.
const minValueRefBytes = 256

// A valueRefSource locates the values of changes in the payload of the running request. It only
// compares bytes, so it needs no knowledge of commands, and is correct even for a change that the
// request did not cause.
type valueRefSource struct {
	// mu guards the fields below. It is needed because a change that is merged from a peer in
	// another mode is logged without the command lock.
	mu sync.Mutex
	// feed streams the log to the host that sent the running request. It is nil if no request is
	// running, or if its values have to be sent in full.
	feed    *replica.Feed
	request uint64
	payload string
	from    int // the offset in payload just after the last value found
}

// beginValueRefs is called before a request runs, so that the log sent back to the requesting host
// can refer to values in the request instead of repeating them. If it returns true, the caller must
// call endValueRefs afterwards.
func (e *Executor) beginValueRefs(r *Request) (begun bool) {
	// A host that is not in sync does not wait for the log before it finishes a request, so it may
	// drop the payload before the reference arrives.
	if len(r.Payload) < minValueRefBytes || r.Local() || !e.core.View().IsInSync(r.node) {
		return false
	}
	feed := e.lead.feedForValueRefs(r)
	if feed == nil {
		return false
	}
	s := &e.valueRefs
	s.mu.Lock()
	defer s.mu.Unlock()
	s.feed, s.request, s.payload, s.from = feed, r.id, stringOf(r.Payload), 0
	return true
}

func (e *Executor) endValueRefs() {
	e.valueRefs.mu.Lock()
	defer e.valueRefs.mu.Unlock()
	e.valueRefs.feed, e.valueRefs.payload = nil, ""
}

func (l *Lead) feedForValueRefs(r *Request) *replica.Feed {
	l.core.mu.Lock()
	defer l.core.mu.Unlock()
	f := l.replicas[r.node]
	if f == nil || f.member == nil || f.member.link != r.link {
		return nil
	}
	return f.feed
}

// note is called for a put that was logged at index. If the value occurs in the running request,
// the requesting host is sent a reference to it instead of the bytes. Only a small window after the
// previous value is searched, so the total cost stays linear.
func (s *valueRefSource) note(index uint64, value string) {
	const window, probe = 1 << 10, 64
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.feed == nil {
		return
	}
	rest := s.payload[s.from:]
	at := strings.Index(rest[:min(len(rest), window)], value[:probe])
	if at < 0 || !strings.HasPrefix(rest[at:], value) {
		return
	}
	s.feed.ValueRef(replica.ValueRef{Index: index, Request: s.request, Offset: s.from + at, Length: len(value)})
	s.from += at + len(value)
}

// Request implements replica.Target.
func (t subscriptionTarget) Request(id uint64) string {
	t.core.mu.Lock()
	defer t.core.mu.Unlock()
	if c := t.calls.sent[id]; c != nil {
		return stringOf(c.payload)
	}
	return ""
}
