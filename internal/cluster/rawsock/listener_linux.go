// SPDX-License-Identifier: Apache-2.0

package rawsock

import (
	"encoding/binary"
	"errors"
	"net"
	"net/netip"
	"os"
	"strconv"
	"sync/atomic"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A listener accepts a Socket with one system call, whereas package net followed by Take needs
// eleven.
type listener struct {
	net.Listener
	// file is a duplicate descriptor, because package net does not let callers wait on the
	// listener's own.
	file   *os.File
	raw    syscall.RawConn
	closed atomic.Bool

	inheritable bool // accepted connections inherit the listener's TCP options
	// drained is set once the backlog has been empty. All later connections arrived after the
	// listener's TCP options were set, and so can inherit them.
	drained bool
}

// Listener wraps ln so that it accepts Sockets. It returns ln itself if ln is not a plain socket.
// Only one goroutine may call Accept at a time. Closing the result also closes ln.
func Listener(ln net.Listener) net.Listener {
	plain, ok := ln.(interface{ File() (*os.File, error) })
	if !ok {
		return ln
	}
	file, err := plain.File()
	if err != nil {
		return ln
	}
	l := &listener{Listener: ln, file: file}
	l.raw, _ = file.SyscallConn() // it fails only for a nil file
	l.raw.Control(func(fd uintptr) {
		protocol, _ := unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_PROTOCOL)
		if protocol == unix.IPPROTO_TCP { // Multipath TCP does not pass all options on to accepted connections.
			l.inheritable = setTCPOptions(int(fd)) == nil
		}
	})
	return l
}

// setTCPOptions sets the TCP options that package net would set on a connection.
func setTCPOptions(fd int) error {
	const keepAliveSeconds, keepAliveProbes = 15, 9
	return errors.Join(
		unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NODELAY, 1),
		unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_KEEPIDLE, keepAliveSeconds),
		unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_KEEPINTVL, keepAliveSeconds),
		unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_KEEPCNT, keepAliveProbes),
		unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_KEEPALIVE, 1))
}

func (l *listener) Close() error {
	l.closed.Store(true)
	l.file.Close()
	return l.Listener.Close()
}

func (l *listener) Accept() (net.Conn, error) {
	var fd int
	var peer unix.RawSockaddrAny
	var failure error
	err := l.raw.Read(func(listening uintptr) (done bool) {
		fd, failure = acceptNow(listening, &peer)
		l.drained = l.drained || failure == ErrWouldBlock
		return failure != ErrWouldBlock
	})
	if err != nil && l.closed.Load() {
		return nil, net.ErrClosed
	}
	if err != nil || failure != nil {
		return nil, errors.Join(err, failure)
	}
	local, isTCP := l.Addr().(*net.TCPAddr)
	if !isTCP {
		return &Socket{fd: fd, local: l.Addr(), remote: &net.UnixAddr{Net: "unix"}}, nil
	}
	if !l.inheritable || !l.drained {
		setTCPOptions(fd) // the connection also works without them
	}
	// For a wildcard listener, only the kernel knows which local address the client connected to.
	if local.IP.IsUnspecified() {
		var own unix.RawSockaddrAny
		withAddress(unix.SYS_GETSOCKNAME, uintptr(fd), &own, 0) // a failure leaves the address empty
		local = tcpAddress(&own)
	}
	return &Socket{fd: fd, local: local, remote: tcpAddress(&peer)}, nil
}

func tcpAddress(raw *unix.RawSockaddrAny) *net.TCPAddr {
	v4, v6 := (*unix.RawSockaddrInet4)(unsafe.Pointer(raw)), (*unix.RawSockaddrInet6)(unsafe.Pointer(raw))
	ip := netip.AddrFrom4(v4.Addr)
	if raw.Addr.Family == unix.AF_INET6 {
		ip = netip.AddrFrom16(v6.Addr)
		if v6.Scope_id != 0 {
			ip = ip.WithZone(strconv.FormatUint(uint64(v6.Scope_id), 10))
		}
	}
	var port [2]byte // the port is at the same offset in both address families
	binary.NativeEndian.PutUint16(port[:], v4.Port)
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(ip, binary.BigEndian.Uint16(port[:])))
}
