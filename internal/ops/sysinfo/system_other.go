// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package sysinfo

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"runtime"
	"time"
)

// errLinuxOnly is the error of the functions that are implemented only on Linux.
var errLinuxOnly = fmt.Errorf("not on this system (%s), only on Linux: %w", runtime.GOOS, errors.ErrUnsupported)

// Routes is supported only on Linux.
func Routes() ([]Route, error) { return nil, fmt.Errorf("host: routes: %w", errLinuxOnly) }

// FileLimit is supported only on Linux.
func FileLimit() (soft, hard uint64, err error) {
	return 0, 0, fmt.Errorf("host: file limit: %w", errLinuxOnly)
}

// RouteTo is supported only on Linux.
func RouteTo(group netip.Addr) (Route, error) {
	return Route{}, fmt.Errorf("host: route to %s: %w", group, errLinuxOnly)
}

// RouteVia is supported only on Linux.
func RouteVia(group netip.Addr, dev string) (Route, error) {
	return Route{}, fmt.Errorf("host: route to %s dev %s: %w", group, dev, errLinuxOnly)
}

// MaxPacketSize is supported only on Linux.
func MaxPacketSize(*net.TCPConn) (int, error) {
	return 0, fmt.Errorf("host: packets: %w", errLinuxOnly)
}

// ProbePacketSizes is supported only on Linux.
func ProbePacketSizes(context.Context, *net.TCPConn, string, []int, time.Duration) (int, error) {
	return 0, fmt.Errorf("host: packets: %w", errLinuxOnly)
}

// FileLimitOf is supported only on Linux.
func FileLimitOf(pid int) (hard uint64, err error) {
	return 0, fmt.Errorf("host: file limit of pid %d: %w", pid, errLinuxOnly)
}

// InMemory returns false on systems other than Linux.
func InMemory(string) bool { return false }

func totalRAM(fs.FS) int64 { return 0 }

func memoryRlimits() (data, addressSpace int64) { return 0, 0 }

func peerPID(*net.UnixConn) int { return 0 }
