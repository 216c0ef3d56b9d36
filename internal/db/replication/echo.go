// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"strings"
	"sync"

	"lateral/internal/db/replication/replica"
)

// minValueRefBytes is the length from which a value is not sent back to the host that it came from; see replica.ValueRef.
const minValueRefBytes = 256

// An valueRefSource finds the values of changes in the request that runs. It compares bytes, so it knows no command, and is
// right for a change from any source.
type valueRefSource struct {
	mu      sync.Mutex    // guards what follows; a writer that merges holds no gate
	feed    *replica.Feed // of the origin; nil while no such request runs
	request uint64
	payload string
	from    int // the end of the last value
}

// beginValueRefs precedes a request, and reports whether endValueRefs has to follow.
func (e *Executor) beginValueRefs(r *Request) (begun bool) {
	if len(r.Payload) < minValueRefBytes || r.Local() || r.Relayed() { // a relaying origin does not wait for the log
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

// note follows a put with an index in the log. A value is looked for just behind the last, so the cost stays linear.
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

// Request is that of replica.Target.
func (t subscriptionTarget) Request(id uint64) string {
	t.core.mu.Lock()
	defer t.core.mu.Unlock()
	if c := t.calls.sent[id]; c != nil {
		return stringOf(c.payload)
	}
	return ""
}
