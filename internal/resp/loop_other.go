// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package resp

import "net"

// On other systems every client has its own goroutine.
type (
	loops      struct{}
	leaderCall struct{}
	sock       struct{ net.Conn }
)

func grip(net.Conn) *sock { return nil }

func directly(net.Conn) func([]byte) (int, error) { return nil }

func (s *sock) release() {}

func (ls *loops) init(*Front)      {}
func (ls *loops) add(*client) bool { return false }
func (ls *loops) close()           {}

func (ls *loops) watched() (clients, all int) { return 0, 0 }
