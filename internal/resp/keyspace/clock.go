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

// Ahead is Region.Ahead of the selected database, or 0 for an exact one.
func (s *Session) Ahead() int64 {
	if base := s.selected.db.Base; !base.Forwarded {
		return base.Ahead()
	}
	return 0
}

// ClientTime returns the present on the clock by which clients state absolute times.
func (s *Session) ClientTime() time.Time {
	machine, base := time.Now(), s.selected.db.Base
	if base.Forwarded {
		return machine
	}
	now := time.UnixMilli(base.Now() - base.Ahead())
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
		if r.memory != nil && r.memory.Table().ExpiredAfter(s.now) {
			return true
		}
	}
	return false
}

// A RegionAt is a region at the time of a command.
type RegionAt struct {
	*Region
	now int64
}

// Now returns that time.
func (r RegionAt) Now() int64 { return r.now }

// RegionOf returns the region of a key of the selected database.
func (s *Session) RegionOf(key []byte) RegionAt {
	r := s.Key(key).Region
	return RegionAt{r, s.NowIn(r)}
}
