// SPDX-License-Identifier: Apache-2.0

//go:build linux

package beacon

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"lateral/internal/testutil/lab"
)

// These tests create network interfaces, so each reruns itself in a child process with its own network namespace. A
// second child process, the speaker, sends packets from another namespace over a veth pair.
const (
	asNamespace = "namespace" // roles of child processes, passed in the environment variable lab.Child
	asSpeaker   = "speaker"
	noWait      = "GORACE=atexit_sleep_ms=0" // otherwise a child built with -race waits a second before it exits
)

func init() {
	if os.Getenv(lab.Child) == asSpeaker {
		child = speak
	}
}

// inNamespace returns true in the child process, which runs the test's body. In the parent, it
// reruns the test in a new network namespace and returns false.
func inNamespace(t *testing.T) bool {
	t.Helper()
	lab.Long(t)
	if os.Getenv(lab.Child) == asNamespace {
		ip(t, "link set lo up")
		return true
	}
	if os.Geteuid() != 0 {
		lab.Missing(t, "needs root, to make a network namespace")
	}
	if _, err := exec.LookPath("ip"); err != nil {
		lab.Missing(t, "needs the ip command (iproute2)")
	}
	c := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v", "-test.timeout=60s")
	c.Env = append(os.Environ(), lab.Child+"="+asNamespace, noWait)
	c.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	out, err := c.CombinedOutput()
	if errors.Is(err, syscall.EPERM) {
		lab.Missing(t, "needs permission to make a network namespace")
	}
	if err != nil {
		t.Fatalf("in the namespace: %v\n%s", err, out)
	}
	lab.SkipLikeChild(t, out)
	return false
}

func ip(t *testing.T, args string) {
	t.Helper()
	if out, err := exec.Command("ip", strings.Fields(args)...).CombinedOutput(); err != nil {
		t.Fatalf("ip %s: %v: %s", args, err, out)
	}
}

// A speaker is a child process that sends packets from another network namespace, over a veth pair.
type speaker struct {
	t   *testing.T
	in  io.Writer
	out *bufio.Scanner
	pid int
}

func startSpeaker(t *testing.T) *speaker {
	t.Helper()
	c := exec.Command(os.Args[0])
	c.Env = append(os.Environ(), lab.Child+"="+asSpeaker, noWait)
	c.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	in, err := c.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := c.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { in.Close(); c.Wait() })
	return &speaker{t: t, in: in, out: bufio.NewScanner(out), pid: c.Process.Pid}
}

// do sends one command to the speaker process, and fails the test unless the reply is "ok".
func (s *speaker) do(format string, args ...any) {
	s.t.Helper()
	fmt.Fprintf(s.in, format+"\n", args...)
	if !s.out.Scan() || s.out.Text() != "ok" {
		s.t.Fatalf("speaker: %s: %q", fmt.Sprintf(format, args...), s.out.Text())
	}
}

// cable creates a veth pair. The end named near stays in this namespace, and the end named "far"
// moves to the speaker's.
func (s *speaker) cable(near string) {
	s.t.Helper()
	ip(s.t, "link add "+near+" type veth peer name far")
	ip(s.t, "link set far netns "+strconv.Itoa(s.pid))
	ip(s.t, "addr add 10.9.0.1/24 dev "+near)
	ip(s.t, "addr add fd09::1/64 dev "+near+" nodad")
	ip(s.t, "link set "+near+" up")
	s.do("ip addr add 10.9.0.2/24 dev far")
	s.do("ip addr add fd09::2/64 dev far nodad")
	s.do("ip link set far up")
}

// multicastRoute waits until the kernel has created an interface's IPv6 multicast route, which
// it does some time after the link came up.
func multicastRoute(ifname string) error {
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(maxWait); time.Now().Before(end); <-tick.C {
		out, err := exec.Command("ip", "-6", "route", "show", "table", "local", "dev", ifname).Output()
		if err != nil || bytes.Contains(out, []byte("ff00::/8")) {
			return err
		}
	}
	return errors.New("no IPv6 multicast route on " + ifname)
}

func (s *speaker) settle() {
	s.t.Helper()
	if err := multicastRoute("near"); err != nil {
		s.t.Fatal(err)
	}
	s.do("settle")
}

// speak is the main function of the child process that sends packets. It executes the commands "ip …", "settle" and
// "send SOURCE GROUP TEXT" from stdin, and replies to each with "ok" or an error.
func speak() {
	in := bufio.NewScanner(os.Stdin)
	for in.Scan() {
		f := strings.Fields(in.Text())
		var err error
		switch f[0] {
		case "ip":
			var out []byte
			if out, err = exec.Command("ip", f[1:]...).CombinedOutput(); err != nil {
				err = fmt.Errorf("%w: %s", err, bytes.TrimSpace(out))
			}
		case "settle":
			err = multicastRoute("far")
		case "send":
			err = sendOnce(netip.MustParseAddr(f[1]), netip.MustParseAddrPort(f[2]), f[3])
		}
		if err != nil {
			fmt.Println(err)
			continue
		}
		fmt.Println("ok")
	}
}

func sendOnce(from netip.Addr, to netip.AddrPort, text string) error {
	far, err := net.InterfaceByName("far")
	if err != nil {
		return err
	}
	c, err := dial(far, from, 1)
	if err != nil {
		return err
	}
	defer c.Close()
	_, err = c.WriteToUDPAddrPort([]byte(text), to)
	return err
}

// kernelRoute returns the interface through which the kernel routes group. It connects a UDP socket to find out,
// which sends no packet.
func kernelRoute(group netip.Addr) (string, error) {
	c, err := net.Dial("udp", netip.AddrPortFrom(group, 9).String())
	if err != nil {
		return "", err
	}
	defer c.Close()
	own := c.LocalAddr().(*net.UDPAddr).IP
	all, err := net.Interfaces()
	for _, i := range all {
		for _, a := range addrsOf(&i) {
			if own.Equal(a.AsSlice()) {
				return i.Name, nil
			}
		}
	}
	return "", err
}

// A logBuffer collects log output for a test to inspect.
type logBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (r *logBuffer) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.buf.Write(p)
}

func (r *logBuffer) count(text string) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return strings.Count(r.buf.String(), text)
}

var group6780 = group("224.0.0.1", 6780)

func TestBeaconFollowsMulticastRoute(t *testing.T) {
	if !inNamespace(t) {
		return
	}
	s := startSpeaker(t)
	s.cable("near")
	log := &logBuffer{}
	b := open(t, Config{Group: group6780, RouteTo: kernelRoute, Log: slog.New(slog.NewTextHandler(log, nil))})
	st := b.Status()
	const remedy = "ip route add 224.0.0.0/8 dev IFACE"
	if len(st) != 1 || st[0].Interface != "lo" || !st[0].Ready() || !strings.Contains(st[0].Reason, remedy) {
		t.Fatalf("without a route: status %+v, want lo with the remedy", st)
	}
	now := time.Now()
	b.updatePorts(now)
	if n := log.count("level=ERROR"); n != 1 {
		t.Errorf("%d errors logged at first, want 1", n)
	}
	b.updatePorts(now.Add(missingRouteLogInterval + time.Second))
	if n := log.count("level=ERROR"); n != 2 || log.count(remedy) < n {
		t.Errorf("%d errors logged after the log interval, want 2, each with the remedy", n)
	}
	neighbour := open(t, Config{Group: group6780, RouteTo: kernelRoute})
	send(t, neighbour, "same-host")
	if text, from := hear(t, b); text != "same-host" || !from.Loopback {
		t.Fatalf("heard %q from %+v, want same-host over loopback", text, from)
	}

	ip(t, "route add 224.0.0.0/8 dev near")
	b.updatePorts(now)
	st = b.Status()
	if len(st) != 1 || st[0].Interface != "near" || st[0].Addr != netip.MustParseAddr("10.9.0.1") || st[0].Reason != "" {
		t.Fatalf("with the route: status %+v, want near", st)
	}
	s.do("send 10.9.0.2 %v far-host", group6780)
	if text, from := hear(t, b); text != "far-host" || from.Addr.Addr() != netip.MustParseAddr("10.9.0.2") || from.Interface != "near" || from.Loopback {
		t.Fatalf("heard %q from %+v, want far-host from 10.9.0.2 on near", text, from)
	}
	ip(t, "route del 224.0.0.0/8 dev near")
	b.updatePorts(now)
	if st = b.Status(); len(st) != 1 || st[0].Interface != "lo" {
		t.Fatalf("without the route again: status %+v, want lo", st)
	}
	if n := log.count("level=ERROR"); n != 3 {
		t.Errorf("%d errors logged after the route was lost again, want 3", n)
	}
}

// If a host has more interfaces than the kernel allows group memberships, the interface with the
// route to other hosts gets a membership. It regains the membership after being down.
func TestMoreInterfacesThanMemberships(t *testing.T) {
	if !inNamespace(t) {
		return
	}
	const limit = "/proc/sys/net/ipv4/igmp_max_memberships"
	if err := os.WriteFile(limit, []byte("2"), 0); err != nil {
		t.Skip("needs a limit of its own: ", err)
	}
	s := startSpeaker(t)
	s.cable("near")
	for i, name := range []string{"br-a", "br-b", "br-c"} {
		ip(t, "link add "+name+" type bridge")
		ip(t, fmt.Sprintf("addr add 172.%d.0.1/16 dev %s", 18+i, name))
		ip(t, "link set "+name+" up")
	}
	ip(t, "route add default via 10.9.0.2")
	b := open(t, Config{Group: group6780, Interfaces: []string{"*"}, RouteTo: kernelRoute})
	joined := func(want ...string) {
		t.Helper()
		var names []string
		for _, st := range b.Status() {
			if st.Joined {
				names = append(names, st.Interface)
			} else if !strings.Contains(st.Reason, "sysctl -w net.ipv4.igmp_max_memberships=") {
				t.Errorf("%s is not joined because of %q, want a hint about igmp_max_memberships", st.Interface, st.Reason)
			}
		}
		if !slices.Equal(names, want) {
			t.Errorf("joined on %q, want %q", names, want)
		}
	}
	joined("br-a", "near")
	s.do("send 10.9.0.2 %v far-host", group6780)
	if text, from := hear(t, b); text != "far-host" || from.Interface != "near" {
		t.Fatalf("heard %q from %+v, want far-host on near", text, from)
	}
	b.leaveLocked(b.ports[3]) // leave the group, as if the interface had been down briefly
	b.updatePorts(time.Now())
	joined("br-a", "near")
	ip(t, "link set near down")
	b.updatePorts(time.Now())
	joined("br-a", "br-b")
	ip(t, "link set near up")
	ip(t, "route add default via 10.9.0.2")
	b.updatePorts(time.Now())
	joined("br-a", "near")
	if err := os.WriteFile(limit, []byte("8"), 0); err != nil {
		t.Fatal(err)
	}
	b.updatePorts(time.Now())
	joined("br-a", "br-b", "br-c", "near")
}

func TestInterfaceComesAndGoes(t *testing.T) {
	if !inNamespace(t) {
		return
	}
	s := startSpeaker(t)
	b := open(t, Config{Group: group6780, Interfaces: []string{"near"}})
	six := open(t, Config{Group: group("ff02::6780", 6780), Interfaces: []string{"near"}})
	look := func() { b.updatePorts(time.Now()); six.updatePorts(time.Now()) }
	heard := func(when string) {
		t.Helper()
		s.settle()
		look()
		for _, x := range []*Beacon{b, six} {
			if st := x.Status(); len(st) != 1 || !st[0].Ready() {
				t.Fatalf("%s: status %+v, want one ready interface", when, st)
			}
		}
		s.do("send 10.9.0.2 %v four", group6780)
		if text, _ := hear(t, b); text != "four" {
			t.Fatalf("%s: heard %q over IPv4, want four", when, text)
		}
		s.do("send fd09::2 [ff02::6780]:6780 six")
		if text, from := hear(t, six); text != "six" || from.Addr.Addr() != netip.MustParseAddr("fd09::2") {
			t.Fatalf("%s: heard %q from %v, want six from fd09::2", when, text, from)
		}
	}
	silent := func(why string) {
		t.Helper()
		look()
		if st := b.Status(); st[0].Ready() || !strings.Contains(st[0].Reason, why) {
			t.Fatalf("status %+v, want %q", st, why)
		}
	}
	silent("no such interface")
	s.cable("near")
	heard("came later")

	ip(t, "link set near down")
	silent("down")
	ip(t, "link set near up")
	ip(t, "addr replace fd09::1/64 dev near nodad") // the kernel removes IPv6 addresses when the link goes down
	heard("down and up")

	index := b.Status()[0].Index
	ip(t, "link del near")
	s.cable("near") // recreate the interface between two checks, with a new index
	heard("made anew")
	if b.Status()[0].Index == index {
		t.Fatal("the index is the same: this tested nothing")
	}

	index = b.Status()[0].Index
	ip(t, "link del near")
	ip(t, "link add near index "+strconv.Itoa(index)+" type veth peer name far")
	ip(t, "link del near")
	ip(t, "link add near index "+strconv.Itoa(index)+" type veth peer name far")
	ip(t, "link set far netns "+strconv.Itoa(s.pid))
	ip(t, "addr add 10.9.0.1/24 dev near")
	ip(t, "addr add fd09::1/64 dev near nodad")
	ip(t, "link set near up")
	s.do("ip addr add 10.9.0.2/24 dev far")
	s.do("ip addr add fd09::2/64 dev far nodad")
	s.do("ip link set far up")
	heard("made anew with the same index")

	ip(t, "addr del 10.9.0.1/24 dev near")
	ip(t, "addr add 10.9.0.7/24 dev near")
	heard("another address")
	if a := b.Status()[0].Addr; a != netip.MustParseAddr("10.9.0.7") {
		t.Errorf("sends from %v, want the new address", a)
	}
	for range 30 { // enough to exceed net.ipv4.igmp_max_memberships if memberships leak
		ip(t, "link set near down")
		look()
		ip(t, "link set near up")
		look()
	}
	ip(t, "addr replace fd09::1/64 dev near nodad")
	heard("after many lives")
}

func TestLoopbackIsNeverAnnouncedElsewhere(t *testing.T) {
	if !inNamespace(t) {
		return
	}
	s := startSpeaker(t)
	s.cable("near")
	b := open(t, Config{Group: group6780, Interfaces: []string{"near", "lo"}, Source: netip.MustParseAddr("127.77.0.2")})
	st := b.Status()
	if st[0].Interface != "lo" || !st[0].Ready() || st[1].Ready() || !strings.Contains(st[1].Reason, "loopback address") {
		t.Fatalf("status %+v, want near silent", st)
	}
	send(t, b, "hello")
	if _, from := hear(t, b); from.Interface != "lo" || from.Addr.Addr() != netip.MustParseAddr("127.77.0.2") {
		t.Errorf("heard from %+v, want 127.77.0.2 on lo", from)
	}
	if sent := b.Status()[1].Sent; sent != 0 {
		t.Errorf("%d packets were sent on near, want 0", sent)
	}
	if !st[1].Joined {
		t.Error("near has not joined the group, although it should still receive")
	}
}

func TestRunPicksUpNewInterface(t *testing.T) {
	if !inNamespace(t) {
		return
	}
	s := startSpeaker(t)
	byItself := open(t, Config{Group: group6780, Interfaces: []string{"near"}})
	poked := open(t, Config{Group: group6780, Interfaces: []string{"near"}})
	byItself.tick, poked.tick = 10*time.Millisecond, time.Hour
	ctx, cancel := context.WithCancel(context.Background())
	run := make(chan error)
	for _, b := range []*Beacon{byItself, poked} {
		go func() { run <- b.Run(ctx) }()
	}
	s.cable("near")
	poked.Refresh()
	heard := make(chan string)
	for _, b := range []*Beacon{byItself, poked} {
		go func() {
			buf := make([]byte, 100)
			b.recv.SetReadDeadline(time.Now().Add(maxWait))
			n, _, err := b.Read(buf)
			if err != nil {
				heard <- err.Error()
				return
			}
			heard <- string(buf[:n])
		}()
	}
	again := time.NewTicker(10 * time.Millisecond)
	defer again.Stop()
	for n := 0; n < 2; {
		select {
		case text := <-heard:
			if n++; text != "joined" {
				t.Errorf("Read = %q, want the speaker's packet", text)
			}
		case <-again.C:
			s.do("send 10.9.0.2 %v joined", group6780)
		}
	}
	cancel()
	for range 2 {
		if err := <-run; err != nil {
			t.Error(err)
		}
	}
}

func TestIPv6(t *testing.T) {
	if !inNamespace(t) {
		return
	}
	s := startSpeaker(t)
	s.cable("near")
	s.settle()
	checkSharedPort(t, "ff02::77:1", "near", "", "fd09::1")
	checkSharedPort(t, "ff05::77:1", "near", "fd09::1", "fd09::1")
	b := open(t, Config{Group: group("ff02::77:1", 6780), Interfaces: []string{"lo"}})
	if err := b.Send([]byte("x")); err != nil && !strings.Contains(err.Error(), "use an IPv4 group") {
		t.Errorf("Send on lo: %v, want what to do instead", err)
	}
}

func TestOneFailingInterfaceDoesNotStopTheOther(t *testing.T) {
	if !inNamespace(t) {
		return
	}
	s := startSpeaker(t)
	s.cable("near")
	b := open(t, Config{Group: group6780, Interfaces: []string{"near", "lo"}})
	ip(t, "link del near") // the beacon does not notice until updatePorts
	if err := b.Send([]byte("on")); err == nil || !strings.Contains(err.Error(), "send on near") {
		t.Errorf("Send: %v, want an error that names near", err)
	}
	if text, from := hear(t, b); text != "on" || from.Interface != "lo" {
		t.Errorf("heard %q from %+v, want the packet on lo", text, from)
	}
	b.updatePorts(time.Now())
	if err := b.Send([]byte("again")); err != nil {
		t.Errorf("Send after updatePorts: %v", err)
	}
	if st := b.Status(); st[1].Failed != 1 || st[1].Ready() {
		t.Errorf("status %+v, want near not ready, with 1 failed send", st)
	}
}
