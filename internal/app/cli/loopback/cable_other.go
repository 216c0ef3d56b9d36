// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package loopback

import "net"

// dropSYN needs the socket filters of Linux. Without them a dial connects, and gets no answer.
func dropSYN(*net.TCPListener, bool) {}
