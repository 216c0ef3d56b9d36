// SPDX-License-Identifier: Apache-2.0

package cached

import (
	"time"

	"lateral/cache"
	"lateral/ccf"
)

const (
	// collisionPause is the time after which collisions of one prefix and kind are logged again.
	collisionPause = time.Hour
	// maxCollisionLines bounds the lines of a region within that time, however many prefixes there are.
	maxCollisionLines = cache.MaxCollisions
)

// A collisionLog is what a region has logged since a time.
type collisionLog struct {
	since    time.Time
	logged   map[cache.Collision]bool // by Kind and Prefix
	lastPass time.Time                // of the last pass
	total    uint64                   // of the region then
}

// ModeAt returns the file and line of the region's Mode, or "".
func (m *Region) ModeAt() string {
	if at := m.Process.CCF.Position(m.Region.Name(), "Mode"); at != (ccf.Pos{}) {
		return at.String()
	}
	return ""
}

// collisionRemedy says how to give the region one order of writes.
func (m *Region) collisionRemedy() string {
	remedy := "set " + cache.OrderedLine(m.Region.Name()) + " on all nodes"
	if at := m.ModeAt(); at != "" {
		remedy += " (the present Mode is set at " + at + ")"
	}
	return remedy
}

// LogCollisions logs those that have occurred since the last pass. Only housekeep calls it.
func (m *Region) LogCollisions(now time.Time) {
	l := &m.collisionLog
	recent, total := m.Region.Collisions()
	previous := l.lastPass
	l.lastPass = now.Truncate(time.Millisecond)
	if total == l.total {
		return
	}
	l.total = total
	if now.Sub(l.since) >= collisionPause {
		l.since, l.logged = now, map[cache.Collision]bool{}
	}
	for _, c := range recent {
		id := cache.Collision{Kind: c.Kind, Prefix: c.Prefix}
		if c.Last.Before(previous) || l.logged[id] || len(l.logged) >= maxCollisionLines {
			continue
		}
		l.logged[id] = true
		m.Process.Log.Warn("two nodes "+c.Action()+" one key of a replicated region concurrently: "+c.Effect(),
			"region", m.Region.Name(), "keys", c.Prefix, "count", c.Count, "remedy", m.collisionRemedy())
	}
}
