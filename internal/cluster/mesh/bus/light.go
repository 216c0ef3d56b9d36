// SPDX-License-Identifier: Apache-2.0

package bus

// Each host with a copy makes the keyspace notifications for its own subscribers. A light host sees no changes, so the
// primary sends it these as messages. No client waits for them, so they need a bound of their own.

// maxNotifications is how many may wait for one link.
const maxNotifications = 32 << 10

// HasLights reports whether a peer is a light host.
func (b *Bus) HasLights() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, p := range b.peers {
		if p.light {
			return true
		}
	}
	return false
}

// Notify is Publish for the light peers alone. One that falls behind is sent a loss, and then nothing until it catches up.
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

// NotifyLoss is ReportLoss for the light peers alone.
func (b *Bus) NotifyLoss() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, p := range b.peers {
		if p.light {
			b.sendMessage(p, lossTopic, "")
		}
	}
}
