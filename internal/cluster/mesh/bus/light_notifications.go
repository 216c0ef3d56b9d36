// SPDX-License-Identifier: Apache-2.0

package bus

// Each host with a replica generates keyspace notifications for its own subscribers. A light host
// sees no changes, so the primary sends it the notifications as messages. No client waits for these
// messages, so their queue needs an explicit bound.

// maxNotifications is the queue length at which a light host stops being sent notifications.
const maxNotifications = 32 << 10

// HasLightHosts reports whether a peer is a light host.
func (b *Bus) HasLightHosts() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, p := range b.peers {
		if p.light {
			return true
		}
	}
	return false
}

// LightHostsMayWant reports whether a light host may have a subscriber of a topic for which matches
// returns true. That includes a light host whose subscribers are unknown because it is reconnecting.
func (b *Bus) LightHostsMayWant(matches func(Topic) bool) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, p := range b.peers {
		if !p.light || p.isExcluded() {
			continue
		}
		if !p.complete && (p.linked() || p.absence != nil) {
			return true
		}
		for kind, names := range p.subscribers.names {
			for name := range names {
				if matches(Topic{Kind(kind), name}) {
					return true
				}
			}
		}
	}
	return false
}

// Notify publishes a keyspace notification to the light hosts that may have a subscriber for it. A
// host that falls behind is sent one loss notice, and then no notifications until it catches up.
func (b *Bus) Notify(t Topic, text string, matches Matcher) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, p := range b.peers {
		if !p.light {
			continue
		}
		p.recordTopic(t)
		switch {
		case p.complete && p.subscribers.audience(t).size(t.Name, matches) == 0:
		case len(p.queue) < maxNotifications:
			b.sendMessage(p, t, text)
		case p.queue[len(p.queue)-1].name != lossTopic.encode():
			b.sendMessage(p, lossTopic, "")
		}
	}
}

// NotifyLoss makes the light hosts call Server.Missed.
func (b *Bus) NotifyLoss() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, p := range b.peers {
		if p.light {
			b.sendMessage(p, lossTopic, "")
		}
	}
}
