// SPDX-License-Identifier: Apache-2.0

package keyspace

import "time"

// A command, transaction or script sees a single point in time, which it uses for all its reads,
// writes and TTLs.

// Now returns the time of the current command, in ms since 1970.
func (s *Session) Now() int64 { return s.now }

// AheadIn returns how many ms the clock of r is ahead of the clock that the client uses for
// absolute times, as in EXPIREAT. The client's clock is normally that of the host it is connected
// to, so a wrong clock on one host does not affect other hosts' clients. A script that has called
// TIME uses the clock that TIME reported.
func (s *Session) AheadIn(r *Region) int64 {
	switch {
	case s.script != nil && s.script.readTime:
		return CommonAhead(s)
	case s.OriginHost != nil:
		return s.OriginHost.Ahead
	}
	return r.Ahead()
}

// CommonAhead returns how many ms the selected database's clock is ahead of the time of day that
// all hosts agree on. Use it for times that clients of different hosts compare, such as stream IDs.
func CommonAhead(s *Session) int64 {
	if o := s.WritePermit.replicator; o != nil {
		return o.CommonAhead()
	}
	return s.selected.db.Base.Ahead()
}

// ClientTime returns the current time on the clock that clients use for absolute times.
func (s *Session) ClientTime() time.Time {
	machine, base := time.Now(), s.selected.db.Base
	if s.script != nil {
		s.script.readTime = true
	}
	now := time.UnixMilli(base.Now() - s.AheadIn(base))
	if now.Sub(machine).Abs() < 10*time.Millisecond { // The clocks agree, so prefer the machine's, which has microseconds.
		return machine
	}
	return now
}

// ReadClock updates the time returned by Now, unless the session holds the command lock
// exclusively.
func (s *Session) ReadClock() {
	if s.frozen > 0 {
		return
	}
	s.now = s.selected.db.Base.Now()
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

// ExpiredSinceNow reports whether a key of the selected database may have been expired at a time later
// than Now. If so, a multi-key read under the shared command lock may have seen two different
// points in time.
func (s *Session) ExpiredSinceNow() bool {
	for _, r := range s.selected.db.Regions {
		if r.memory != nil && r.memory.Table.ExpiredAfter(s.now) {
			return true
		}
	}
	return false
}

// A RegionAt is a region together with the time of a command.
type RegionAt struct {
	*Region
	now     int64
	session *Session // nil outside a command
}

// Now returns the command's time on the region's clock, in ms since 1970.
func (r RegionAt) Now() int64 { return r.now }

// Ahead returns how many ms the region's clock is ahead of the client's; see Session.AheadIn.
func (r RegionAt) Ahead() int64 {
	if r.session == nil {
		return r.Region.Ahead()
	}
	return r.session.AheadIn(r.Region)
}

// RegionOf returns the region of a key of the selected database.
func (s *Session) RegionOf(key []byte) RegionAt {
	r := s.Key(key).Region
	return RegionAt{r, s.now, s}
}
