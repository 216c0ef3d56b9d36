// SPDX-License-Identifier: Apache-2.0

//go:build ci

package doctor

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"lateral/internal/cluster/secret"
	"lateral/internal/ops/doctor"
	"lateral/internal/testutil/lab"
)

// fillIn returns a function that extracts the lines with a given prefix from a finding's advice, and fills in their
// placeholders as a user would.
func fillIn(words string) func(doctor.Finding) []string {
	return func(f doctor.Finding) (run []string) {
		for line := range strings.Lines(f.Do) {
			line = strings.TrimSpace(line)
			switch {
			case !strings.HasPrefix(line, words):
			case strings.HasPrefix(line, "ADDRESS "): // a line for /etc/hosts
				run = append(run, fmt.Sprintf("echo '%s' >>/etc/hosts", strings.Replace(line, "ADDRESS", "@HELPER", 1)))
			default:
				run = append(run, strings.NewReplacer("MEMBER", "@HELPER", "SERVER:", "127.0.0.1:", "ADDRESS/LENGTH", "@ADDR/24").Replace(line))
			}
		}
		return run
	}
}

// TestTraps injects each fault on a separate host, and checks that the doctor reports the cause and passes after the
// printed remedy has run. All hosts share a bridge with one healthy service.
func TestTraps(t *testing.T) {
	t.Parallel()
	l := lab.New(t, lab.Options{Hosts: 1 + len(traps)})
	helper := l.Hosts[0]
	bin := binaries(t)
	for i, h := range l.Hosts {
		must(t, os.WriteFile(filepath.Join(h.Dir, "hosts"), nil, 0o644))
		if i == 0 {
			_, err := secret.Create(filepath.Join(h.Dir, "cluster.secret"), time.Now())
			must(t, err)
			continue
		}
		b, err := os.ReadFile(filepath.Join(helper.Dir, "cluster.secret"))
		must(t, err)
		must(t, os.WriteFile(filepath.Join(h.Dir, "cluster.secret"), b, 0o600))
	}
	p := &patient{t: t, h: helper, fill: strings.NewReplacer("@DIR", helper.Dir)}
	helper.AddRoute(everyGroup)
	p.shell(bin, "ip -6 addr del "+helper.Addr6.String()+"/64 dev eth0") // a host without a router has only a link-local address
	p.shell(bin, "ip addr add 10.77.0.250/24 dev eth0")                  // a second address, for the case in which a peer's address changes
	p.write("helper.ccf", helperCCF())
	service := p.start(bin, "run", "--service", "helper", "--config", "helper.ccf", "--runtime-dir", "run")
	service.WaitLine("msg=started", lab.MaxWait)

	pg := &trapPage{said: map[string]string{}}
	room := make(chan struct{}, 10) // limits the number of concurrent doctor processes
	var all sync.WaitGroup
	defer func() {
		all.Wait()
		pg.compare(t)
	}()
	treat := func(i int, x trap) {
		h := l.Hosts[1+i]
		t.Run(x.name, func(t *testing.T) {
			p := &patient{t: t, h: h, trap: x, number: i, page: pg, fill: strings.NewReplacer("@DIR", h.Dir, "@HELPERDIR", helper.Dir, "@HELPER", helper.Addr.String(),
				"@ADDR", h.Addr.String(), "@N", fmt.Sprintf("%02d", i), "@HOLD", filepath.Join(bin, "hold"), "@SELF", h.Name)}
			p.treat(bin)
		})
	}
	last := func(x trap) bool { return x.runs && x.ccf == "" } // run these cases alone, because other hosts would discover their service
	for i, x := range traps {
		if !last(x) {
			all.Go(func() {
				room <- struct{}{}
				defer func() { <-room }()
				treat(i, x)
			})
		}
	}
	all.Wait()
	for i, x := range traps {
		if last(x) {
			treat(i, x)
		}
	}
}

// A trap is a fault of a host, with the findings that it must cause.
type trap struct {
	name  string
	ccf   string   // replaces plainCCF, if set
	setUp []string // shell commands that inject the fault
	// check must report a finding that contains all texts. Only the checks in also may report other problems.
	check  string
	texts  []string
	also   []string
	repair func(f doctor.Finding) []string // replaces f.Run if the advice has placeholders
	runs   bool                            // a service runs on the host
	then   []string                        // commands to run after the service has started
	anew   bool                            // the remedy requires a restart of the service
	env    string                          // a shell prefix for lateral, such as "ulimit -n 256;"
	flags  string
	user   bool // the doctor runs as a user without privileges
}

// plainCCF is the configuration of a healthy host. @DIR stands for the host's directory.
const plainCCF = `jcs.default=A
jcs.auxiliary.A=org.apache.jcs.auxiliary.lateral.socket.tcp.LateralTCPCacheFactory
jcs.auxiliary.A.attributes=org.apache.jcs.auxiliary.lateral.socket.tcp.TCPLateralCacheAttributes
jcs.auxiliary.A.attributes.TcpListenerPort=57462
jcs.auxiliary.A.attributes.UdpDiscoveryAddr=224.0.0.1
jcs.auxiliary.A.attributes.UdpDiscoveryPort=6780
jcs.auxiliary.A.attributes.UdpDiscoveryEnabled=true
jcs.auxiliary.A.attributes.ClusterSecretFile=@DIR/cluster.secret
`

// with returns plainCCF with the given auxiliary attributes replaced or added.
func with(lines ...string) string {
	text := plainCCF
	for _, l := range lines {
		key, _, _ := strings.Cut(l, "=")
		l = "jcs.auxiliary.A.attributes." + l + "\n"
		i := strings.Index(text, "jcs.auxiliary.A.attributes."+key+"=")
		if i < 0 {
			text += l
			continue
		}
		_, rest, _ := strings.Cut(text[i:], "\n")
		text = text[:i] + l + rest
	}
	return text
}

const dropRoute = "ip route del 224.0.0.0/8"

// traps lists the faults in the order of testdata/findings.txt.
var traps = []trap{
	{name: "all is well"},
	{name: "no multicast route", setUp: []string{dropRoute}, check: "multicast-route", texts: []string{"there is no route for 224.0.0.1", "to make it permanent"}},
	{name: "route too narrow", ccf: with("UdpDiscoveryAddr=228.5.6.7", "UdpDiscoveryPort=6789"), check: "multicast-route",
		texts: []string{"no route for 228.5.6.7", `"224.0.0.0/8 dev eth0" does not cover it`}},
	{name: "route forbidden", setUp: []string{dropRoute, "ip route add prohibit 224.0.0.0/4"}, check: "multicast-route", texts: []string{"forbids it"}},
	{name: "route on loopback", setUp: []string{"ip route replace 224.0.0.0/8 dev lo"}, check: "multicast-route", texts: []string{"only services of this host"}},
	{name: "route into a container network", setUp: []string{"ip link add docker0 type bridge", "ip addr add 172.17.0.1/16 dev docker0", "ip link set docker0 up",
		"ip link add v0 type veth peer name v1", "ip link set v0 master docker0 up", "ip link set v1 up", "ip route replace 224.0.0.0/8 dev docker0",
		"for i in $(seq 1200); do ip link show docker0 | grep -q LOWER_UP && break; sleep 0.05; done"},
		check: "multicast-route", texts: []string{"docker0", "network of containers"}},
	{name: "interface down", setUp: []string{"ip link set eth0 down"}, check: "interfaces", texts: []string{"eth0 is down"}},
	{name: "cable out", setUp: []string{"@CABLE out"}, check: "interfaces", texts: []string{"eth0 is up but has no carrier"}, repair: func(f doctor.Finding) []string {
		if !strings.HasPrefix(f.Do, "plug in the cable") {
			return nil
		}
		return []string{"@CABLE in"}
	}},
	{name: "no address", setUp: []string{"ip addr flush dev eth0"}, check: "interfaces", texts: []string{"eth0 has no address of the family its groups need"}, repair: fillIn("ip ")},
	{name: "only IPv6 addresses", setUp: []string{"printf '::1 localhost\\n%s %s\\n' $(ip -6 -o addr show dev eth0 scope global | sed 's/.*inet6 //; s/\\/.*//') $(hostname) >hosts", "mount --bind hosts /etc/hosts",
		"ip addr del @ADDR/24 dev eth0"}, check: "multicast-route", texts: []string{"IPv4 packets need an IPv4 address", "give all hosts of the cluster an IPv6 group"}},
	{name: "port of a bridge", ccf: with("Interface=eth0"), setUp: []string{"ip link add br0 type bridge", "ip addr flush dev eth0", "ip link set eth0 master br0", "ip addr add @ADDR/24 dev br0", "ip link set br0 up",
		"for i in $(seq 1200); do ip link show br0 | grep -q LOWER_UP && break; sleep 0.05; done"}, check: "interfaces", texts: []string{"eth0 is a port of bridge br0"}},
	{name: "loopback down", setUp: []string{"ip link set lo down"}, check: "interfaces", texts: []string{"lo is down"}},
	{name: "multicast flag off", setUp: []string{"ip link set eth0 multicast off"}, check: "interfaces", texts: []string{"multicast flag off"}},
	{name: "interface misspelt", ccf: with("Interface=eth7"), check: "interfaces", texts: []string{"there is no interface eth7"}},
	{name: "IPv6 switched off", ccf: with("UdpDiscoveryAddr=ff05::7", "UdpDiscoveryPort=6791", "Interface=eth0"), setUp: []string{"sysctl -wq net.ipv6.conf.eth0.disable_ipv6=1"},
		check: "interfaces", texts: []string{"IPv6 is switched off on interface eth0", "/etc/sysctl.d"}, repair: fillIn("sysctl -w ")},
	{name: "no IPv6 multicast route", ccf: with("UdpDiscoveryAddr=ff05::7", "UdpDiscoveryPort=6791"), setUp: []string{"ip -6 route del ff00::/8 dev eth0 table local"},
		check: "multicast-route", texts: []string{"there is no route for ff05::7", "to make it permanent"}},
	{name: "TTL that counts for nothing", ccf: with("UdpTTL=8"), check: "multicast-route", texts: []string{"UdpTTL is 8", "239.1.2.3"}},
	{name: "two services apart", setUp: []string{"mkdir two", "sed s/57462/57461/ groupware/cache.ccf >two/cache.ccf", "echo jcs.auxiliary.A.attributes.Interface=lo >>two/cache.ccf"}, flags: "--config @DIR/two",
		check: "interfaces-alike", texts: []string{"two uses lo for 224.0.0.1:6780", "don't hear each other"}},
	{name: "strict about sources", ccf: with("Interface=eth1"), setUp: []string{"ip link add eth1 link eth0 type macvlan mode bridge", "ip addr add 10.77.0.2@N/24 dev eth1", "ip link set eth1 up",
		"sysctl -wq net.ipv4.conf.eth1.rp_filter=1 net.ipv4.conf.all.rp_filter=0"}, check: "rp-filter", texts: []string{"are dropped when they arrive on eth1", "/etc/sysctl.d"}},
	{name: "snooping bridge", ccf: with("UdpDiscoveryAddr=239.1.2.3", "UdpDiscoveryPort=6793", "Interface=br0"), setUp: []string{"ip link add br0 type bridge mcast_snooping 1 mcast_querier 0",
		"ip addr flush dev eth0", "ip link set eth0 master br0", "ip addr add @ADDR/24 dev br0", "ip link set br0 up",
		"for i in $(seq 1200); do ip link show br0 | grep -q LOWER_UP && break; sleep 0.05; done"},
		check: "snooping", texts: []string{"bridge br0 snoops"}},
	{name: "old IGMP", ccf: with("UdpDiscoveryAddr=239.1.2.3", "UdpDiscoveryPort=6793", "Interface=eth0"), setUp: []string{"sysctl -wq net.ipv4.conf.eth0.force_igmp_version=1"},
		check: "memberships", texts: []string{"IGMP version 1"}},
	{name: "more networks than memberships", ccf: with("UdpDiscoveryPort=6807", "Interface=*"), setUp: []string{"sysctl -wq net.ipv4.igmp_max_memberships=1", "ip link add br-1 type bridge", "ip addr add 172.19.0.1/16 dev br-1", "ip link set br-1 up"},
		check: "memberships", texts: []string{"to be joined on 2 interfaces, and a socket can join on 1", "/etc/sysctl.d"}},
	{name: "iptables drops discovery", setUp: []string{"iptables -A INPUT -i eth0 -p udp -j DROP"}, check: "multicast-loop", texts: []string{"did not come back"}},
	{name: "nft drops discovery", setUp: []string{"nft add table inet fw", "nft add chain inet fw in '{ type filter hook input priority 0; policy drop; }'",
		"nft add rule inet fw in iifname lo accept", "nft add rule inet fw in ct state established accept", "nft add rule inet fw in tcp dport 57462 accept"},
		check: "multicast-loop", texts: []string{"did not come back", "/etc/nftables.conf"}},
	{name: "iptables keeps discovery in", setUp: []string{"iptables -A OUTPUT -o eth0 -p udp -j DROP"}, check: "multicast-loop", texts: []string{"operation not permitted"}},
	{name: "iptables keeps TCP in", setUp: []string{"iptables -A OUTPUT -p tcp --dport 57462 -j DROP"}, check: "peers", texts: []string{"does not answer TCP from this host"}},
	{name: "nft keeps TCP out", setUp: []string{"nft add table inet fw", "nft add chain inet fw in '{ type filter hook input priority 0; policy drop; }'",
		"nft add rule inet fw in iifname lo accept", "nft add rule inet fw in ct state vmap '{ established : accept, related : accept, invalid : drop }'",
		"nft add rule inet fw in icmp type echo-request accept", "nft add rule inet fw in meta l4proto icmpv6 accept", "nft add rule inet fw in udp dport 6780 accept"},
		check: "packet-filter", texts: []string{"chain in of table inet fw", "blocks other hosts from TCP port 57462", "/etc/nftables.conf"}},
	{name: "iptables keeps TCP out", setUp: []string{"iptables -A INPUT -i eth0 -p tcp --syn -j DROP"}, check: "packet-filter", texts: []string{"iptables, chain INPUT", "iptables-save"}},
	{name: "hostname is loopback", setUp: []string{"printf '127.0.0.1 localhost\\n127.0.1.1 %s.example.org %s\\n' $(hostname) $(hostname) >hosts", "mount --bind hosts /etc/hosts"},
		check: "hostname", texts: []string{"127.0.1.1 only (/etc/hosts:2)"}},
	{name: "hostname unknown", setUp: []string{"echo 127.0.0.1 localhost >hosts", "mount --bind hosts /etc/hosts"}, check: "hostname", texts: []string{"does not resolve"}},
	{name: "hostname is another's", setUp: []string{"printf '127.0.0.1 localhost\\n10.9.9.9 %s\\n' $(hostname) >hosts", "mount --bind hosts /etc/hosts"}, check: "hostname", texts: []string{"resolves to 10.9.9.9, which this machine does not have"}},
	{name: "address of another machine", ccf: with("TcpListenerHost=10.9.9.9"), check: "listener-ports", texts: []string{"10.9.9.9 is not an address of this machine"}},
	{name: "TCP port taken", setUp: []string{"@HOLD tcp4 :57462"}, check: "listener-ports", texts: []string{"TCP port 57462", "is taken by"}, repair: fillIn("kill ")},
	{name: "TCP port taken, seen by nobody", user: true, setUp: []string{"@HOLD tcp4 :57462"}, check: "listener-ports", texts: []string{"a process of another user", "as root, lateral doctor shows"}, repair: fillIn("kill ")},
	{name: "UDP port not shared", setUp: []string{"@HOLD udp4 :6780"}, check: "udp-port", texts: []string{"can't be shared with the other sockets"}, also: []string{"neighbours"}, repair: fillIn("kill ")},
	{name: "TcpServers beside discovery", ccf: with("TcpServers=@HELPER:57462"), check: "config", texts: []string{"TcpServers together with UdpDiscoveryEnabled=true"}},
	{name: "peer's name unknown", ccf: with("UdpDiscoveryEnabled=false", "TcpServers=gw:57462"), check: "peer-names", texts: []string{"the name gw does not resolve"}, repair: fillIn("ADDRESS gw")},
	{name: "peer's name is this host", ccf: with("UdpDiscoveryEnabled=false", "TcpServers=gw:57462"), setUp: []string{"printf '127.0.0.1 localhost\\n127.0.1.1 gw\\n@ADDR %s\\n' $(hostname) >hosts", "mount --bind hosts /etc/hosts"},
		check: "peer-names", texts: []string{"the name gw resolves to 127.0.1.1", "dial itself"}, repair: fillIn("ADDRESS gw")},
	{name: "peer's name leads elsewhere now", ccf: with("UdpDiscoveryEnabled=false", "TcpServers=gw:57472"), setUp: []string{"cp /etc/hosts hosts", "echo @HELPER gw >>hosts", "mount --bind hosts /etc/hosts"}, runs: true, anew: true,
		then:  []string{"lateral mesh --wait 1m --nodes 2", "sed 's/.* gw$/10.77.0.250 gw/' /etc/hosts >new && cat new >/etc/hosts"},
		check: "peer-address-changed", texts: []string{"the name gw resolves to 10.77.0.250, and the link of groupware with the peer of that name is with @HELPER", "restart groupware"}},
	{name: "advertised loopback", ccf: with("AdvertiseHost=127.0.0.1"), check: "advertised", texts: []string{"which is loopback"}},
	{name: "another cluster's name", ccf: with("ClusterName=test", "UdpDiscoveryPort=6795"), flags: "--listen 5s", check: "neighbours", texts: []string{`announces a cluster "default"`}},
	{name: "secret for all to read", setUp: []string{"chmod 644 cluster.secret"}, check: "security", texts: []string{"its mode is 0644"}},
	{name: "another secret", ccf: with("UdpDiscoveryPort=6797"), flags: "--listen 5s", setUp: []string{"rm cluster.secret", "lateral keygen cluster.secret"}, check: "neighbours", texts: []string{"is rejected", "fingerprint", "scp"}, repair: fillIn("scp")},
	{name: "packets larger than others take", ccf: with("UdpDiscoveryAddr=228.5.6.7", "UdpDiscoveryPort=6789", "Interface=eth0"), setUp: []string{"ip link set eth0 mtu 4000"}, check: "peers", texts: []string{"accepts packets of 1500 bytes"}},
	{name: "few files", env: "ulimit -n 256;", check: "file-limit", texts: []string{"no more than 256 files"}},
	{name: "few files for a service", env: "ulimit -n 256;", runs: true, check: "file-limit", texts: []string{"no more than 256 files"}},
	{name: "disk full", setUp: []string{"mkdir -p run", "mount -t tmpfs -o size=64k none run", "chmod 700 run"}, check: "disk-space", texts: []string{"has 64 KiB free"}},
	{name: "disk that is read-only", setUp: []string{"mkdir -p run", "mount -t tmpfs none run", "chmod 700 run", "mount -o remount,ro run"}, check: "disk-space", texts: []string{"is read-only"}},
	{name: "disk of a region full", ccf: plainCCF + `jcs.region.Spooled=A,DC
jcs.auxiliary.DC=org.apache.jcs.auxiliary.disk.indexed.IndexedDiskCacheFactory
jcs.auxiliary.DC.attributes=org.apache.jcs.auxiliary.disk.indexed.IndexedDiskCacheAttributes
jcs.auxiliary.DC.attributes.DiskPath=@DIR/spool
`, setUp: []string{"mkdir spool", "mount -t tmpfs -o size=64m none spool"}, check: "disk-tier", texts: []string{"DiskPath of DC", "64.0 MiB free", "free some space"}},
	{name: "remote server somewhere else", ccf: plainCCF + `jcs.region.Shared=A,VC
jcs.auxiliary.VC=lateral.remote.ValkeyCacheFactory
jcs.auxiliary.VC.attributes.FailoverServers=127.0.0.1:6390
`, setUp: []string{"redis-server --port 6379 --save '' --daemonize yes >redis.log", "for i in $(seq 1200); do redis-cli ping >ping 2>&1; grep -q PONG ping && break; sleep 0.05; done"}, check: "remote-tier",
		texts: []string{"server of VC in groupware, 127.0.0.1:6390", "connection refused", "in place of SERVER:6379"}, repair: fillIn("sed -i ")},
	{name: "container on a bridge", setUp: []string{"touch /run/.containerenv", "iptables -A INPUT -s @HELPER -p udp -j DROP"}, check: "neighbours",
		texts: []string{"this is a container (", "--network host"}, repair: fillIn("sed -i ")},
	{name: "a clock that is off", ccf: with("UdpDiscoveryPort=6799"), setUp: clockIs("-300ms"), runs: true, check: "clock", texts: []string{"ahead of this host's", "makestep"}},
	{name: "a clock that is wrong", ccf: with("UdpDiscoveryPort=6801"), setUp: clockIs("-5s"), runs: true, check: "clock", texts: []string{"no link of", "ahead of this node's clock"}},
	{name: "regions differ", ccf: with("UdpDiscoveryPort=6803") + "jcs.region.Differs=A\njcs.region.Differs.elementattributes.IsLateral=false\n", runs: true, anew: true, check: "regions",
		texts: []string{"region Differs: Mode is invalidate on @SELF/groupware", "but replicate on oxgw01/helper", "restart the changed hosts"}},
	{name: "regions of two services differ", ccf: with("UdpDiscoveryPort=6803") + "jcs.region.Differs=A\n", setUp: []string{"mkdir two", "sed 's/=57462/=57461/' groupware/cache.ccf >two/cache.ccf",
		"echo jcs.region.Differs.elementattributes.IsLateral=false >>two/cache.ccf"}, flags: "--config @DIR/two", check: "config", texts: []string{"IsLateral is true here and false there", "configure the region the same way"}},
	{name: "a member that has gone for good", ccf: with("UdpDiscoveryPort=6805", "AnnounceInterval=1s"), setUp: []string{"mkdir two", "sed 's/=57462/=57461/' groupware/cache.ccf >two/cache.ccf"}, runs: true,
		then:  []string{"@TWO", "lateral mesh --wait 1m --nodes 3", "kill -9 @PID", "for i in $(seq 200); do lateral mesh | grep -q 'last heard' && break; sleep 0.5; done"},
		check: "links", texts: []string{"no link to @SELF/two", "if @SELF/two is gone for good"}, repair: fillIn("lateral forget ")},
}

// clockIs returns shell commands that offset the simulated clock of a host's services, and install a fake chronyc that resets it.
func clockIs(off string) []string {
	return []string{"echo " + off + " >clock", `printf '#!/bin/sh\ntest "$*" = makestep && echo 0s >%s/clock\n' @DIR >bin/chronyc`, "chmod 755 bin/chronyc"}
}
