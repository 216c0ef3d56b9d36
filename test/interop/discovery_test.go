// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package interop

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral"
	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
)

// inside reruns the test in its own network namespace, which multicast cannot leave. It returns true in that child
// process, and false in the parent after the child has finished.
func inside(t *testing.T) bool {
	t.Helper()
	needJava(t)
	if os.Getenv(lab.Child) != "" {
		for _, c := range []string{"link set lo up", "link add jcs0 type veth peer name jcs1", "link set jcs1 up", "addr add 10.77.0.1/24 dev jcs0", "link set jcs0 up multicast on",
			"route add 224.0.0.0/4 dev jcs0"} {
			if out, err := exec.Command("ip", strings.Fields(c)...).CombinedOutput(); err != nil && !bytes.Contains(out, []byte("exists")) {
				t.Fatalf("ip %s: %v: %s", c, err, out)
			}
		}
		return true
	}
	if err := exec.Command("unshare", "-n", "true").Run(); err != nil || os.Getuid() != 0 {
		lab.Missing(t, "needs root and unshare, for a network of its own: multicast must not leave this machine")
	}
	args := []string{"-n", os.Args[0], "-test.run=^" + t.Name() + "$", "-test.v", "-test.timeout=5m", fmt.Sprint("-rounds=", *rounds)}
	if *update {
		args = append(args, "-update")
	}
	cmd := exec.Command("unshare", args...)
	cmd.Env = append(os.Environ(), lab.Child+"="+tools.dir)
	out, err := cmd.CombinedOutput()
	if err != nil || testing.Verbose() {
		t.Logf("in a namespace:\n%s", out)
	}
	if err != nil {
		t.Fatal(err)
	}
	lab.SkipLikeChild(t, out)
	return false
}

// discovering configures a node for multicast discovery. The group argument is the UDP port.
func discovering(g generation, group, port int, more ...string) node {
	return node{g: g, port: port, more: append(more, ".UdpDiscoveryEnabled=true", ".UdpDiscoveryAddr=228.5.6.7", fmt.Sprint(".UdpDiscoveryPort=", group))}
}

// ports returns a discovery port and node ports that are unique to the generation, so that tests can run in parallel.
func (g generation) ports() (group int, nodes [4]int) {
	i := slices.Index(generations, g)
	for n := range nodes {
		nodes[n] = 22001 + 10*i + n
	}
	return 6780 + i, nodes
}

// Two Java and two Lateral nodes discover each other by multicast.
// Puts replicate between Lateral and Java in both directions, except from JCS 2, which ignores discovered peers.
//
//ci:release
func TestDiscovery(t *testing.T) {
	if !inside(t) {
		return
	}
	each(t, func(t *testing.T, g generation) {
		group, ports := g.ports()
		j1 := start(t, discovering(g, group, ports[0]))
		l1 := openAt(t, discovering(g, group, ports[1]))
		l2 := openAt(t, discovering(g, group, ports[2]))
		j2 := start(t, discovering(g, group, ports[3]))
		began := time.Now()
		// JCS 2 does not connect to discovered peers, so the mesh status must report both of its nodes as unconnected.
		settled := func(m cache.MeshStatus) bool {
			if g.profile != "jcs2" {
				return m.Complete && m.Nodes == 2
			}
			otherFault := func(f cache.Fault) bool { return f.Kind != "java-unconnected" }
			return !m.Complete && m.Nodes == 2 && len(m.Missing) == 0 && len(m.Faults) == 2 && !slices.ContainsFunc(m.Faults, otherFault)
		}
		eventually(t, "the two Lateral nodes have one mesh link", func() bool { return settled(l1.Mesh()) })
		linked(t, l1, g, 2)
		linked(t, l2, g, 2)
		t.Logf("all Java nodes are dialled %v after the last has its regions", time.Since(began).Round(time.Millisecond))
		n := 0
		for name, l := range map[string]*lateral.Node{"first": l1, "second": l2} {
			for jn, j := range map[string]*jvm{"first": j1, "second": j2} {
				n++
				reaches(t, name+" Lateral to "+jn+" Java", n, lateralPuts(t, l), javaHas(j))
				if g.profile != "jcs2" { // discovery does not work in JCS 2
					n++
					reaches(t, jn+" Java to "+name+" Lateral", n, javaPuts(j), lateralHas(t, l))
				}
			}
		}
		reaches(t, "Lateral to Lateral", 99, lateralPuts(t, l1), lateralHas(t, l2))
		for _, l := range []*lateral.Node{l1, l2} {
			for _, k := range l.Status().Endpoints[0].Links {
				if k.Protocol != "mesh" && k.Protocol != g.family {
					t.Errorf("link protocol = %s, want mesh or %s", k.Protocol, g.family)
				}
			}
			if m := l.Mesh(); !settled(m) || len(m.Links) < 3 {
				t.Errorf("mesh = %+v, want it settled with at least 3 links", m)
			}
		}
		j1.want("ok", "shutdown")
		if g.profile == "jcs3" {
			linked(t, l1, g, 1) // JCS 3 announces its shutdown
		}
	})
}

// TestBridge checks that a Lateral node with Bridge=true relays changes between JCS 1.3, 2.2.1 and 3.2.1, which cannot
// talk to each other. Relayed application classes are reported for each direction.
func TestBridge(t *testing.T) {
	if !inside(t) {
		return
	}
	needJava(t)
	var jvms []*jvm
	for i, g := range generations {
		n := discovering(g, 6780, 22002+i)
		if g.profile == "jcs2" { // discovery does not work in JCS 2
			n.more = append(n.more, ".TcpServers=127.0.0.1:22001")
		}
		jvms = append(jvms, launch(t, n))
	}
	// Let JCS 1.3 finish starting before Lateral announces itself. If it hears a peer before it has loaded its discovery settings,
	// it connects twice and sends every change twice, which would break the counts below.
	jvms[0].open()
	l := openAt(t, discovering(generations[0], 6780, 22001, ".Bridge=true"))
	for _, j := range jvms[1:] {
		j.open()
	}
	for _, g := range generations {
		linked(t, l, g, 1)
	}
	for i, from := range jvms {
		for k, to := range jvms {
			if from != to {
				crosses(t, from, to, 3*i+k)
			}
		}
	}
	// A round waits until a put from each node has reached all nodes, which means that earlier messages have too.
	n := 100
	round := func() (puts int64) {
		for _, from := range jvms {
			n++
			reaches(t, "from JCS "+from.g.name+" to all", n, func(key string) { puts++; javaPuts(from)(key) }, func(key string) bool {
				return !slices.ContainsFunc(jvms, func(j *jvm) bool { return !javaHas(j)(key) })
			})
		}
		return puts
	}
	round()
	e := l.Status().Endpoints[0]
	c := e.Counters
	if c["jcs_bridged"] < 48 || c["jcs_bridged_foreign"] != 6 || c["jcs_untold"]+c["jcs_unapplied"]+c["jcs_skipped"] > 0 {
		t.Errorf("counters = %v, want at least 48 bridged, 6 foreign and none dropped", c)
	}
	var ways []string
	for _, x := range e.JavaLosses { // each Person was relayed to both other nodes
		if x.Kind != cache.LossClass || x.Class != "Driver$Person" || x.Region != "alpha" || x.Count != 2 || !strings.HasPrefix(x.Key, "person") {
			t.Errorf("loss = %+v, want class Driver$Person twice in region alpha", x)
		}
		ways = append(ways, x.Way())
	}
	slices.Sort(ways)
	if want := []string{"jcs-1.3 → jcs-2", "jcs-1.3 → jcs-3", "jcs-2 → jcs-1.3", "jcs-2 → jcs-3", "jcs-3 → jcs-1.3", "jcs-3 → jcs-2"}; !slices.Equal(ways, want) || len(e.Relayed) != len(want) {
		t.Errorf("directions = %v, relayed = %v; want %v", ways, e.Relayed, want)
	}
	// Check that no message loops. The counter may lag behind a delivery.
	sent := func() int64 { return l.Status().Endpoints[0].Counters["jcs_messages_out"] }
	eventually(t, "each put is sent to the two other nodes, and nothing else is sent", func() bool {
		before := sent()
		puts := round() + round()
		return sent()-before == 2*puts
	})
}

// crosses checks that every kind of change on one Java node reaches a node of another generation.
func crosses(t *testing.T, from, to *jvm, i int) {
	t.Helper()
	name := "from JCS " + from.g.name + " to " + to.g.name
	reaches(t, name, i, javaPuts(from), javaHas(to))
	from.want("ok", "put alpha i:%d list:a,b", i)
	eventually(t, name+": a key and a value that are no strings", func() bool { return to.get("alpha", fmt.Sprintf("i:%d", i)) == "list:a,b" })
	to.want("ok", "remove alpha i:%d", i)
	eventually(t, name+": removal in return", func() bool { return from.get("alpha", fmt.Sprintf("i:%d", i)) == "null" })

	from.want("ok", "gput alpha grp%d s:user s:bob", i)
	from.want("ok", "gput alpha grp%d s:mail s:bob@x", i)
	eventually(t, name+": a group", func() bool {
		return to.ask("gget alpha grp%d s:user", i) == "s:bob" && to.ask("gget alpha grp%d s:mail", i) == "s:bob%40x"
	})
	from.want("ok", "gremove alpha grp%d s:user", i)
	eventually(t, name+": one of a group", func() bool { return to.ask("gget alpha grp%d s:user", i) == "null" })
	from.want("ok", "ginvalidate alpha grp%d", i)
	eventually(t, name+": the group", func() bool { return to.ask("gget alpha grp%d s:mail", i) == "null" })

	from.want("ok", "put alpha s:person%d person:Ann", i)
	eventually(t, name+": a class of the application", func() bool { return to.get("alpha", fmt.Sprintf("s:person%d", i)) == "person:Ann3truetrue" })
	from.want("ok", "clear alpha")
	eventually(t, name+": clear", func() bool { return to.ask("size alpha") == "0" })
}
