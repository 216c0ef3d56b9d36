// SPDX-License-Identifier: Apache-2.0

//go:build unix

package service

import (
	"errors"
	"os"
	"syscall"
)

// checkListening refuses a connection and a datagram socket, of which package net would make a
// listener that fails at each Accept.
func checkListening(f *os.File) error {
	listens, err := syscall.GetsockoptInt(int(f.Fd()), syscall.SOL_SOCKET, syscall.SO_ACCEPTCONN)
	if err == nil && listens == 0 {
		return errors.New("it does not listen")
	}
	return nil // net.FileListener reports what is no socket
}
