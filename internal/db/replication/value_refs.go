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
	// mu guards the fields below. It is needed because a writer that merges changes does not hold
	// the command lock.
	mu sync.Mutex
	// feed is the origin's feed. It is nil unless a request with value references is running.
	feed    *replica.Feed
	request uint64
	payload string
	from    int // the offset in payload just after the last value found
}

// beginValueRefs prepares value references before a request runs. If it returns true, the caller
// must call endValueRefs afterwards.
func (e *Executor) beginValueRefs(r *Request) (begun bool) {
	// An origin that relays does not wait for the log, so it may drop the payload before the
	// reference arrives.
	if len(r.Payload) < minValueRefBytes || r.Local() || r.Relayed() {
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

// note is called for a put that was logged at index. If it finds the value in the request, it
// registers a value reference with the origin's feed. It searches only a small window after the
// previous value, so the total cost stays linear.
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
