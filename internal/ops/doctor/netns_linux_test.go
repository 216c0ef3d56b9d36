// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"
	"golang.org/x/net/ipv4"
	"golang.org/x/sys/unix"

	"lateral/internal/testutil/hosttest"
	"lateral/internal/testutil/lab"
)

// hold is a prefix for lab.Child. With a value such as "hold tcp4 :57462", the test binary holds that port until its
// standard input is closed.
const hold = "hold "

func TestMain(m *testing.M) {
	if what, ok := strings.CutPrefix(os.Getenv(lab.Child), hold); ok {
		holdPort(what)
		return
	}
	goleak.VerifyTestMain(m)
}

func holdPort(what string) {
	network, addr, _ := strings.Cut(what, " ")
	var c io.Closer
	var err error
	if strings.HasPrefix(network, "tcp") {
		c, err = net.Listen(network, addr)
	} else {
		c, err = net.ListenPacket(network, addr)
	}
	if err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
	defer c.Close()
	fmt.Println("held")
	io.Copy(io.Discard, os.Stdin)
}

// held starts a child process that holds a port, and returns its PID.
func held(t *testing.T, what string) int {
	t.Helper()
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), lab.Child+"="+hold+what)
	in, err1 := cmd.StdinPipe()
	out, err2 := cmd.StdoutPipe()
	if err := errors.Join(err1, err2, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		in.Close()
		if err := cmd.Wait(); err != nil {
			t.Error(err)
		}
	})
	if line, err := bufio.NewReader(out).ReadString('\n'); line != "held\n" {
		t.Fatalf("the other process says %q, %v", line, err)
	}
	return cmd.Process.Pid
}

// in reruns the test in a network namespace with the interface v0, and returns true inside that namespace.
func in(t *testing.T, more ...string) bool {
	return hosttest.Inside(t, append([]string{"ip link set lo up", "ip link add v0 type veth peer name v1",
		"ip addr add 10.0.2.11/24 dev v0", "ip link set v1 up", "ip link set v0 up"}, more...)...)
}

// run runs the checks against the real kernel, for the given multicast groups.
func run(t *testing.T, groups ...string) Report {
	t.Helper()
	o := page
	o.Groups = nil
	for _, g := range groups {
		o.Groups = append(o.Groups, group(g))
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	m := realMachine(ctx)
	m.identity = gateway().identity
	r := runAll(ctx, buildChecks(o, m))
	var b strings.Builder
	if err := r.Write(&b, false); err != nil {
		t.Error(err)
	}
	t.Logf("\n%s", &b)
	return r
}

// The checks pass on the real machine when restricted to loopback, which needs no namespace.
func TestRunOnLoopback(t *testing.T) {
	o := page
	o.Groups = slices.Clone(page.Groups)
	for i := range o.Groups {
		o.Groups[i].Interfaces = []string{"lo"}
	}
	o.Ports = nil   // the ports may be in use on this machine
	o.NoJava = true // avoids DNS lookups
	r := Run(t.Context(), o)
	expect(t, r, "interfaces", Ok, "lo 127.0.0.1/8")
	expect(t, r, "multicast-route", Ok, "224.0.0.1 leaves by lo from 127.0.0.1, as configured")
	expect(t, r, "multicast-loop", Ok, "224.0.0.1 on lo")
}

func TestNoRoute(t *testing.T) {
	if !in(t) {
		return
	}
	r := run(t, "224.0.0.1:6780")
	expect(t, r, "interfaces", Ok, "v0 10.0.2.11/24")
	expect(t, r, "multicast-route", Failure, "no route for 224.0.0.1", "ip route add 224.0.0.0/8 dev v0", "to make it permanent")
	expect(t, r, "multicast-loop", Ok, "on lo")
	if r.ExitCode != 2 {
		t.Errorf("exit %d, want 2", r.ExitCode)
	}
	// The remedy works exactly as printed.
	for _, f := range r.Findings {
		if f.Check == "multicast-route" {
			hosttest.Do(t, f.Run[0])
		}
	}
	r = run(t, "224.0.0.1:6780")
	expect(t, r, "multicast-route", Ok, "224.0.0.1 leaves by v0 from 10.0.2.11: 224.0.0.0/8 dev v0",
		"224.0.0.0       0.0.0.0         255.0.0.0       U     0      0        0 v0")
	expect(t, r, "multicast-loop", Ok, "on v0")
	if r.Count(Failure) != 0 {
		t.Error("failures after the remedy")
	}
}

func TestRouteTooNarrow(t *testing.T) {
	if !in(t, "ip route add 224.0.0.0/8 dev v0") {
		return
	}
	r := run(t, "224.0.0.1:6780", "228.5.6.7:6789")
	expect(t, r, "multicast-route", Ok, "224.0.0.1 leaves by v0")
	expect(t, r, "multicast-route", Failure, "228.5.6.7", "does not cover it", "ip route add 224.0.0.0/4 dev v0")
}

func TestInterfaceDown(t *testing.T) {
	if !in(t, "ip route add 224.0.0.0/8 dev v0", "ip link set v0 down") {
		return
	}
	r := run(t, "224.0.0.1:6780")
	expect(t, r, "interfaces", Failure, "v0 is down", "ip link set dev v0 up")
	if r.Count(Failure) != 1 || r.Hidden() != 1 {
		t.Errorf("%d failures, %d hidden: the missing route is a consequence", r.Count(Failure), r.Hidden())
	}
}

func TestMulticastOff(t *testing.T) {
	if !in(t, "ip link set v0 multicast off", "ip route add 224.0.0.0/8 dev v0") {
		return
	}
	r := run(t, "224.0.0.1:6780")
	expect(t, r, "interfaces", Failure, "v0 has its multicast flag off", "ip link set dev v0 multicast on")
	if r.Count(Failure) != 1 || r.ExitCode != 2 {
		t.Errorf("%d failures, want 1 and exit code 2", r.Count(Failure))
	}
}

func TestPortTaken(t *testing.T) {
	if !in(t, "ip route add 224.0.0.0/8 dev v0") {
		return
	}
	tcp, udp := held(t, "tcp4 :57462"), held(t, "udp4 :6780")
	r := run(t, "224.0.0.1:6780")
	expect(t, r, "listener-ports", Failure, fmt.Sprintf("taken by %d/", tcp), "groupware/cache.ccf:210")
	expect(t, r, "udp-port", Failure, "can't be shared", fmt.Sprintf("used by %d/", udp))
}

// A UDP port that other sockets have opened with SO_REUSEADDR is not a problem.
func TestPortShared(t *testing.T) {
	if !in(t, "ip route add 224.0.0.0/8 dev v0") {
		return
	}
	lc := net.ListenConfig{}
	for range 2 {
		c, err := lc.ListenPacket(t.Context(), "udp4", "224.0.0.1:6780") // package net sets SO_REUSEADDR for a group
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
	}
	expect(t, run(t, "224.0.0.1:6780", "[ff02::1]:6790"), "udp-port", Ok, "6780 can be shared", fmt.Sprintf("used by %d/", os.Getpid()))
}

// The multicast loop check sends nothing onto the network: the first packet at the other end of the link is a marker
// that the test sends afterwards.
func TestLoopProbeSendsNothingOnTheLink(t *testing.T) {
	if !in(t, "ip link set v0 down", "ip link set v0 addrgenmode none", "ip link set v0 up", "ip -6 addr add fe80::11/64 dev v0 nodad") {
		return
	}
	v0, err := net.InterfaceByName("v0")
	if err != nil {
		t.Fatal(err)
	}
	tap := listenOn(t, "v1")
	for _, g := range []string{"224.0.0.1:0", "228.5.6.7:0", "224.0.0.1:6780", "[ff02::1]:0", "[ff02::1]:6780"} {
		if err := probeMulticastLoop(t.Context(), netip.MustParseAddrPort(g), "v0"); err != nil {
			t.Errorf("probeMulticastLoop(%s): %v", g, err)
		}
	}
	c, err := net.ListenPacket("udp4", "0.0.0.0:0")
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := ipv4.NewPacketConn(c).SetMulticastInterface(v0); err != nil {
		t.Fatal(err)
	}
	if _, err := c.WriteTo([]byte("marker"), &net.UDPAddr{IP: net.IPv4(224, 0, 0, 1), Port: 9}); err != nil {
		t.Fatal(err)
	}
	if got := tap(); !strings.HasSuffix(got, "marker") {
		t.Errorf("first packet on the link = %q, want the marker", got)
	}
}

// listenOn returns a function that waits for the next UDP packet to come in on
// an interface, IPv4 or IPv6.
func listenOn(t *testing.T, dev string) func() string {
	t.Helper()
	ifi, err := net.InterfaceByName(dev)
	if err != nil {
		t.Fatal(err)
	}
	all := binary.BigEndian.Uint16(binary.NativeEndian.AppendUint16(nil, unix.ETH_P_ALL))
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM, int(all))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { unix.Close(fd) })
	err = errors.Join(unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: all, Ifindex: ifi.Index}),
		unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &unix.Timeval{Sec: 10}))
	if err != nil {
		t.Fatal(err)
	}
	return func() string {
		buf := make([]byte, 2048)
		for {
			n, _, err := unix.Recvfrom(fd, buf, 0)
			if errors.Is(err, unix.EINTR) {
				continue
			}
			if err != nil {
				t.Fatal(err)
			}
			p := buf[:n]
			if n >= 28 && p[0]>>4 == 4 && p[9] == unix.IPPROTO_UDP || n >= 48 && p[0]>>4 == 6 && p[6] == unix.IPPROTO_UDP {
				return string(p)
			}
		}
	}
}

// A probe that does not come back fails with errLost, or with the context's error if that expires first.
func TestEchoLost(t *testing.T) {
	var all [2]net.PacketConn
	for i := range all {
		c, err := net.ListenPacket("udp4", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		all[i] = c
	}
	deaf := all[1].LocalAddr().(*net.UDPAddr)
	if err := sendAndAwait(t.Context(), all[0], deaf, time.Millisecond); !errors.Is(err, errLost) {
		t.Errorf("sendAndAwait = %v, want errLost", err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	if err := sendAndAwait(ctx, all[0], deaf, time.Minute); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("at the check's deadline: %v, want DeadlineExceeded", err)
	}
	if err := probeMulticastLoop(t.Context(), netip.MustParseAddrPort("224.0.0.1:0"), "no-such-if"); err == nil {
		t.Error("there is a loop on an interface that is not there")
	}
}

// The doctor detects a packet filter that drops discovery, and its remedy works.
func TestPacketFilter(t *testing.T) {
	if !in(t, "ip route add 224.0.0.0/8 dev v0") {
		return
	}
	if out, err := exec.Command("iptables", "-A", "INPUT", "-i", "v0", "-p", "udp", "-j", "DROP").CombinedOutput(); err != nil {
		t.Skipf("needs iptables: %v %s", err, out)
	}
	r := run(t, "224.0.0.1:6780")
	expect(t, r, "multicast-loop", Failure, "did not come back", "iptables -I INPUT -i v0 -d 224.0.0.1 -p udp --dport 6780 -j ACCEPT")
	for _, f := range r.Findings {
		if f.Check == "multicast-loop" && len(f.Run) > 0 {
			hosttest.Do(t, f.Run[0])
		}
	}
	expect(t, run(t, "224.0.0.1:6780"), "multicast-loop", Ok, "a packet filter drops other ports")
}
