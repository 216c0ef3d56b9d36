// SPDX-License-Identifier: Apache-2.0

package sysinfo

// PacketSizes are the sizes in bytes, largest first, that are probed to find the path MTU between
// two hosts. They are the MTUs of Ethernet, PPPoE and common tunnels, and the minimum sizes of IPv6
// and IPv4 (RFC 8200, section 5; RFC 791, section 3.1).
var PacketSizes = []int{1500, 1492, 1476, 1450, 1420, 1400, 1380, 1280, 576}
