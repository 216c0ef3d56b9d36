// SPDX-License-Identifier: Apache-2.0

//go:build ci

package metrics

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/cluster/jcs"
	"lateral/internal/cluster/secret"
	"lateral/internal/storage/vfs"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/memfs"
	"lateral/internal/testutil/memnet"
)

// plainFile is the base configuration of the fault scenarios. It has two regions on one endpoint.
const plainFile = `jcs.default=
jcs.region.User=A
jcs.region.User.elementattributes=org.apache.jcs.engine.ElementAttributes
jcs.region.User.elementattributes.IsLateral=false
jcs.region.SessionCache=A
jcs.auxiliary.A=org.apache.jcs.auxiliary.lateral.socket.tcp.LateralTCPCacheFactory
jcs.auxiliary.A.attributes=org.apache.jcs.auxiliary.lateral.socket.tcp.TCPLateralCacheAttributes
jcs.auxiliary.A.attributes.TcpListenerPort=57462
jcs.auxiliary.A.attributes.UdpDiscoveryAddr=224.0.0.1
jcs.auxiliary.A.attributes.UdpDiscoveryPort=6780
jcs.auxiliary.A.attributes.UdpDiscoveryEnabled=true
`

// start starts a node with plainFile plus the given lines. A line that begins with a dot, such as
// ".LogBytes=64K", sets an attribute of the endpoint.
func (w *watch) start(host byte, lines ...string) {
	w.t.Helper()
	text := plainFile
	for _, l := range lines {
		if strings.HasPrefix(l, ".") {
			l = "jcs.auxiliary.A.attributes" + l
		}
		text += l + "\n"
	}
	c, err := ccf.Parse(ccf.Source{Name: "story.ccf", Data: []byte(text)})
	if err != nil {
		w.t.Fatal(err)
	}
	if w.disks[host] == nil {
		w.disks[host] = memfs.New()
	}
	n, err := lateral.Open(context.Background(), lateral.Config{Service: "groupware", Host: fmt.Sprint("oxgw0", host), CCF: c, StateDir: "/state",
		Network: machine{w.net.Host(addr(int(host))).Edge(), w.disks[host].Mount()}, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		w.t.Fatal(err)
	}
	w.add(n)
}

// A machine gives a node a simulated network and a simulated file system.
type machine struct {
	*memnet.Edge
	fs vfs.FS
}

func (m machine) FS() vfs.FS { return m.fs }

// put writes count sessions of 4 KB on one node, and updates as many User keys.
func (w *watch) put(node, count int) {
	for i := range count {
		c := cache.Command{Op: cache.Put, Region: "SessionCache", Key: fmt.Sprint("more", i)}
		c.Value.Bytes = strings.Repeat(fmt.Sprintf("%03d ", w.scrapes), 1000)
		if _, err := w.nodes[node].Do(w.t.Context(), c); err != nil {
			w.t.Fatal(err)
		}
		c = cache.Command{Op: cache.Update, Region: "User", Key: fmt.Sprint("more", i)}
		if _, err := w.nodes[node].Do(w.t.Context(), c); err != nil {
			w.t.Fatal(err)
		}
	}
}

const user, sessions = "jcs.region.User.cacheattributes", "jcs.region.SessionCache.cacheattributes"

// slowLink lets a node keep using a link that has a delay of many seconds.
var slowLink = []string{".LinkTimeout=2m", ".OpenTimeOut=60000", ".SocketTimeOut=60000",
	user + ".Acks=0", sessions + ".Acks=0", user + ".WhenLinkDown=serve"}

// faultScenarios raise the alerts that need a configuration other than the stock files.
var faultScenarios = map[string]func(w *watch, dir string){
	"a way that takes long": func(w *watch, _ string) {
		for host := range byte(2) {
			w.start(host+1, slowLink...)
		}
		w.pass(2 * time.Minute)
		w.net.SetDelay(addr(1), addr(2), 25*time.Second)
		w.net.SetDelay(addr(2), addr(1), 25*time.Second)
		w.pass(8 * time.Minute)
		w.alarms("LateralPeerLags", "LateralNoAnswer")
	},
	"one lock taken on two hosts": func(w *watch, _ string) {
		for host := range byte(2) {
			w.start(host + 1)
		}
		w.pass(2 * time.Minute)
		w.net.Partition(addr(1), addr(2)) // too brief for the link to time out
		for _, n := range w.nodes {
			if _, err := n.Do(w.t.Context(), cache.Command{Op: cache.PutIfAbsent, Region: "SessionCache", Key: "lock:1"}); err != nil {
				w.t.Fatal(err)
			}
			time.Sleep(time.Millisecond)
		}
		w.net.HealAll()
		w.pass(2 * time.Minute)
		w.alarms("LateralWritesCollide")
	},
	"too far behind": func(w *watch, _ string) {
		for host := range byte(2) {
			w.start(host+1, ".LogBytes=64K")
		}
		w.pass(2 * time.Minute)
		w.alarms()
		w.net.Block(addr(1), addr(2)) // too brief for the link to time out
		w.put(0, 200)
		time.Sleep(2 * time.Second)
		w.net.HealAll()
		w.pass(2 * time.Minute)
		w.alarms("LateralRegionEmptied")
		w.pass(25 * time.Minute)
		w.alarms()
	},
	"served while a link is down": func(w *watch, _ string) {
		for host := range byte(3) {
			w.start(host+1, user+".WhenLinkDown=serve", user+".StaleMax=10m")
		}
		w.pass(2 * time.Minute)
		w.net.Partition(addr(1), addr(2))
		w.pass(9*time.Minute + 30*time.Second)
		w.alarms("LateralLinkDown")
	},
	"strict, and cut off": func(w *watch, _ string) {
		for host := range byte(2) {
			w.start(host+1, user+".Strict=true")
		}
		w.pass(2 * time.Minute)
		w.alarms()
		w.net.Partition(addr(1), addr(2))
		w.pass(2 * time.Minute)
		w.alarms("LateralLinkDown", "LateralStrictUnserved")
	},
	"it starts, and is filled slowly": func(w *watch, _ string) {
		slow := append([]string{sessions + ".MaxObjects=10000"}, slowLink...)
		w.start(1, slow...)
		w.pass(2 * time.Minute)
		w.put(0, 3000)
		delay := func(d time.Duration) {
			w.net.SetDelay(addr(1), addr(2), d)
			w.net.SetDelay(addr(2), addr(1), d)
		}
		delay(100 * time.Millisecond) // a short delay until the nodes have linked
		w.start(2, slow...)
		time.Sleep(2 * time.Second) // about a fifth of the data arrives
		delay(10 * time.Second)
		w.pass(7 * time.Minute)
		w.alarms("LateralNotReady", "LateralNoAnswer", "LateralPeerLags", "LateralStalled")
	},
	"no replica for Acks": func(w *watch, _ string) {
		acks := []string{"jcs.region.Held=A", "jcs.region.Held.cacheattributes.Acks=1"}
		w.start(1, acks...)
		w.pass(3 * time.Minute)
		w.alarms("LateralRegionUnwritable")
		w.start(2, acks...)
		w.pass(2 * time.Minute)
		w.alarms()
	},
	"a smaller limit on one host": func(w *watch, _ string) {
		w.start(1)
		w.start(2, sessions+".MaxObjects=99999")
		w.pass(17 * time.Minute)
		w.alarms("LateralSettingsDiffer")
	},
	"a host of an exact region is cut off": func(w *watch, _ string) {
		for host := range byte(3) {
			w.start(host+1, "jcs.region.Locks.cacheattributes.Mode=exact", ".MemberTimeout=1h", user+".StaleMax=1h")
		}
		w.pass(2 * time.Minute)
		w.alarms()
		w.net.Partition(addr(1), addr(3))
		w.net.Partition(addr(2), addr(3))
		w.pass(7 * time.Minute)
		w.alarms("LateralHostMissing", "LateralLinkDown", "LateralNoMajority")
	},
	"too small, and open": func(w *watch, _ string) {
		w.start(1, sessions+".MaxObjects=5")
		w.pass(65 * time.Minute)
		w.alarms("LateralReplicaFull", "LateralOpen")
	},
	"memory": func(w *watch, _ string) {
		w.start(1, "jcs.region.Jobs.cacheattributes.Mode=replicate")
		w.pass(2 * time.Minute)
		w.observes = true
		w.nodes[0].SetMaxMemory(1 << 20)
		w.each = func() {
			for i := range 200 {
				c := cache.Command{Op: cache.Put, Region: "Jobs", Key: fmt.Sprint(w.scrapes, ":", i)}
				c.Value.Bytes = strings.Repeat("job ", 1000)
				w.nodes[0].Do(w.t.Context(), c) // refused when the memory is full
			}
		}
		w.pass(8 * time.Minute)
		w.alarms("LateralMemoryRefusing")
		w.each = nil
		w.nodes[0].SetMaxMemory(1 << 30)
		w.pass(12 * time.Minute)
		w.alarms()
	},
	"a full state directory": func(w *watch, _ string) {
		w.start(1, sessions+".Persist=true")
		w.pass(2 * time.Minute)
		w.disks[1].SetCapacity(1)
		w.pass(3 * time.Minute)
		w.alarms("LateralNotPersisting")
		w.disks[1].SetCapacity(0)
		w.pass(2 * time.Minute)
		w.alarms()
	},
	"a host stays off": func(w *watch, _ string) {
		for host := range byte(2) {
			w.start(host+1, sessions+".Persist=true")
		}
		w.pass(2 * time.Minute)
		for _, n := range w.nodes {
			n.Close()
		}
		w.nodes, w.collectors = nil, nil
		w.start(1, sessions+".Persist=true")
		w.pass(7 * time.Minute)
		w.alarms("LateralDataMissing")
		if _, err := w.nodes[0].Forget("oxgw02/groupware"); err != nil {
			w.t.Fatal(err)
		}
		w.pass(2 * time.Minute)
		w.alarms()
	},
	"disks": func(w *watch, dir string) {
		blocked := filepath.Join(dir, "file")
		if err := os.WriteFile(blocked, nil, 0o600); err != nil {
			w.t.Fatal(err)
		}
		disk := func(path string) []string {
			return []string{"jcs.region.SessionCache=A,DC", "jcs.region.SessionCache.cacheattributes.MaxObjects=5",
				"jcs.auxiliary.DC=org.apache.jcs.auxiliary.disk.indexed.IndexedDiskCacheFactory", "jcs.auxiliary.DC.attributes=org.apache.jcs.auxiliary.disk.indexed.IndexedDiskCacheAttributes",
				"jcs.auxiliary.DC.attributes.DiskPath=" + path, "jcs.auxiliary.DC.attributes.MaxPurgatorySize=1"}
		}
		w.start(1, disk(filepath.Join(blocked, "spool"))...)
		w.start(2, disk(filepath.Join(dir, "spool"))...)
		w.each = func() { w.put(1, 20) }
		w.pass(40 * time.Minute)
		w.alarms("LateralDiskFails", "LateralTierDropsWrites")
	},
	"remote tier down": func(w *watch, _ string) {
		const vc = "jcs.auxiliary.VC"
		w.start(1, "jcs.region.SessionCache=A,VC", vc+"=lateral.remote.ValkeyCacheFactory", vc+".attributes.FailoverServers=127.0.0.1:1", vc+".attributes.ZombieQueueMaxSize=5")
		w.each = func() { w.put(0, 20) }
		w.pass(8 * time.Minute)
		w.alarms("LateralRemoteAway", "LateralTierDropsWrites")
	},
	"strangers": func(w *watch, dir string) {
		for host := range byte(3) {
			key := filepath.Join(dir, fmt.Sprint("secret", host/2))
			if host != 1 {
				if _, err := secret.Create(key, time.Now()); err != nil {
					w.t.Fatal(err)
				}
			}
			w.start(host+1, ".ClusterSecretFile="+key)
		}
		w.pass(12 * time.Minute)
		w.alarms("LateralApart", "LateralStrangers")
	},
	"a deaf Java node": func(w *watch, _ string) {
		w.start(1)
		w.start(2)
		group, err := w.net.Host(addr(9)).Multicast(netip.MustParseAddrPort("224.0.0.1:6780"))
		if err != nil {
			w.t.Fatal(err)
		}
		defer group.Close()
		says := jcs.Packet{Gen: jcs.JCS13, Kind: jcs.Passive, Host: "10.0.0.9", Port: 1110, Requester: 4711, Regions: []string{"User"}}
		b, err := says.Encode(&jcs.Serializer{})
		if err != nil {
			w.t.Fatal(err)
		}
		w.each = func() { group.Send(b) } // the Java node announces a port on which nothing listens
		w.pass(7 * time.Minute)
		w.alarms("LateralJavaNodeDown")
	},
	"a change that Java nodes cannot receive": javaUntold,
	"Java nodes disagree":                     javaDisagree,
}

// Each of the faultScenarios raises the expected Prometheus alerts on real nodes.
func TestAlarmsOnMoreFaults(t *testing.T) {
	lab.Long(t)
	for name, tell := range faultScenarios {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			var w *watch
			synctest.Test(t, func(t *testing.T) {
				w = emptyWatch(t)
				tell(w, dir)
				for i, n := range w.nodes {
					if !w.gone[i] {
						n.Close()
					}
				}
				time.Sleep(10 * time.Second) // a goroutine of valkey-go sleeps for another second
			})
			w.checkAlerts(t)
		})
	}
}
