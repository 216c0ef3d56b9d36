// SPDX-License-Identifier: Apache-2.0

package sysinfo

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"lateral/internal/testutil/hosttest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// furnish lists the commands that set up a test's network namespace: loopback, and a veth pair whose end v0 has an
// address but is still down.
var furnish = []string{
	"ip link set lo up",
	"ip link add v0 type veth peer name v1",
	"ip addr add 10.0.2.11/24 dev v0",
	"ip link set v1 up",
}

func in(t *testing.T, more ...string) bool {
	return hosttest.Inside(t, append(slices.Clone(furnish), more...)...)
}

// refused fails the test unless the kernel would refuse to send to group.
func refused(t *testing.T, group string) {
	t.Helper()
	if rt, err := RouteTo(netip.MustParseAddr(group)); !errors.Is(err, ErrNoRoute) {
		t.Errorf("to %s: got %v, %v; want ErrNoRoute", group, rt, err)
	}
}

// routed fails the test unless the kernel chooses the given route and source address for the destination group.
func routed(t *testing.T, group, route, source string) {
	t.Helper()
	rt, err := RouteTo(netip.MustParseAddr(group))
	if err != nil || rt.String() != route || rt.Source != netip.MustParseAddr(source) || rt.Prefix.Addr().BitLen() != rt.Source.BitLen() {
		t.Errorf("to %s: got %v from %v, %v; want %s from %s", group, rt, rt.Source, err, route, source)
	}
}

func TestRouteNone(t *testing.T) {
	if !in(t, "ip link set v0 up") {
		return
	}
	refused(t, "224.0.0.1")
	refused(t, "228.5.6.7")
	routed(t, "10.0.2.12", "10.0.2.0/24 dev v0", "10.0.2.11")
	routed(t, "10.0.2.11", "local 10.0.2.11/32 dev lo", "10.0.2.11")
	routed(t, "127.0.0.1", "local 127.0.0.1/32 dev lo", "127.0.0.1")
	rt, err := RouteVia(netip.MustParseAddr("::ffff:228.5.6.7"), "v0")
	if err != nil || rt.Prefix != multicast4 || rt.Interface != "v0" || rt.Source != netip.MustParseAddr("10.0.2.11") {
		t.Errorf("RouteVia(v0) = %v from %v, %v; want a multicast route from 10.0.2.11", rt, rt.Source, err)
	}
	all, err := Routes()
	if err != nil || slices.ContainsFunc(all, func(r Route) bool { return r.Prefix.Addr().Is4() }) {
		t.Errorf("multicast routes %v, %v; want none for IPv4", all, err)
	}
}

func TestRouteEight(t *testing.T) {
	if !in(t, "ip link set v0 up", "ip route add 224.0.0.0/8 dev v0") {
		return
	}
	routed(t, "224.0.0.1", "224.0.0.0/8 dev v0", "10.0.2.11")
	routed(t, "::ffff:224.0.0.1", "224.0.0.0/8 dev v0", "10.0.2.11")
	refused(t, "228.5.6.7") // 224.0.0.0/8 does not cover JCS's default group
	all, err := Routes()
	if err != nil || len(all) == 0 || all[0].RouteTableRow() != "224.0.0.0       0.0.0.0         255.0.0.0       U     0      0        0 v0" {
		t.Errorf("multicast routes %v, %v; want 224.0.0.0/8 on v0", all, err)
	}
}

func TestRouteDefault(t *testing.T) {
	if !in(t, "ip link set v0 up", "ip route add default via 10.0.2.1", "ip route add prohibit 239.0.0.0/8",
		"ip route add unreachable 238.0.0.0/8", "ip route add blackhole 237.0.0.0/8") {
		return
	}
	routed(t, "224.0.0.1", "default dev v0", "10.0.2.11") // multicast packets bypass the gateway
	routed(t, "228.5.6.7", "default dev v0", "10.0.2.11")
	routed(t, "::ffff:228.5.6.7", "default dev v0", "10.0.2.11")
	refused(t, "239.1.1.1")
	refused(t, "238.1.1.1")
	refused(t, "237.1.1.1")
	all, err := Routes()
	want := "[default via 10.0.2.1 dev v0 unreachable 237.0.0.0/8 unreachable 238.0.0.0/8 unreachable 239.0.0.0/8 ff00::/8 dev "
	if got := fmt.Sprint(all); err != nil || !strings.HasPrefix(got, want) {
		t.Errorf("Routes = %s, %v; want it to begin with %s", got, err, want)
	}
}

func TestRouteDown(t *testing.T) {
	if !in(t, "ip link set v0 up", "ip route add 224.0.0.0/8 dev v0", "ip link set v0 down") {
		return
	}
	refused(t, "224.0.0.1")
	if rt, err := RouteVia(netip.MustParseAddr("224.0.0.1"), "v0"); !errors.Is(err, ErrNoRoute) {
		t.Errorf("over an interface that is down: %v, %v; want ErrNoRoute", rt, err)
	}
	if rt, err := RouteVia(netip.MustParseAddr("224.0.0.1"), "v7"); err == nil || errors.Is(err, ErrNoRoute) {
		t.Errorf("over an interface that is not there: %v, %v; want an error other than ErrNoRoute", rt, err)
	}
}

func TestRoute6(t *testing.T) {
	if !in(t, "ip -6 addr add fd00::11/64 dev v0 nodad", "ip link set v0 up") {
		return
	}
	rt, err := RouteTo(netip.MustParseAddr("ff02::1%v0"))
	if err != nil || rt.Interface != "v0" || rt.Prefix.String() != "ff00::/8" {
		t.Errorf("to ff02::1%%v0: %v, %v; want ff00::/8 on v0", rt, err)
	}
	refused(t, "2001:db8::1")
}

func TestInterfaceFlags(t *testing.T) {
	if !in(t, "ip link set v0 multicast off mtu 1400") {
		return
	}
	all, err := Interfaces()
	if err != nil {
		t.Fatal(err)
	}
	i := slices.IndexFunc(all, func(i Interface) bool { return i.Name == "v0" })
	if i < 0 {
		t.Fatalf("no v0 in %+v", all)
	}
	v := all[i]
	if v.Up || v.Running || v.Multicast || v.Loopback || v.MTU != 1400 || !v.Has(netip.MustParseAddr("10.0.2.11")) ||
		v.Addr4() != netip.MustParseAddr("10.0.2.11") {
		t.Errorf("v0 = %+v, want down, no multicast, MTU 1400 and 10.0.2.11", v)
	}
	hosttest.Do(t, "ip link set v0 up multicast on")
	all, err = Interfaces()
	if err != nil || !all[i].Up || !all[i].Running || !all[i].Multicast {
		t.Errorf("v0 = %+v, %v; want up with multicast", all[i], err)
	}
	members, err := Memberships()
	if err != nil || !slices.ContainsFunc(members, func(m Membership) bool {
		return m.Interface == "v0" && m.Group == netip.MustParseAddr("224.0.0.1")
	}) {
		t.Errorf("v0 is not in the all-hosts group: %v, %v", members, err)
	}
}
