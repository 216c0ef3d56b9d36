// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/ops/sysinfo"
	"lateral/internal/testutil/lab"
)

// TestPathMTUBlackHole checks that the doctor detects a path that drops packets over 1400 bytes, although both hosts have
// an MTU of 1500.
func TestPathMTUBlackHole(t *testing.T) {
	t.Parallel()
	l := lab.New(t, lab.Options{})
	a, b := l.Hosts[0], l.Hosts[1]
	d := dialTarget{name: "oxgw02 web", addr: b.Addr.String() + ":57462"}
	look := func() (f *Finding) {
		a.Do(func() {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			s := &hostChecker{machine: machine{pingSizes: pingSizes}}
			f = s.checkPathMTU(ctx, d, b.Addr, "eth0", 1500)
		})
		return f
	}
	if f := look(); f != nil {
		t.Errorf("finding on a healthy path = %+v, want none", f)
	}
	b.Run("iptables", "-I", "INPUT", "-m", "length", "--length", "1401:65535", "-j", "DROP")
	f := look()
	if f == nil || !strings.Contains(f.Saw, "answers packets of 1400 bytes (ICMP echo) and none of 1500") || f.Run[0] != "ip link set dev eth0 mtu 1400" {
		t.Fatalf("finding = %+v, want a path MTU of 1400 and its remedy", f)
	}
	a.Run("sh", "-c", f.Run[0]) // run the suggested remedy exactly as printed
	a.Do(func() {
		s := &hostChecker{machine: machine{pingSizes: pingSizes}}
		if f := s.checkPathMTU(t.Context(), d, b.Addr, "eth0", 1400); f != nil {
			t.Errorf("finding after the remedy = %+v, want none", f)
		}
	})
	b.Run("iptables", "-I", "INPUT", "-p", "icmp", "-j", "DROP")
	if f := look(); f != nil {
		t.Errorf("finding with ICMP blocked = %+v, want none", f)
	}
}

// A peer's smaller MTU is reported directly. If both MTUs are equal, pings of several sizes reveal a smaller
// path MTU.
func TestPeerMTUBeforePathMTU(t *testing.T) {
	s := &hostChecker{machine: gateway()}
	s.ifs = []sysinfo.Interface{{Name: "eth0", Index: 2, Up: true, Running: true, MTU: 1500}}
	s.route = func(netip.Addr) (sysinfo.Route, error) { return sysinfo.Route{Interface: "eth0"}, nil }
	s.pingSizes = func(_ context.Context, _ netip.Addr, sizes []int) ([]int, error) {
		return slices.DeleteFunc(slices.Clone(sizes), func(n int) bool { return n > 1450 }), nil
	}
	for packet, want := range map[int]string{1500: "answers packets of 1450 bytes (ICMP echo) and none of 1500", 1400: "accepts packets of 1400 bytes", 0: "accepts TCP connections"} {
		if f := s.checkPeerMTU(t.Context(), dialTarget{addr: "10.1.0.2:57462", name: "x"}, packet); !strings.Contains(f.Saw, want) {
			t.Errorf("packets of %d: %+v, want %q", packet, f, want)
		}
	}
}
