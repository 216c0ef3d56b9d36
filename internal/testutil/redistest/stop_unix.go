// SPDX-License-Identifier: Apache-2.0

//go:build unix

package redistest

import "syscall"

// Stop pauses the server with SIGSTOP. Continue resumes it with SIGCONT.
func (s *Server) Stop()     { s.signal(syscall.SIGSTOP) }
func (s *Server) Continue() { s.signal(syscall.SIGCONT) }
