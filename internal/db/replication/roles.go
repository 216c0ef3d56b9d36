// SPDX-License-Identifier: Apache-2.0

package replication

import "lateral/internal/base/role"

// A member's role (full host, witness or removed) is derived from the host ID and witness flag in
// its hello and heartbeats, and from the view.

// roleOf returns the role of a member. The caller holds core.mu.
func (c *core) roleOf(m *member) role.Role {
	switch {
	case c.View().HasRemoved(m.host):
		return role.Removed
	case m.witness:
		return role.Witness
	}
	return role.Full
}

// passRole passes a member's role to its link, which enforces the role for all other protocols.
func (c *core) passRole(m *member) {
	if m.link != nil {
		m.link.SetRole(c.roleOf(m))
	}
}

// Role returns the role of this host. It takes no lock.
func (c *core) Role() role.Role {
	switch {
	case c.removed.Load():
		return role.Removed
	case c.host.Witness:
		return role.Witness
	}
	return role.Full
}

// serviceNeeds holds the minimum role that an origin needs for each service. A witness sends
// requests only to change settings.
var serviceNeeds = [services]role.Role{
	barrier:     role.Witness,
	emptyWrites: role.Witness,
	Settings:    role.Witness,
	Guard:       role.Witness,
	Commands:    role.Full,
	RESP:        role.Full,
	Batches:     role.Full,
	comparison:  role.Full,
	Tiers:       role.Full,
}

// permits reports whether an origin with role r may use the service. A service without an entry in
// serviceNeeds permits no role.
func (s Service) permits(r role.Role) bool {
	return s < services && serviceNeeds[s] != 0 && r >= serviceNeeds[s]
}
