// SPDX-License-Identifier: Apache-2.0

package beacon

import (
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// A unicast datagram reaches the Java node that shares the port, although the beacon was opened later.
func TestUnicastIsLeftToOthers(t *testing.T) {
	g := group("224.0.0.1", freePort(t))
	java, err := bindWildcard(g)
	if err != nil {
		t.Fatal(err)
	}
	defer java.Close()
	open(t, Config{Group: g, Interfaces: []string{"lo"}})
	sender, err := net.DialUDP("udp4", nil, &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1), Port: int(g.Port())})
	if err != nil {
		t.Fatal(err)
	}
	defer sender.Close()
	sender.Write([]byte("x"))
	java.SetDeadline(time.Now().Add(time.Minute))
	if _, _, err := java.ReadFrom(make([]byte, 1)); err != nil {
		t.Errorf("reading the datagram: %v", err)
	}
}

// IP_MULTICAST_ALL must be off, so that the kernel drops other groups' packets. Read filters by
// destination too, so a test of behaviour would not notice the wasted work.
func TestKernelKeepsOtherGroupsOut(t *testing.T) {
	b := open(t, Config{Group: group("224.0.0.1", freePort(t)), Interfaces: []string{"lo"}})
	raw, err := b.recv.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	var all int
	if e := raw.Control(func(fd uintptr) { all, err = unix.GetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_MULTICAST_ALL) }); e != nil || err != nil {
		t.Fatalf("reading IP_MULTICAST_ALL: %v, %v", e, err)
	}
	if all != 0 {
		t.Error("IP_MULTICAST_ALL is on")
	}
}
