// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package interop

import (
	"fmt"
	"testing"

	"lateral/internal/base/cache"
)

// second adds another lateral auxiliary for region beta. It has its own port and its own multicast group or peers, and
// sends invalidations instead of values.
func second(n node, port, group int, peers ...string) node {
	const b = "jcs.auxiliary.OTHER"
	a := b + ".attributes"
	n.more = append(n.more[:len(n.more):len(n.more)], "jcs.region.beta=OTHER",
		b+"="+n.g.root+lateralFactory, a+"="+n.g.root+".auxiliary.lateral.socket.tcp.TCPLateralCacheAttributes",
		a+".TransmissionTypeName=TCP", fmt.Sprintf("%s.TcpListenerPort=%d", a, port), a+".IssueRemoveOnPut=true", a+".EventQueueType=SINGLE")
	if group == 0 {
		n.more = append(n.more, a+".TcpServers="+peers[0], a+".UdpDiscoveryEnabled=false")
	} else {
		n.more = append(n.more, a+".UdpDiscoveryEnabled=true", a+".UdpDiscoveryAddr=228.5.6.7", fmt.Sprint(a, ".UdpDiscoveryPort=", group))
	}
	return n
}

// TestTwoAuxiliaries checks that two lateral auxiliaries in one cache.ccf link with their Java counterparts
// independently. One auxiliary replicates values, and the other sends invalidations.
func TestTwoAuxiliaries(t *testing.T) {
	t.Parallel()
	if !inside(t) {
		return
	}
	each(t, func(t *testing.T, g generation) {
		group, p := g.ports()
		lateral, java := second(discovering(g, group, p[0]), p[1], group+20), second(discovering(g, group, p[2]), p[3], group+20)
		if g.profile == "jcs2" { // discovery does not work in JCS 2
			at := func(port int) string { return fmt.Sprint("127.0.0.1:", port) }
			lateral = second(node{g: g, port: p[0], peers: []int{p[2]}}, p[1], 0, at(p[3]))
			java = second(node{g: g, port: p[2], peers: []int{p[0]}}, p[3], 0, at(p[1]))
		}
		l := openAt(t, lateral)
		j := start(t, java)
		if n := len(l.Status().Endpoints); n != 2 {
			t.Fatalf("%d endpoints, want 2", n)
		}
		for i := range 2 {
			eventually(t, "each endpoint dials its Java node", func() bool {
				ls := l.Status().Endpoints[i].Links
				return len(ls) > 0 && ls[0].Direction == "out" && ls[0].Protocol == g.family
			})
		}
		reaches(t, "Lateral to Java", 1, lateralPuts(t, l), javaHas(j))
		reaches(t, "Java to Lateral", 2, javaPuts(j), lateralHas(t, l))

		beta := func(op cache.Op, key, value string) cache.Reply {
			t.Helper()
			return do(t, l, cache.Command{Op: op, Region: "beta", Key: key, Value: cache.Value{Bytes: value}}) // with PutOnlyMode, a get reads only local data
		}
		// A put of a different value on either node invalidates the other node's value.
		reaches(t, "Java drops what Lateral puts otherwise", 3, func(key string) {
			j.want("ok", "put beta s:%s s:java", key)
			beta(cache.Put, key, "lateral")
		}, func(key string) bool { return j.get("beta", "s:"+key) == "null" })
		reaches(t, "Lateral drops what Java puts otherwise", 4, func(key string) {
			beta(cache.Put, key, "lateral")
			j.want("ok", "put beta s:%s s:java", key)
		}, func(key string) bool { return !beta(cache.Get, key, "").Found })
		// A remove or clear in one auxiliary's region does not affect the other region.
		put(t, l, "k", "v")
		eventually(t, "the put there", func() bool { return j.get("alpha", "s:k") == "s:v" })
		const other = "s:java"
		j.want("ok", "put beta s:k %s", other)
		do(t, l, cache.Command{Op: cache.Remove, Key: "k"})
		eventually(t, "Java removes", func() bool { return j.get("alpha", "s:k") == "null" })
		if got := j.get("beta", "s:k"); got != other {
			t.Errorf("the other region had %s and has %s", other, got)
		}
		j.want("ok", "put alpha s:k s:again")
		eventually(t, "the put here", func() bool { _, ok := held(t, l, "k"); return ok })
		do(t, l, cache.Command{Op: cache.RemoveAll, Region: "beta"})
		eventually(t, "Java clears", func() bool { return j.ask("size beta") == "0" })
		if j.get("alpha", "s:k") != "s:again" {
			t.Error("a region of the other auxiliary was cleared, too")
		}
		j.want("ok", "remove alpha s:k")
		eventually(t, "Lateral removes", func() bool { _, ok := held(t, l, "k"); return !ok })
		for _, e := range l.Status().Endpoints {
			if c := e.Counters; c["jcs_messages_out"] == 0 || c["jcs_messages_in"] == 0 || c["jcs_skipped"]+c["jcs_unapplied"]+c["jcs_untold"] > 0 {
				t.Errorf("counters of %s = %v, want messages in both directions and none dropped", e.Endpoint, c)
			}
		}
	})
}
