// SPDX-License-Identifier: Apache-2.0

package replication

import "lateral/internal/base/role"

// The role of a member follows from the host that it names, in its hello and its heartbeats, and from the view.

// roleOf is called under core.mu.
func (c *core) roleOf(m *member) role.Role {
	switch {
	case c.View().HasRemoved(m.host):
		return role.Removed
	case m.witness:
		return role.Witness
	}
	return role.Full
}

// passRole tells the member's link, which enforces the role for all other protocols.
func (c *core) passRole(m *member) {
	if m.link != nil {
		m.link.SetRole(c.roleOf(m))
	}
}

// Role returns that of this host. It takes no lock.
func (c *core) Role() role.Role {
	switch {
	case c.removed.Load():
		return role.Removed
	case c.host.Witness:
		return role.Witness
	}
	return role.Full
}

// serviceNeeds has the least role for the requests of each service. Those of a witness change settings.
var serviceNeeds = [services]role.Role{
	barrier:     role.Witness,
	emptyWrites: role.Witness,
	Settings:    role.Witness,
	Commands:    role.Full,
	RESP:        role.Full,
	Revocations: role.Full,
	Batches:     role.Full,
	comparison:  role.Full,
	Tiers:       role.Full,
}

// permits reports whether the requests of a role are run. A service without a rule has none run.
func (s Service) permits(r role.Role) bool {
	return s < services && serviceNeeds[s] != 0 && r >= serviceNeeds[s]
}
