// SPDX-License-Identifier: Apache-2.0

//go:build unix

package service

import (
	"errors"
	"os"
	"syscall"
)

// checkListening rejects connected sockets and datagram sockets. Package net would turn them into a
// listener whose every Accept fails.
func checkListening(f *os.File) error {
	listens, err := syscall.GetsockoptInt(int(f.Fd()), syscall.SOL_SOCKET, syscall.SO_ACCEPTCONN)
	if err == nil && listens == 0 {
		return errors.New("it does not listen")
	}
	return nil // if f is not a socket, net.FileListener reports that
}
