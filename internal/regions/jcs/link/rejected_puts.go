// SPDX-License-Identifier: Apache-2.0

package link

import (
	"fmt"
	"strings"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/jcs"
)

// JCS has no error replies. A node that cannot deserialize a put, for example because it lacks the
// value's class, closes the connection and loses the changes that follow. Its kernel has already
// acknowledged those changes, so they are not sent again. A process that exits closes the
// connection too. The two cases differ in whether the next dial succeeds.

const (
	// rejectionTime is how soon after a put a closed connection is attributed to that put.
	rejectionTime = 10 * time.Second
	// rejectionReportTime is how long a rejected put stays in the status.
	rejectionReportTime = 10 * time.Minute

	rejectedPutCause = "the Java node closed the connection after a put; its log says why"
)

// A sentPut describes a put that was written to a peer.
type sentPut struct {
	// the JCS version that made the put, if it was relayed; "" for Lateral's own
	from        string
	region, key string
	at          time.Time
}

// suspectLastPut remembers the last put of a session that has ended with err, if the peer may have
// rejected it.
func (s *session) suspectLastPut(err error) {
	if !closedByPeer(err) || time.Since(s.lastPut.at) > rejectionTime {
		return
	}
	put := s.lastPut
	// Copy the key, which would otherwise keep a whole batch of log records in memory.
	put.key = strings.Clone(clip(cache.KeyText(put.key)))
	s.mu.Lock()
	defer s.mu.Unlock()
	s.suspectPut = &put
}

// confirmRejectedPut is called after a successful dial. If the previous connection was closed after
// a put, the peer's process was still running, so the put is reported as rejected.
func (p *peer) confirmRejectedPut(g *jcs.Generation) {
	p.mu.Lock()
	put := p.suspectPut
	if put != nil {
		p.suspectPut, p.rejectedPut = nil, put
	}
	p.mu.Unlock()
	if put == nil {
		return
	}
	p.l.counters.untold.Add(1)
	p.l.ledger.note(lossCause{kind: cache.LossUntold, from: put.from, to: g.Family, region: put.region, why: rejectedPutCause}, 1, put.key, p.l.c.Now())
	p.l.warn("a Java node closed the connection after a put, and may have missed later changes too; its log says why",
		"addr", p.addr, "region", put.region, "key", put.key)
}

// RejectedPuts maps the address of each Java node that has recently rejected a put to the last put
// that it was sent before it closed the connection.
func (l *Links) RejectedPuts() map[string]string {
	puts := map[string]string{}
	for _, p := range l.list() {
		p.mu.Lock()
		put := p.rejectedPut
		p.mu.Unlock()
		if put != nil && time.Since(put.at) < rejectionReportTime {
			puts[p.addr] = fmt.Sprintf("key %q in region %s", put.key, put.region)
		}
	}
	return puts
}
