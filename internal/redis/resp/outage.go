// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"sync/atomic"
	"time"

	"lateral/internal/redis/keyspace"
)

// An outage is a time in which this host has lost its primary, and cannot serve its databases.

// maxBlockedInOutage is how long a blocking command keeps waiting during an outage. It outlasts the
// slowest failover, and leaves the time to notice the outage within the 40 seconds that the guide
// promises.
const maxBlockedInOutage = 35 * time.Second

// outageWatch remembers this host's outages.
type outageWatch struct {
	// These times are nil until they are first set.
	polled     atomic.Pointer[time.Time]
	lastOutage atomic.Pointer[time.Time] // the last outage, or pause of the process

	// Only pollOutage uses these fields.
	began     time.Time // zero while the host serves
	isOverdue bool
}

// pollOutage must be called once per loadingPoll, by one goroutine.
func (s *Server) pollOutage() {
	w, now := &s.outages, time.Now()
	if s.hasLostPrimary() || s.hasResumed(now) {
		w.lastOutage.Store(&now)
	}
	w.polled.Store(&now)
	switch {
	case !s.hasLostPrimary():
		w.began, w.isOverdue = time.Time{}, false
	case w.began.IsZero():
		w.began = now
	case now.Sub(w.began) >= maxBlockedInOutage:
		s.endBlockedCommands(!w.isOverdue)
		w.isOverdue = true
	}
}

func (s *Server) hasLostPrimary() bool {
	o := s.config.Replicator
	return o != nil && o.Reads.Interrupted() && !o.Reads.Relays()
}

// hasResumed reports whether this process has just resumed after a pause.
func (s *Server) hasResumed(now time.Time) bool {
	polled := s.outages.polled.Load()
	return s.config.Replicator != nil && polled != nil && now.Sub(*polled) > 4*loadingPoll
}

// isRecovering reports whether this host has had an outage or a pause within recoveryTime.
func (s *Server) isRecovering(now time.Time) bool {
	last := s.outages.lastOutage.Load()
	return s.hasLostPrimary() || s.hasResumed(now) || (last != nil && now.Sub(*last) < recoveryTime)
}

// endBlockedCommands fails the commands, such as BLPOP, that are blocked on a database. With
// closesWaits, it also disconnects the clients in WAIT, because the outcome of their writes is unknown.
func (s *Server) endBlockedCommands(closesWaits bool) {
	if s.waiting.Load() == 0 {
		return
	}
	for _, c := range s.allClients() {
		switch unblock := c.unblock.Load(); {
		case unblock == nil || !c.blocksOnDatabase.Load():
		case c.access.blockedBy.Load() != nil:
			(*unblock)(keyspace.ErrLoading)
		case closesWaits:
			forwardClient{c}.Disconnect(keyspace.ErrLoading)
		}
	}
}
