// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package loopback

import "net"

// dropSYN does nothing, because it needs Linux socket filters. While the cable is pulled, dials
// connect but get no answer.
func dropSYN(*net.TCPListener, bool) {}
