// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"

	"lateral/internal/ops/sysinfo"
)

// gateway returns a healthy fake groupware host with Docker. It routes 224.0.0.0/8 to eth0, as Open-Xchange's
// documentation recommends.
func gateway() machine {
	table := []sysinfo.Route{
		{Prefix: netip.MustParsePrefix("0.0.0.0/0"), Interface: "eth0", Gateway: netip.MustParseAddr("10.0.2.1")},
		{Prefix: netip.MustParsePrefix("224.0.0.0/8"), Interface: "eth0"},
	}
	m := machine{
		ifs: []sysinfo.Interface{
			{Name: "lo", Index: 1, Up: true, Running: true, Loopback: true, Addrs: []netip.Prefix{netip.MustParsePrefix("127.0.0.1/8")}},
			{Name: "docker0", Index: 2, Up: true, Running: true, Multicast: true, Addrs: []netip.Prefix{netip.MustParsePrefix("172.17.0.1/16")}},
			{Name: "eth0", Index: 3, Up: true, Running: true, Multicast: true, MTU: 1500, Addrs: []netip.Prefix{netip.MustParsePrefix("10.0.2.11/24")}},
			{Name: "eth1", Index: 4, Up: true, Running: true, Multicast: true, Addrs: []netip.Prefix{netip.MustParsePrefix("10.0.9.11/24")}},
		},
		owners:     func(string, netip.Addr, uint16) ([]sysinfo.Process, error) { return nil, sysinfo.ErrFree },
		loop:       func(context.Context, netip.AddrPort, string) error { return nil },
		bindShared: func(netip.AddrPort) error { return nil },
		fileLimit:  func() (uint64, uint64, error) { return 1024, 65536, nil },
		dial:       func(context.Context, string) (int, error) { return 1500, nil },
		lookup: func(context.Context, string) ([]netip.Addr, error) {
			return []netip.Addr{netip.MustParseAddr("10.0.2.12")}, nil
		},
		disk: func(string) (diskInfo, error) { return diskInfo{free: 1 << 40, mount: "/"}, nil },
		identity: func(context.Context) (sysinfo.Identity, error) {
			return sysinfo.Identity{Hostname: "oxgw01", Addrs: []netip.Addr{netip.MustParseAddr("10.0.2.11")}}, nil
		},
	}
	return m.withRoutes(table...)
}

// withRoutes replaces the machine's routing table. The longest prefix wins.
func (m machine) withRoutes(table ...sysinfo.Route) machine {
	m.table = table
	m.route = func(g netip.Addr) (sysinfo.Route, error) {
		best := sysinfo.Route{Reject: true}
		for _, r := range table {
			if r.Prefix.Contains(g) && (best.Prefix == netip.Prefix{} || r.Prefix.Bits() > best.Prefix.Bits()) {
				best = r
			}
		}
		if best.Reject {
			return sysinfo.Route{}, fmt.Errorf("host: route to %s: %w", g, sysinfo.ErrNoRoute)
		}
		best.Source = netip.MustParseAddr("10.0.2.11")
		return best, nil
	}
	m.routeVia = func(g netip.Addr, dev string) (sysinfo.Route, error) {
		return sysinfo.Route{Interface: dev, Source: netip.MustParseAddr("10.0.2.11")}, nil
	}
	return m
}

func route(prefix, dev string) sysinfo.Route {
	return sysinfo.Route{Prefix: netip.MustParsePrefix(prefix), Interface: dev}
}

func group(addr string) Group {
	return Group{Addr: netip.MustParseAddrPort(addr), At: "groupware/cache.ccf:212", Service: "groupware"}
}

var page = Options{
	Groups: []Group{group("224.0.0.1:6780")},
	Ports:  []Port{{Port: 57462, At: "groupware/cache.ccf:210", Service: "groupware"}},
}

func examine(t *testing.T, o Options, m machine) Report {
	t.Helper()
	return runAll(t.Context(), buildChecks(o, m))
}

// expect checks that the report has a visible finding with the given check, severity and texts. A warning or failure
// must also have an explanation and a remedy.
func expect(t *testing.T, r Report, check string, s Severity, texts ...string) {
	t.Helper()
	for _, f := range r.Findings {
		whole := strings.Join(slices.Concat([]string{f.Saw, f.Why, f.Do}, f.Run, f.Details), "\n")
		if f.Check == check && f.Severity == s && f.Because == "" &&
			!slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(whole, text) }) {
			if s != Ok && (f.Why == "" || f.Do == "") {
				t.Errorf("%s: no why or do in %+v", check, f)
			}
			return
		}
	}
	var b strings.Builder
	r.Write(&b, false)
	t.Errorf("no %v of %s says %q; the report:\n%s", s, check, texts, &b)
}

func TestThePage(t *testing.T) {
	r := examine(t, page, gateway())
	if r.ExitCode != 0 {
		t.Errorf("exit %d, want 0", r.ExitCode)
	}
	expect(t, r, "interfaces", Ok, "eth0 10.0.2.11/24, up, multicast")
	expect(t, r, "multicast-route", Ok, "224.0.0.1 leaves by eth0 from 10.0.2.11: 224.0.0.0/8 dev eth0",
		"224.0.0.0       0.0.0.0         255.0.0.0       U     0      0        0 eth0", "never crosses a router")
	expect(t, r, "multicast-loop", Ok, "eth0")
	expect(t, r, "listener-ports", Ok, "57462", "free")
	expect(t, r, "udp-port", Ok, "6780")
	expect(t, r, "hostname", Ok, "oxgw01")
	expect(t, r, "file-limit", Ok, "65536")
}

func TestRouteRemedies(t *testing.T) {
	two := Options{Groups: []Group{group("224.0.0.1:6780"), group("228.5.6.7:6789")}}
	m := gateway()
	r := examine(t, page, m.withRoutes())
	expect(t, r, "multicast-route", Failure, "no route for 224.0.0.1 (groupware/cache.ccf:212)",
		"ip route add 224.0.0.0/8 dev eth0", "post-up route add -net 224.0.0.0/8 dev eth0", "iface eth0", "Interface=eth0")
	if r.ExitCode != 2 {
		t.Errorf("no route: exit %d, want 2", r.ExitCode)
	}

	r = examine(t, two, m.withRoutes(route("224.0.0.0/8", "eth0")))
	expect(t, r, "multicast-route", Ok, "224.0.0.1")
	expect(t, r, "multicast-route", Failure, "228.5.6.7", "\"224.0.0.0/8 dev eth0\" does not cover it", "ip route add 224.0.0.0/4 dev eth0")

	reject := sysinfo.Route{Prefix: netip.MustParsePrefix("224.0.0.0/4"), Reject: true}
	r = examine(t, page, m.withRoutes(reject))
	expect(t, r, "multicast-route", Failure, "forbids", "ip route add 224.0.0.0/8 dev eth0")

	r = examine(t, page, m.withRoutes(route("224.0.0.0/4", "lo")))
	expect(t, r, "multicast-route", Warning, "only services of this host", "ip route add 224.0.0.0/8 dev eth0")

	// The remedy adds a more specific route, because the existing route may be needed by a VPN or another program.
	up := func(name, addr string) sysinfo.Interface {
		return sysinfo.Interface{Name: name, Up: true, Running: true, Multicast: true, MTU: 1420, Addrs: []netip.Prefix{netip.MustParsePrefix(addr)}}
	}
	for had, want := range map[string]string{"0.0.0.0/0": "224.0.0.0/8", "128.0.0.0/1": "224.0.0.0/8", "224.0.0.0/4": "224.0.0.0/8", "224.0.0.0/8": "224.0.0.1/32", "224.0.0.0/24": "224.0.0.1/32"} {
		vpn := m.withRoutes(route(had, "wg0"))
		vpn.ifs = append(slices.Clone(vpn.ifs), up("wg0", "10.8.0.6/24"))
		r = examine(t, page, vpn)
		expect(t, r, "multicast-route", Warning, "looks like a network of containers or a VPN", "ip route add "+want+" dev eth0")
	}
	alone := m.withRoutes(route("224.0.0.1/32", "wg0"))
	alone.ifs = append(slices.Clone(alone.ifs), up("wg0", "10.8.0.6/24"))
	expect(t, examine(t, page, alone), "multicast-route", Warning, "may serve other programs", "Interface=eth0")

	r = examine(t, Options{Groups: []Group{group("10.0.2.255:6780")}}, m)
	expect(t, r, "multicast-route", Failure, "10.0.2.255 is not a multicast address")
}

// Lateral needs no multicast route if Interface is set, but the doctor mentions that JCS nodes still do.
func TestNamedInterface(t *testing.T) {
	o := page
	o.Groups = []Group{{Addr: netip.MustParseAddrPort("224.0.0.1:6780"), Interfaces: []string{"eth1"}}}
	r := examine(t, o, gateway().withRoutes())
	if r.ExitCode != 0 {
		t.Errorf("exit %d, want 0", r.ExitCode)
	}
	expect(t, r, "multicast-route", Ok, "leaves by eth1", "JCS", "ip route add 224.0.0.0/8 dev eth1")
	r = examine(t, o, gateway())
	expect(t, r, "multicast-route", Ok, "leaves by eth1", "the kernel's own choice is 224.0.0.0/8 dev eth0")

	o.Groups[0].Interfaces = []string{"eth7"}
	expect(t, examine(t, o, gateway()), "interfaces", Failure, "no interface eth7", "lo, docker0, eth0, eth1")

	m := gateway()
	m.routeVia = func(netip.Addr, string) (sysinfo.Route, error) { return sysinfo.Route{}, sysinfo.ErrNoRoute }
	expect(t, examine(t, o, m), "interfaces", Failure)
	o.Groups[0].Interfaces = []string{"eth1"}
	expect(t, examine(t, o, m), "multicast-route", Failure, "nothing to 224.0.0.1 through eth1")
}

// Nothing is ever sent on an interface that is not selected.
func TestLoopOnlyWhereSelected(t *testing.T) {
	for _, c := range []struct {
		group   []string
		noRoute bool
		want    []string
	}{
		{want: []string{"eth0"}},
		{noRoute: true, want: []string{"lo"}},
		{group: []string{"*"}, want: []string{"docker0", "eth0", "eth1"}},
		{group: []string{"eth1"}, want: []string{"eth1"}},
	} {
		m := gateway()
		if c.noRoute {
			m = m.withRoutes()
		}
		var got []string
		var mu sync.Mutex
		m.loop = func(_ context.Context, _ netip.AddrPort, dev string) error {
			mu.Lock()
			defer mu.Unlock()
			got = append(got, dev)
			return nil
		}
		g := group("224.0.0.1:6780")
		g.Interfaces = c.group
		examine(t, Options{Groups: []Group{g}}, m)
		slices.Sort(got)
		if !slices.Equal(got, c.want) {
			t.Errorf("%+v: sent on %v, want %v", c, got, c.want)
		}
	}
}

func TestLoopLost(t *testing.T) {
	m := gateway()
	m.loop = func(context.Context, netip.AddrPort, string) error { return errLost }
	r := examine(t, page, m)
	expect(t, r, "multicast-loop", Failure, "224.0.0.1 on eth0", "did not come back", "iptables -I INPUT -i eth0 -d 224.0.0.1 -p udp --dport 6780 -j ACCEPT")
	if r.ExitCode != 2 {
		t.Errorf("exit %d, want 2", r.ExitCode)
	}
	// A filter that lets nothing but discovery's own port through is fine.
	m.loop = func(_ context.Context, g netip.AddrPort, _ string) error {
		if g.Port() != 6780 {
			return errLost
		}
		return nil
	}
	expect(t, examine(t, page, m), "multicast-loop", Ok, "a packet filter drops other ports")
	m.loop = func(_ context.Context, g netip.AddrPort, _ string) error {
		if g.Port() != 0 {
			t.Error("probed the discovery port, although the first probe failed to join the group")
		}
		return errors.New("can't join")
	}
	expect(t, examine(t, page, m), "multicast-loop", Failure, "can't join", "ip addr show dev eth0")
}

func TestInterfaceTrouble(t *testing.T) {
	for _, c := range []struct {
		change func(*sysinfo.Interface)
		texts  []string
	}{
		{func(i *sysinfo.Interface) { i.Up = false }, []string{"eth0 is down", "ip link set dev eth0 up"}},
		{func(i *sysinfo.Interface) { i.Running = false }, []string{"no carrier", "cable"}},
		{func(i *sysinfo.Interface) { i.Multicast = false }, []string{"multicast flag", "ip link set dev eth0 multicast on"}},
		{func(i *sysinfo.Interface) { i.Addrs = nil }, []string{"no address", "ip addr add"}},
	} {
		m := gateway()
		m.loop = func(context.Context, netip.AddrPort, string) error { return errLost }
		c.change(&m.ifs[2])
		r := examine(t, page, m)
		expect(t, r, "interfaces", Failure, c.texts...)
		if n := r.Count(Failure); n != 1 || r.Hidden() == 0 {
			t.Errorf("%s: %d failures, %d hidden; want one cause", c.texts[0], n, r.Hidden())
		}
	}
	m := gateway()
	m.ifs = m.ifs[:1]
	expect(t, examine(t, page, m.withRoutes()), "interfaces", Warning, "no interface but loopback")
}

func TestLikelyInterface(t *testing.T) {
	m := gateway()
	s := &hostChecker{machine: m}
	if got := s.likelyInterface(netip.Addr{}); got != "eth0" {
		t.Errorf("likelyInterface with a default route = %s, want eth0", got)
	}
	s.machine = m.withRoutes()
	s.ifs[2].Running = false
	if got := s.likelyInterface(netip.Addr{}); got != "eth1" {
		t.Errorf("likelyInterface without a default route = %s, want eth1", got)
	}
}

func TestPorts(t *testing.T) {
	java := sysinfo.Process{PID: 3706, Name: "java"}
	m := gateway()
	answer := func(err error, owners ...sysinfo.Process) machine {
		m.owners = func(string, netip.Addr, uint16) ([]sysinfo.Process, error) { return owners, err }
		return m
	}
	r := examine(t, page, answer(nil, java))
	expect(t, r, "listener-ports", Failure, "TCP port 57462 of groupware is taken by 3706/java", "groupware/cache.ccf:210")
	if r.ExitCode != 2 {
		t.Errorf("exit %d, want 2", r.ExitCode)
	}
	expect(t, r, "udp-port", Ok, "used by 3706/java")
	o := page
	o.OwnPIDs = []int{3706}
	expect(t, examine(t, o, answer(nil, java)), "listener-ports", Ok, "our own 3706/java")
	expect(t, examine(t, o, answer(nil, java, sysinfo.Process{PID: 9, Name: "x"})), "listener-ports", Failure, "taken by 9/x")
	expect(t, examine(t, page, answer(sysinfo.ErrHidden)), "listener-ports", Failure, "another user", "as root")
	expect(t, examine(t, page, answer(errors.New("no /proc"))), "listener-ports", Warning, "no /proc")
	o.Ports = []Port{{Addr: netip.MustParseAddr("10.0.7.7"), Port: 1, At: "f:1"}}
	expect(t, examine(t, o, m), "listener-ports", Failure, "10.0.7.7 is not an address of this machine", "f:1")
	m.bindShared = func(netip.AddrPort) error { return errors.New("address already in use") }
	expect(t, examine(t, page, answer(sysinfo.ErrHidden)), "udp-port", Failure, "6780 can't be shared", "another user", "as root", "SO_REUSEADDR")
}

func TestHostname(t *testing.T) {
	const hosts = "127.0.0.1 localhost\n127.0.1.1 oxgw01.example.org oxgw01\n"
	for _, c := range []struct {
		addrs    string
		severity Severity
		texts    []string
	}{
		{"127.0.1.1", Warning, []string{"oxgw01 resolves to 127.0.1.1 only (/etc/hosts:2)", "dial themselves",
			"replace line 2 of /etc/hosts (127.0.1.1 oxgw01.example.org oxgw01) by:\n    10.0.2.11 oxgw01.example.org oxgw01"}},
		{"", Warning, []string{"does not resolve: no such host"}},
		{"192.0.2.99", Warning, []string{"192.0.2.99, which this machine does not have"}},
		{"127.0.0.1 192.0.2.99", Warning, []string{"this machine does not have", "replace line 2"}},
		{"127.0.1.1 10.0.2.11", Ok, []string{"127.0.1.1, 10.0.2.11"}},
	} {
		m := gateway()
		m.identity = func(ctx context.Context) (sysinfo.Identity, error) {
			return sysinfo.IdentityOf(ctx, "oxgw01", hosts, func(context.Context, string) (all []netip.Addr, err error) {
				for _, a := range strings.Fields(c.addrs) {
					all = append(all, netip.MustParseAddr(a))
				}
				if all == nil {
					err = errors.New("no such host")
				}
				return all, err
			}), nil
		}
		expect(t, examine(t, page, m), "hostname", c.severity, c.texts...)
	}
}

func TestNeighbours(t *testing.T) {
	gw02 := Neighbour{Name: "oxgw02 groupware", Addr: netip.MustParseAddrPort("10.0.2.12:57462"), Group: "224.0.0.1:6780"}
	trap := Neighbour{Name: "oxgw03 groupware", Addr: netip.MustParseAddrPort("127.0.1.1:57462"), HeardFrom: netip.MustParseAddr("10.0.2.13")}
	near := Neighbour{Name: "oxgw01 admindaemon", Addr: netip.MustParseAddrPort("127.0.0.1:57461"), ThisHost: true}
	o := page
	heard := func(err error, all ...Neighbour) Options {
		o.Neighbours = func(context.Context) ([]Neighbour, error) { return all, err }
		return o
	}
	expect(t, examine(t, heard(nil, gw02, near), gateway()), "neighbours", Ok, "1 peer on other hosts and 1 on this one", "oxgw02 groupware 10.0.2.12:57462 in 224.0.0.1:6780")
	r := examine(t, heard(nil, near), gateway())
	expect(t, r, "neighbours", Warning, "no peer on another host")
	if r.ExitCode != 1 {
		t.Errorf("exit %d, want 1", r.ExitCode)
	}
	expect(t, examine(t, heard(nil, trap), gateway()), "neighbours", Warning, "oxgw03 groupware announces 127.0.1.1:57462", "from 10.0.2.13")
	expect(t, examine(t, heard(errors.New("port in use")), gateway()), "neighbours", Warning, "port in use")
	if r := examine(t, heard(nil), gateway().withRoutes()); r.Count(Warning) != 0 || r.ExitCode != 2 {
		t.Errorf("findings = %+v, want the missing route without a warning about peers", r.Findings)
	}
}

func TestFilesAndConfig(t *testing.T) {
	m := gateway()
	m.fileLimit = func() (uint64, uint64, error) { return 64, 256, nil }
	o := page
	o.Config = []Finding{{Severity: Warning, Saw: "cache.ccf:7: unknown key", Why: "w", Do: "d"}}
	o.Checks = []Check{says("clock", nil, Finding{Saw: "in step"})}
	o.Timeout = DefaultTimeout
	r := examine(t, o, m)
	expect(t, r, "file-limit", Warning, "256", "LimitNOFILE")
	expect(t, r, "config", Warning, "cache.ccf:7")
}
