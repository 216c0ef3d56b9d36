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

// An instanceEvent reports that a replica or a Sentinel is new, has failed or has returned.
type instanceEvent struct {
	channel string
	instance
}

// instanceEvents returns the events that lead from one list of instances to the next.
func instanceEvents(before, after []instance) (events []instanceEvent) {
	for _, now := range after {
		i := slices.IndexFunc(before, func(was instance) bool { return was.addr == now.addr })
		if i < 0 {
			events = append(events, instanceEvent{"+" + now.role, now})
		}
		switch wasDown := i >= 0 && before[i].down; {
		case now.down && !wasDown:
			events = append(events, instanceEvent{"+sdown", now})
		case !now.down && wasDown:
			events = append(events, instanceEvent{"-sdown", now})
		}
	}
	return events
}

// instancesUnder returns the replicas and Sentinels for a subscriber that was told of a master. A host
// that has just returned is still a replica for that subscriber, although queries already return it.
func (a answer) instancesUnder(master topology.Address) []instance {
	all := slices.Concat([]instance{a.master}, a.replicas, a.sentinels)
	all[0].role = roleReplica
	return slices.DeleteFunc(all, func(i instance) bool { return i.addr == master })
}

// news is what one change of the hosts means for one subscriber.
type news struct {
	switched  *masterSwitch // nil if the master stays
	master    topology.Address
	instances []instanceEvent
}

// startEvents starts the goroutine that sends events to the session until ctx is done.
func (s *session) startEvents(ctx context.Context) {
	var tracker switchTracker
	var known []instance
	observe := func() (news, time.Duration, <-chan struct{}) {
		hosts, changed := s.server.config.Directory.Map()
		a := answerFor(hosts, s.client)
		if !a.hasMaster() { // This host may be the one that is partitioned, so it reports no failures.
			return news{}, 0, changed
		}
		// Clients ask first and subscribe afterwards, so a new subscriber may have missed that its master
		// has just returned. Assume that it still uses the next best host.
		if tracker == (switchTracker{}) && a.masterIsReturning && len(a.serving) > 1 {
			tracker.observe(time.Now(), a.serving[1:])
		}
		switched, wait := tracker.observe(time.Now(), a.serving)
		before := known
		known = a.instancesUnder(tracker.told)
		return news{switched, tracker.told, instanceEvents(before, known)}, wait, changed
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
			var latest news
			latest, wait, changed = observe()
			if latest.switched != nil || len(latest.instances) > 0 {
				s.announce(latest)
			}
		}
	})
}

// announce sends the events for each master name that the subscriber may be using.
func (s *session) announce(n news) {
	names := slices.Concat(s.server.config.MasterNames, s.server.names.namesOf(s.client.IP))
	slices.Sort(names)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, name := range slices.Compact(names) {
		if n.switched != nil {
			s.publishSwitch(name, *n.switched)
		}
		for _, e := range n.instances {
			s.publish(e.channel, fmt.Sprintf("%s %s %s @ %s %s", e.role, e.name(), spaced(e.addr), name, spaced(n.master)))
		}
		s.flush()
	}
	// Lettuce subscribes to all Sentinels but queries only one, so this host may not know its master
	// name. Lettuce asks again after a message on this channel, whatever name it carries.
	if n.switched != nil {
		s.publish("failover-end", "master "+names[0]+" "+spaced(n.master))
		s.flush()
	}
}

func (s *session) publishSwitch(name string, change masterSwitch) {
	from, to := spaced(change.from), spaced(change.to)
	// node-redis does not subscribe to +switch-master, but asks again after +sdown or -sdown.
	if change.failed {
		s.publish("+sdown", "master "+name+" "+from)
		s.publish("+odown", "master "+name+" "+from+" #quorum 1/1")
	} else {
		s.publish("-sdown", "master "+name+" "+to)
	}
	s.publish("+failover-end", "master "+name+" "+from)
	s.publish("+switch-master", name+" "+from+" "+to)
}

// spaced formats an address as events do.
func spaced(a topology.Address) string { return a.Host + " " + portOf(a) }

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
