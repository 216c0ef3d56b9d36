// SPDX-License-Identifier: Apache-2.0

package sqlwitness

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync/atomic"
	"time"
)

const (
	// dialTimeout limits one TCP handshake. A new attempt notices a repaired network sooner than the kernel's
	// retransmissions, whose pauses double.
	dialTimeout = 2 * time.Second
	// dialStagger is the head start of each address of a name over the next address.
	dialStagger = 200 * time.Millisecond
)

// A socket is the network connection under a driver. It records whether it is still usable, which database/sql does not tell.
type socket struct {
	net.Conn
	isBroken atomic.Bool
	greeting []byte // the first bytes that the server has sent; written only during the login
}

// maxGreeting is enough for the start of MySQL's handshake packet, up to the connection's ID.
const maxGreeting = 128

func (s *socket) Read(p []byte) (int, error) {
	n, err := s.Conn.Read(p)
	if s.greeting == nil {
		s.greeting = append([]byte{}, p[:min(n, maxGreeting)]...)
	}
	s.noteError(err)
	return n, err
}

func (s *socket) Write(p []byte) (int, error) {
	n, err := s.Conn.Write(p)
	s.noteError(err)
	return n, err
}

func (s *socket) Close() error {
	s.isBroken.Store(true)
	return s.Conn.Close()
}

func (s *socket) noteError(err error) {
	if err != nil {
		s.isBroken.Store(true)
	}
}

// remoteIP returns the address of the other end, which is invalid for a Unix socket.
func (s *socket) remoteIP() netip.Addr {
	tcp, _ := s.RemoteAddr().(*net.TCPAddr)
	return tcp.AddrPort().Addr().Unmap()
}

// dialServer connects to a Unix socket, or to the first address of a host that answers.
func dialServer(ctx context.Context, names *resolver, network, address string) (net.Conn, error) {
	dialer := net.Dialer{Timeout: dialTimeout}
	if network == "unix" {
		return dialer.DialContext(ctx, network, address)
	}
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	ips, err := names.resolve(ctx, host)
	if err != nil {
		return nil, err
	}
	type result struct {
		conn net.Conn
		err  error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan result)
	dial := func(ip netip.Addr) {
		conn, err := dialer.DialContext(ctx, network, net.JoinHostPort(ip.Unmap().String(), port))
		if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded) {
			err = fmt.Errorf("%s has not answered within %v; check the address, and the firewall", ip.Unmap(), dialTimeout)
		}
		select {
		case results <- result{conn, err}:
		case <-ctx.Done():
			if err == nil {
				_ = conn.Close()
			}
		}
	}
	for started, failed := 0, 0; failed < len(ips); {
		var next <-chan time.Time
		if started < len(ips) {
			go dial(ips[started])
			started, next = started+1, time.After(dialStagger)
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-next:
		case r := <-results:
			if r.err == nil {
				return r.conn, nil
			}
			failed, err = failed+1, r.err
		}
	}
	return nil, err
}

// isLocalIP reports whether an address belongs to this machine. An invalid address stands for a Unix socket.
func isLocalIP(ip netip.Addr) bool {
	if !ip.IsValid() || ip.IsLoopback() {
		return true
	}
	own, _ := net.InterfaceAddrs() // without the list, only loopback counts as local
	return slices.ContainsFunc(own, func(a net.Addr) bool {
		network, ok := a.(*net.IPNet)
		return ok && network.IP.Equal(ip.AsSlice())
	})
}
