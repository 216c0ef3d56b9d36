// SPDX-License-Identifier: Apache-2.0

package sysinfo

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"time"
)

// A State is the state of a socket, by the kernel's numbers (net/tcp_states.h).
type State uint8

// Listen is the state of a TCP socket that accepts connections.
const Listen State = 10

// A Socket is one row of /proc/net/{tcp,tcp6,udp,udp6}. IPv4-mapped addresses of IPv6 sockets are
// converted to plain IPv4, so that both ends of a connection show the same addresses.
type Socket struct {
	Proto  string         `json:"proto"` // tcp, tcp6, udp, udp6
	Local  netip.AddrPort `json:"local"`
	Remote netip.AddrPort `json:"remote"`
	State  State          `json:"state"`
	UID    int            `json:"uid"`   // the user it belongs to
	Inode  uint64         `json:"inode"` // identifies the socket in /proc/PID/fd; 0 if no process has it open
}

// socketTables are the files in /proc/net that list TCP and UDP sockets.
var socketTables = []string{"tcp", "tcp6", "udp", "udp6"}

// ParseSockets parses one of the socket tables in /proc/net. proto is the table's file name, such
// as "tcp6".
func ParseSockets(r io.Reader, proto string) ([]Socket, error) {
	return parseTable(r, proto+" sockets", "sl", 10, func(f []string) (Socket, error) { return parseSocket(proto, f) })
}

// parseSocket parses a row with the columns sl, local, remote, state, queues, timer, retransmits,
// uid, timeout and inode.
func parseSocket(proto string, f []string) (Socket, error) {
	local, err1 := parseAddrPort(f[1])
	remote, err2 := parseAddrPort(f[2])
	state, err3 := strconv.ParseUint(f[3], 16, 8)
	uid, err4 := strconv.ParseUint(f[7], 10, 32)
	inode, err5 := strconv.ParseUint(f[9], 10, 64)
	if err := errors.Join(err1, err2, err3, err4, err5); err != nil {
		return Socket{}, err
	}
	return Socket{Proto: proto, Local: local, Remote: remote, State: State(state), UID: int(uid), Inode: inode}, nil
}

// parseAddrPort parses an address such as "0100007F:1F90". Unlike the address, the port is an
// ordinary hex number.
func parseAddrPort(s string) (netip.AddrPort, error) {
	a, p, ok := strings.Cut(s, ":")
	if !ok {
		return netip.AddrPort{}, fmt.Errorf("address %q has no port", s)
	}
	addr, err := parseNativeHexAddr(a)
	if err != nil {
		return netip.AddrPort{}, err
	}
	port, err := strconv.ParseUint(p, 16, 16)
	if err != nil {
		return netip.AddrPort{}, fmt.Errorf("port %q: %w", p, err)
	}
	return netip.AddrPortFrom(addr.Unmap(), uint16(port)), nil
}

// sockets reads all socket tables in dir, which is "net" or "PID/net".
func (p procfs) sockets(dir string) ([]Socket, error) {
	var all []Socket
	for _, t := range socketTables {
		some, err := parseFile(p.path(dir, t), func(r io.Reader) ([]Socket, error) { return ParseSockets(r, t) })
		if err != nil {
			return nil, err
		}
		all = append(all, some...)
	}
	return all, nil
}

// conflictsWith reports whether s would conflict with a new socket of the given protocol ("tcp" or
// "udp") on addr and port. Both must have the same protocol and port, and either the same address
// or a wildcard address on one side. Of TCP sockets, only listeners conflict.
func (s Socket) conflictsWith(family string, addr netip.Addr, port uint16) bool {
	if !strings.HasPrefix(s.Proto, family) || s.Local.Port() != port {
		return false
	}
	if family == "tcp" && s.State != Listen {
		// a connection does not block a new listener, because Go sets SO_REUSEADDR
		return false
	}
	addr = addr.Unmap().WithZone("")
	here := s.Local.Addr()
	return !addr.IsValid() || addr.IsUnspecified() || here.IsUnspecified() || here == addr
}

// ProbeUnixSocket connects to a Unix socket, closes the connection, and returns the PID of the listening
// process. The PID is 0 if that process is not visible to this one, and on systems other than
// Linux.
func ProbeUnixSocket(path string) (pid int, err error) {
	conn, err := net.DialTimeout("unix", path, time.Second)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	return peerPID(conn.(*net.UnixConn)), nil
}
