// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"lateral/internal/redis/command"
	"lateral/internal/redis/wire"
)

// maxPauseSeconds is how long a host that cannot serve reports PAUSED. It is longer than an election,
// and longer than a proxy needs to notice that the primary has stopped responding.
const maxPauseSeconds = 6

// runCheck implements LATERAL.CHECK, the health check of a proxy such as HAProxy. Unlike PING, it needs
// no password and never waits. It also ignores CLIENT PAUSE and long scripts, because they affect all
// hosts, and so are no reason to choose another one.
//
// LATERAL.CHECK ID returns the ID that the Sentinel port reveals too, so that hosts can check who answers
// at an announced address.
func runCheck(c *client, args [][]byte) error {
	s := c.server
	if !c.authenticated && c.access.deniedByProtectedMode(c.access.currentUser()) {
		return errProtected
	}
	if len(args) > 1 {
		return writeHostID(c, args[1:])
	}
	switch serves := s.noteIfServing(); {
	case serves:
		c.out.Simple("SERVING")
	case s.uptimeSeconds.Load()-s.lastServing.Load() <= maxPauseSeconds:
		c.out.Simple("PAUSED")
	default:
		c.out.Simple("UNAVAILABLE")
	}
	return nil
}

func writeHostID(c *client, args [][]byte) error {
	switch {
	case len(args) > 1 || !wire.IsWord(args[0], "id"):
		return command.ErrSyntax
	case c.server.config.Hosts == nil:
		return wire.Error("ERR a host has an ID only in Sentinel mode or Cluster mode")
	}
	hosts, _ := c.server.config.Hosts.Map()
	c.out.Simple(hosts.Self().ID)
	return nil
}

// noteIfServing reports whether this host can answer commands for keys, itself or through the primary.
// If so, it updates s.lastServing.
func (s *Server) noteIfServing() bool {
	serves := !s.isWitness() && s.checkRole() == nil && s.loadingReason() == nil
	if source, failure := s.gate.Status(); source != "" {
		serves = s.checkRole() == nil && s.hasCurrentSettings() && failure == ""
	}
	if serves {
		s.lastServing.Store(s.uptimeSeconds.Load())
	}
	return serves
}
