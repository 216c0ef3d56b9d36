// SPDX-License-Identifier: Apache-2.0

package cached

import (
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
)

const (
	// collisionPause is the time after which collisions of one prefix and kind are logged again.
	collisionPause = time.Hour
	// maxCollisionLines limits how many lines a region logs per collisionPause, however many
	// prefixes collide.
	maxCollisionLines = cache.MaxCollisions
)

// A collisionLog rate-limits the log lines about a region's collisions.
type collisionLog struct {
	since    time.Time
	logged   map[cache.Collision]bool // the kinds and key prefixes that have been logged in the current period
	lastPass time.Time                // when LogCollisions last ran
	total    uint64                   // the region's collision count at lastPass
}

// ModeAt returns the ccf file and line that set the region's Mode, or "" if none does.
func (m *Region) ModeAt() string {
	if at := m.Process.CCF.Position(m.Region.Name(), "Mode"); at != (ccf.Pos{}) {
		return at.String()
	}
	return ""
}

// collisionRemedy returns advice on how to configure the region so that its writes are ordered.
func (m *Region) collisionRemedy() string {
	remedy := "set " + cache.OrderedLine(m.Region.Name()) + " on all nodes"
	if at := m.ModeAt(); at != "" {
		remedy += " (the present Mode is set at " + at + ")"
	}
	return remedy
}

// LogCollisions logs the collisions that have occurred since the previous call. Only the
// housekeeping goroutine may call it.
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
