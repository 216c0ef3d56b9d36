// SPDX-License-Identifier: Apache-2.0

package rawsock

import (
	"errors"
	"fmt"
	"net"
	"testing"

	"golang.org/x/sys/unix"
)

func TestListenerGivesAddressesAndOptions(t *testing.T) {
	for _, c := range []struct{ listen, dial string }{{"127.0.0.1", "127.0.0.1"}, {"", "127.0.0.2"}, {"::1", "::1"}} {
		for _, multipath := range []bool{false, true} {
			t.Run(fmt.Sprint(c.dial, " multipath=", multipath), func(t *testing.T) {
				var config net.ListenConfig
				config.SetMultipathTCP(multipath)
				plain, err := config.Listen(t.Context(), "tcp", net.JoinHostPort(c.listen, "0"))
				if err != nil {
					t.Skip(err)
				}
				dial := func() net.Conn {
					conn, err := net.DialTCP("tcp", nil, &net.TCPAddr{IP: net.ParseIP(c.dial), Port: plain.Addr().(*net.TCPAddr).Port})
					if err != nil {
						t.Fatal(err)
					}
					return conn
				}
				early := dial()
				ln := Listener(plain).(*listener)
				checkAccepted(t, ln, early)
				ln.drained = true
				checkAccepted(t, ln, dial())
				go ln.Close()
				if _, err := ln.Accept(); !errors.Is(err, net.ErrClosed) {
					t.Errorf("Accept after Close: %v, want ErrClosed", err)
				}
			})
		}
	}
}

func checkAccepted(t *testing.T, ln net.Listener, client net.Conn) {
	t.Helper()
	defer client.Close()
	conn, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	s := conn.(*Socket)
	defer s.Release()
	if got, want := fmt.Sprint(s.RemoteAddr(), s.LocalAddr()), fmt.Sprint(client.LocalAddr(), client.RemoteAddr()); got != want {
		t.Errorf("addresses %s, want %s", got, want)
	}
	noDelay, _ := unix.GetsockoptInt(s.fd, unix.IPPROTO_TCP, unix.TCP_NODELAY)
	keepAlive, _ := unix.GetsockoptInt(s.fd, unix.SOL_SOCKET, unix.SO_KEEPALIVE)
	idle, _ := unix.GetsockoptInt(s.fd, unix.IPPROTO_TCP, unix.TCP_KEEPIDLE)
	if noDelay != 1 || keepAlive != 1 || idle != 15 {
		t.Errorf("TCP_NODELAY %d, SO_KEEPALIVE %d, TCP_KEEPIDLE %d; want 1, 1 and 15", noDelay, keepAlive, idle)
	}
	if _, err := s.NonBlocking().Read(make([]byte, 1)); err != ErrWouldBlock {
		t.Errorf("a read before any data: %v, want ErrWouldBlock", err)
	}
}
