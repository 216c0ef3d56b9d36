// SPDX-License-Identifier: Apache-2.0

//go:build !unix

package redistest

// Stop skips the test, because this platform has no SIGSTOP.
func (s *Server) Stop()     { s.t.Skip("needs SIGSTOP") }
func (s *Server) Continue() {}
