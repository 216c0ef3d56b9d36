// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package service

import (
	"errors"
	"net"
	"os"
	"syscall"
)

// hasFDStore reports false, because the store exists only on Linux. The other functions return
// errors.ErrUnsupported.
func hasFDStore() bool { return false }

func addToFDStore(string, syscall.Conn) error { return errors.ErrUnsupported }
func removeFromFDStore(...string) error       { return errors.ErrUnsupported }
func syncFDStore() error                      { return errors.ErrUnsupported }
func newMemoryFile(string) (*os.File, error)  { return nil, errors.ErrUnsupported }
func bundleDescriptors(string, []*os.File) (*net.UnixListener, error) {
	return nil, errors.ErrUnsupported
}
func unbundleDescriptors(*os.File) ([]*os.File, error) { return nil, errors.ErrUnsupported }
