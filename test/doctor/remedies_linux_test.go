// SPDX-License-Identifier: Apache-2.0

//go:build ci

package doctor

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"lateral/internal/cluster/secret"
	"lateral/internal/ops/doctor"
	"lateral/internal/testutil/lab"
)

// crowd adds a container bridge and a VPN to a host. ways lists typical VPN routes: a private network, two /1 routes
// (OpenVPN's redirect-gateway def1), and the default route (WireGuard's AllowedIPs=0.0.0.0/0).
var (
	crowd = []string{
		"ip netns add vpn", "ip link add tun0 type veth peer name far netns vpn", "ip addr add 10.8.0.6/24 dev tun0", "ip link set tun0 up",
		"ip -n vpn addr add 10.8.0.1/24 dev far", "ip -n vpn link set far up", "ip -n vpn link set lo up", "ip -n vpn route add default via 10.8.0.6",
		"ip netns add box", "ip link add br-c0ffee type bridge", "ip addr add 172.18.0.1/16 dev br-c0ffee", "ip link set br-c0ffee up",
		"ip link add vethc0 type veth peer name eth0 netns box", "ip link set vethc0 master br-c0ffee up",
		"ip -n box addr add 172.18.0.2/16 dev eth0", "ip -n box link set eth0 up", "ip -n box route add default via 172.18.0.1",
	}
	ways = map[string][]string{
		"a VPN":                          {"ip route add default via 10.77.0.1 dev eth0", "ip route add 10.9.0.0/16 via 10.8.0.1 dev tun0"},
		"a VPN with half of everything":  {"ip route add default via 10.77.0.1 dev eth0", "ip route add 0.0.0.0/1 via 10.8.0.1 dev tun0", "ip route add 128.0.0.0/1 via 10.8.0.1 dev tun0"},
		"a VPN that is the default way":  {"ip route add default via 10.8.0.1 dev tun0"},
		"a VPN and multicast by default": {"ip route add default via 10.77.0.1 dev eth0", dropRoute},
	}
)

// had is a script that prints a host's addresses, routes, next hops for sample destinations, and listening sockets.
const had = `ip -o addr | sed 's/^[0-9]*: \([^ ]*\) *\(inet6\? [^ ]*\).*/address \2 \1/'
for f in -4 -6; do ip $f -o route show table main; ip $f -o route show table local; done | sed 's/ linkdown//; s/ expires [^ ]*//; s/^/route /'
for a in 10.8.0.1 10.9.0.1 172.18.0.2 8.8.8.8 198.51.100.7; do echo "way to $a:" $(ip route get $a 2>&1 | sed 's/ uid.*//;q'); done
ss -Hltun | awk '{print "socket", $1, $5}' | sort -u`

// TestRemediesHaveNoSideEffects checks that the doctor's commands are safe on a host with a VPN and containers. They must
// keep all addresses and routes, and open no port to a network without cluster members.
func TestRemediesHaveNoSideEffects(t *testing.T) {
	t.Parallel()
	type patientOf struct {
		trap
		way string
	}
	var all []patientOf
	names := slices.Sorted(func(yield func(string) bool) {
		for name := range ways {
			if !yield(name) {
				return
			}
		}
	})
	for i, x := range traps {
		switch {
		case x.runs, x.user: // skip faults that need a running service or an unprivileged user
		case x.check == "multicast-route":
			for _, way := range names {
				all = append(all, patientOf{x, way})
			}
		default:
			all = append(all, patientOf{x, names[i%len(names)]})
		}
	}
	l := lab.New(t, lab.Options{Hosts: len(all)})
	bin := binaries(t)
	key := secret.New().Text() + "\n"
	room := make(chan struct{}, 16) // limits concurrency; the subtests mostly wait
	var each sync.WaitGroup
	var mu sync.Mutex // guards tried
	tried := map[string]bool{}
	for i, x := range all {
		each.Go(func() {
			room <- struct{}{}
			defer func() { <-room }()
			h := l.Hosts[i]
			t.Run(x.name+", "+x.way, func(t *testing.T) {
				must(t, os.WriteFile(filepath.Join(h.Dir, "hosts"), nil, 0o644))
				must(t, os.WriteFile(filepath.Join(h.Dir, "cluster.secret"), []byte(key), 0o600))
				p := &patient{t: t, h: h, trap: x.trap, number: i % 100, fill: strings.NewReplacer("@DIR", h.Dir, "@HELPER", l.Hosts[0].Addr.String(), "@ADDR", h.Addr.String(),
					"@N", fmt.Sprintf("%02d", i%100), "@HOLD", filepath.Join(bin, "hold"), "@SELF", h.Name)}
				for _, c := range p.costs(bin, ways[x.way]) {
					mu.Lock()
					tried[strings.Join(strings.Fields(c)[:2], " ")] = true
					mu.Unlock()
				}
			})
		})
	}
	each.Wait()
	for _, c := range []string{"ip route", "ip -6", "ip link", "iptables -I", "nft insert", "sysctl -w", "sed -i", "mount -o", "chmod 600"} {
		if !t.Failed() && !t.Skipped() && !tried[c] {
			t.Errorf("no remedy with %q was tried: %v", c, tried)
		}
	}
}

// costs breaks a host with a VPN and containers, runs all commands that the
// doctor prints, and compares the host before and after. It returns the
// commands.
func (p *patient) costs(bin string, way []string) (run []string) {
	p.furnish(bin)
	for i, c := range slices.Concat(crowd, way, p.trap.setUp) {
		if c != dropRoute || i < len(crowd)+len(way) || !slices.Contains(way, c) { // do not delete the multicast route twice
			p.harm(bin, c)
		}
	}
	return p.unharmed(bin, func() (run []string) {
		for _, f := range p.look(bin, p.trap.env).Findings {
			if f.Severity == doctor.Ok || f.Because != "" {
				continue
			}
			for _, c := range f.Run {
				if !strings.HasPrefix(c, "ulimit ") {
					p.shell(bin, c)
				}
				run = append(run, c)
			}
		}
		return run
	})
}

// unharmed runs repair, and checks that the host has lost no address, route or socket, and exposes no new port.
func (p *patient) unharmed(bin string, repair func() []string) (run []string) {
	look := func(script string) []string {
		out, err := p.command(bin, script).Output()
		if err != nil {
			p.t.Fatalf("%s: %v", script, err)
		}
		return strings.Split(strings.TrimSpace(string(out)), "\n")
	}
	var before []string
	lab.Eventually(p.t, lab.MaxWait, func() error { // IPv6 addresses take a while to appear
		now := look(had)
		defer func() { before = now }()
		if !slices.Equal(now, before) {
			return fmt.Errorf("what the host has still changes: %q", now)
		}
		return nil
	})
	open := p.openPorts()
	run = repair()
	after := look(had)
	for _, line := range before {
		if !slices.Contains(after, line) {
			p.t.Errorf("after %q the host lost %s\nand now has\n%s", run, line, strings.Join(after, "\n"))
		}
	}
	for _, line := range p.openPorts() {
		if !slices.Contains(open, line) {
			p.t.Errorf("after %q the host is open to %s", run, line)
		}
	}
	return run
}

// openPorts distinguishes filtered ports from ports that accept or refuse connections.
func TestOpenPorts(t *testing.T) {
	t.Parallel()
	p := &patient{t: t, h: lab.New(t, lab.Options{Hosts: 1}).Hosts[0], fill: strings.NewReplacer()}
	bin := binaries(t)
	p.furnish(bin)
	for _, c := range slices.Concat(crowd, []string{"@HOLD tcp4 :57462", "iptables -A INPUT -i tun0 -j DROP"}) {
		p.harm(bin, c)
	}
	if got, want := p.openPorts(), []string{"TCP 22 from box", "TCP 57462 from box"}; !slices.Equal(got, want) {
		t.Errorf("open: %q, want %q", got, want)
	}
}

// The command that a service logs for a missing multicast route works once its interface is filled in.
// It must not break the network of a host with a VPN and containers.
func TestLoggedRemedies(t *testing.T) {
	t.Parallel()
	six := with("UdpDiscoveryAddr=ff05::7", "UdpDiscoveryPort=6791")
	all := []trap{
		{name: "no route"},
		{name: "no route for a site's group", ccf: with("UdpDiscoveryAddr=239.1.2.3", "UdpDiscoveryPort=6793")},
		{name: "forbidden", setUp: []string{"ip route add prohibit 224.0.0.0/4"}},
		{name: "a site's group forbidden", ccf: with("UdpDiscoveryAddr=239.1.2.3", "UdpDiscoveryPort=6793"), setUp: []string{"ip route add prohibit 224.0.0.0/4"}},
		{name: "no IPv6 route", ccf: six, setUp: []string{"for d in $(ls /sys/class/net); do ip -6 route del ff00::/8 dev $d table local 2>/dev/null; done; true"}},
	}
	l := lab.New(t, lab.Options{Hosts: len(all)})
	bin := binaries(t)
	var each sync.WaitGroup
	for i, x := range all {
		each.Go(func() {
			h := l.Hosts[i]
			t.Run(x.name, func(t *testing.T) {
				must(t, os.WriteFile(filepath.Join(h.Dir, "cluster.secret"), []byte(secret.New().Text()+"\n"), 0o600))
				p := &patient{t: t, h: h, trap: x, fill: strings.NewReplacer("@DIR", h.Dir)}
				p.furnish(bin)
				for _, c := range slices.Concat(crowd, []string{"ip route add 10.9.0.0/16 via 10.8.0.1 dev tun0", dropRoute}, x.setUp) {
					p.harm(bin, c)
				}
				p.unharmed(bin, func() []string {
					service := p.start(bin, "run", "--service", "groupware", "--config", "groupware", "--runtime-dir", "run")
					defer service.Kill()
					line := service.WaitLine("remedy=", lab.MaxWait)
					_, remedy, _ := strings.Cut(line, `remedy="`)
					remedy, _, _ = strings.Cut(remedy, `"`)
					remedy = strings.Replace(remedy, "IFACE", "eth0", 1)
					p.shell(bin, remedy)
					service.WaitLine(`msg="discovery: multicast active" endpoint=A interface=eth0`, lab.MaxWait)
					return []string{remedy}
				})
			})
		})
	}
	each.Wait()
}
