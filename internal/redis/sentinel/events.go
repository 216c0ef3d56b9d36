// SPDX-License-Identifier: Apache-2.0

package sentinel

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"lateral/internal/redis/command"
	"lateral/internal/redis/topology"
)

// stableAfter is how long a better host must have been available before subscribers are moved to it
// from a host that still serves. It keeps a host that restarts repeatedly from interrupting them.
const stableAfter = 3 * time.Second

// A masterSwitch is a change of one subscriber's master.
type masterSwitch struct {
	from, to topology.Address
	failed   bool // from has stopped serving, as opposed to being the worse choice
}

// A switchTracker decides when to tell one subscriber about a new master. It has no clock and does
// no I/O. The zero value stands for a subscriber that has had no master yet.
type switchTracker struct {
	told topology.Address // the master that the subscriber was last told about
	// latest is the current answer to queries. The subscriber may be using it already, without
	// having been told.
	latest      topology.Address
	latestSince time.Time
}

// observe takes the hosts that can serve the subscriber, best first. It returns the switch to announce
// now, or nil. If wait is not 0, observe must be called again after that time.
func (t *switchTracker) observe(now time.Time, serving []topology.Address) (announce *masterSwitch, wait time.Duration) {
	if len(serving) == 0 {
		return nil, 0
	}
	best, previous := serving[0], t.latest
	if best != previous {
		t.latest, t.latestSince = best, now
	}
	// If a host that the subscriber may be using has failed, announce the switch at once.
	for _, used := range []topology.Address{t.told, previous} {
		if !slices.Contains(serving, used) {
			t.told = best
			return &masterSwitch{from: cmp.Or(used, best), to: best, failed: used != topology.Address{}}, 0
		}
	}
	if best == t.told {
		return nil, 0
	}
	if wait := stableAfter - now.Sub(t.latestSince); wait > 0 {
		return nil, wait
	}
	announce, t.told = &masterSwitch{from: t.told, to: best}, best
	return announce, 0
}

// startEvents starts the goroutine that sends events to the session until ctx is done.
func (s *session) startEvents(ctx context.Context) {
	var tracker switchTracker
	observe := func() (*masterSwitch, time.Duration, <-chan struct{}) {
		hosts, changed := s.server.config.Directory.Map()
		var serving []topology.Address
		for _, h := range hosts.Rank(s.client) {
			serving = append(serving, h.DataAddress(s.client))
		}
		announce, wait := tracker.observe(time.Now(), serving)
		return announce, wait, changed
	}
	// The first observation is the starting point, and is not announced. It is made before the
	// subscription is confirmed, so that no later change is missed.
	_, wait, changed := observe()
	unpin := s.server.names.pin(s.client.IP)
	s.notifying.Go(func() {
		defer unpin()
		for {
			var stable <-chan time.Time
			if wait > 0 {
				stable = time.After(wait)
			}
			select {
			case <-ctx.Done():
				return
			case <-changed:
			case <-stable:
			}
			var announce *masterSwitch
			announce, wait, changed = observe()
			if announce != nil {
				s.announce(*announce)
			}
		}
	})
}

// announce sends the events of a switch, for each master name that the subscriber may be using.
func (s *session) announce(change masterSwitch) {
	names := slices.Concat(s.server.config.MasterNames, s.server.names.namesOf(s.client.IP))
	slices.Sort(names)
	from := fmt.Sprint(change.from.Host, " ", change.from.Port)
	to := fmt.Sprint(change.to.Host, " ", change.to.Port)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, name := range slices.Compact(names) {
		// node-redis does not subscribe to +switch-master, but asks again after either of these.
		if change.failed {
			s.publish("+sdown", "master "+name+" "+from)
		} else {
			s.publish("-sdown", "master "+name+" "+to)
		}
		s.publish("+switch-master", name+" "+from+" "+to)
		s.flush()
	}
	// Lettuce subscribes to all Sentinels but queries only one, so this host may not know its master
	// name. Lettuce asks again after a message on this channel, whatever name it carries.
	s.publish("failover-end", "master "+names[0]+" "+to)
	s.flush()
}

// publish writes a message for each of the session's subscriptions that matches the channel. The
// caller holds s.mu.
func (s *session) publish(channel, message string) {
	if s.closing {
		return
	}
	if slices.Contains(s.channels, channel) {
		s.out.Push(3)
		s.writeFields("message", channel, message)
	}
	for _, pattern := range s.patterns {
		if command.MatchGlob(pattern, channel) {
			s.out.Push(4)
			s.writeFields("pmessage", pattern, channel, message)
		}
	}
}
