// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp

import (
	"context"

	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
)

const MaxUnauthenticatedOfOne = maxUnauthenticatedPerIP

// Watched counts the clients that loops serve, and the loops.
func (s *Server) Watched() (clients, loops int) { return s.loops.Len() }

// Rows returns the commands.
func Rows() []*command.Command { return newTable().All() }

// Exclusive reports whether a client holds the gate exclusively, or waits for that.
func (s *Server) Exclusive() bool { return s.space.Contended() }

// ForgetScripts is SCRIPT FLUSH on this node alone.
func (s *Server) ForgetScripts() { s.scripts.Apply("flush", "") }

// Bypasses reports whether a read of a key would pass the gate, which another session holds.
func (s *Server) Bypasses(key string) bool {
	session := s.space.NewSession(context.Background(), 1, nil)
	defer session.Release()
	bypass, possible := keyspace.BeginBypass(session)
	return possible && bypass.Allows([]byte(key))
}
