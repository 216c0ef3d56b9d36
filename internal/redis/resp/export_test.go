// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp

import (
	"context"
	"time"

	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
)

// Watched returns the number of clients that event loops serve, and the number of event loops.
func (s *Server) Watched() (clients, loops int) { return s.loops.Len() }

// SetEagerPopTime sets how long a client stays in its event loop while its pop is unanswered.
func (s *Server) SetEagerPopTime(d time.Duration) { s.eagerPopTime.Store(int64(d)) }

// Rows returns all entries of the command table.
func Rows() []*command.Command { return newTable().All() }

// Exclusive reports whether a client holds or is waiting for the exclusive command lock.
func (s *Server) Exclusive() bool { return s.space.Contended() }

// Keyspace returns the keyspace in which the server runs commands.
func (s *Server) Keyspace() *keyspace.Keyspace { return s.space }

// ForgetScripts is SCRIPT FLUSH on this node alone.
func (s *Server) ForgetScripts() { s.host.Scripts.Apply("flush", "") }

// Bypasses reports whether a read of key could proceed while another session holds the command lock.
func (s *Server) Bypasses(key string) bool {
	session := s.space.NewSession(context.Background(), 1, nil)
	defer session.Release()
	bypass, possible := keyspace.BeginBypass(session)
	return possible && bypass.Allows([]byte(key))
}
