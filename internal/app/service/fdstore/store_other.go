// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package fdstore

import (
	"errors"
	"net"
	"os"
	"syscall"
)

// Available reports false, because the store exists only on Linux. The other functions return
// errors.ErrUnsupported.
func Available() bool { return false }

func Add(string, syscall.Conn) error                       { return errors.ErrUnsupported }
func Remove(...string) error                               { return errors.ErrUnsupported }
func Sync() error                                          { return errors.ErrUnsupported }
func MemoryFile(string) (*os.File, error)                  { return nil, errors.ErrUnsupported }
func Bundle(string, []*os.File) (*net.UnixListener, error) { return nil, errors.ErrUnsupported }
func Unbundle(*os.File) ([]*os.File, error)                { return nil, errors.ErrUnsupported }
