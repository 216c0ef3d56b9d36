// SPDX-License-Identifier: Apache-2.0

package resp

import "lateral/internal/resp/command"

const MaxUnauthenticatedOfOne = maxUnauthenticatedOfOne

// Watched counts the clients that loops serve, and the loops.
func (s *Server) Watched() (clients, loops int) { return s.loops.Len() }

// Rows returns the commands.
func Rows() []*command.Command { return newTable().All() }

// Exclusive reports whether a client holds the gate exclusively, or waits for that.
func (s *Server) Exclusive() bool { return s.space.Contended() }

// ForgetScripts is SCRIPT FLUSH on this node alone.
func (s *Server) ForgetScripts() { s.scripts.Apply("flush", "") }
