// SPDX-License-Identifier: Apache-2.0

package replication

import "lateral/internal/base/cache"

// A member's role (full host, witness or removed) is derived from the host ID and witness flag in
// its hello and heartbeats, and from the view.

// roleOf returns the role of a member. The caller holds core.mu.
func (c *core) roleOf(m *member) cache.PeerRole {
	switch {
	case c.View().HasRemoved(m.host):
		return cache.RemovedPeer
	case m.witness:
		return cache.WitnessPeer
	}
	return cache.FullPeer
}

// passRole passes a member's role to its link, which enforces the role for all other protocols.
func (c *core) passRole(m *member) {
	if m.link != nil {
		m.link.SetRole(c.roleOf(m))
	}
}

// Role returns the role of this host. It takes no lock.
func (c *core) Role() cache.PeerRole {
	switch {
	case c.removed.Load():
		return cache.RemovedPeer
	case c.host.Witness:
		return cache.WitnessPeer
	}
	return cache.FullPeer
}

// serviceNeeds holds the minimum role that an origin needs for each service. A witness sends
// requests only to change settings.
var serviceNeeds = [services]cache.PeerRole{
	barrier:     cache.WitnessPeer,
	emptyWrites: cache.WitnessPeer,
	Settings:    cache.WitnessPeer,
	Guard:       cache.WitnessPeer,
	Commands:    cache.FullPeer,
	RESP:        cache.FullPeer,
	Batches:     cache.FullPeer,
	comparison:  cache.FullPeer,
	Tiers:       cache.FullPeer,
}

// permits reports whether an origin with role r may use the service. A service without an entry in
// serviceNeeds permits no role.
func (s Service) permits(r cache.PeerRole) bool {
	return s < services && serviceNeeds[s] != 0 && r >= serviceNeeds[s]
}
