// SPDX-License-Identifier: Apache-2.0

package keyspace

import "time"

// A command, transaction or script has one time, by which it reads, writes and counts lifetimes.

// Now is NowIn for the region of the selected database.
func (s *Session) Now() int64 { return s.NowIn(s.selected.db.Base) }

// NowIn returns the time of the current command on the clock of a region, in ms since 1970.
func (s *Session) NowIn(r *Region) int64 {
	if r.Forwarded {
		return r.Now()
	}
	return s.now
}

// AheadIn returns by how many ms the clock of a region is ahead of that by which the client states absolute times.
// That is the clock of the client's host, so a wrong one concerns no other. A script that has called TIME counts by that.
func (s *Session) AheadIn(r *Region) int64 {
	switch {
	case r.Forwarded || s.tx != nil:
	case s.script != nil && s.script.readTime:
		return CommonAhead(s)
	case s.OriginHost != nil:
		return s.OriginHost.Ahead
	}
	return r.Ahead()
}

// CommonAhead is AheadIn for times that the clients of all hosts compare, such as the ids of streams. It is 0 for
// an exact database.
func CommonAhead(s *Session) int64 {
	base := s.selected.db.Base
	switch {
	case base.Forwarded:
		return 0
	case s.WritePermit.replicator != nil && s.tx == nil:
		return s.WritePermit.replicator.CommonAhead()
	}
	return base.Ahead()
}

// ClientTime returns the present on the clock by which clients state absolute times.
func (s *Session) ClientTime() time.Time {
	machine, base := time.Now(), s.selected.db.Base
	if base.Forwarded {
		return machine
	}
	if s.script != nil {
		s.script.readTime = true
	}
	now := time.UnixMilli(base.Now() - s.AheadIn(base))
	if now.Sub(machine).Abs() < 10*time.Millisecond { // the same clock, which has microseconds
		return machine
	}
	return now
}

// ReadClock renews Now, unless the session holds the gate exclusively.
func (s *Session) ReadClock() {
	if s.frozen > 0 {
		return
	}
	base := s.selected.db.Base
	s.now = base.Now()
	if base.Forwarded {
		s.now -= base.Ahead()
	}
}

func (s *Session) freeze() {
	if s.frozen == 0 {
		s.now = s.selected.db.Base.Freeze()
	}
	s.frozen++
}

func (s *Session) thaw() {
	s.frozen--
	if s.frozen == 0 {
		s.selected.db.Base.Thaw()
	}
}

// Overtaken reports whether a key of the selected database may have been removed by a later time than Now.
// A read of several keys under the shared gate may then have seen two instants.
func (s *Session) Overtaken() bool {
	for _, r := range s.selected.db.Regions {
		if r.memory != nil && r.memory.Region.Table().ExpiredAfter(s.now) {
			return true
		}
	}
	return false
}

// A RegionAt is a region at the time of a command.
type RegionAt struct {
	*Region
	now     int64
	session *Session // nil outside a command
}

// Now returns that time.
func (r RegionAt) Now() int64 { return r.now }

// Ahead is Session.AheadIn.
func (r RegionAt) Ahead() int64 {
	if r.session == nil {
		return r.Region.Ahead()
	}
	return r.session.AheadIn(r.Region)
}

// RegionOf returns the region of a key of the selected database.
func (s *Session) RegionOf(key []byte) RegionAt {
	r := s.Key(key).Region
	return RegionAt{r, s.NowIn(r), s}
}
