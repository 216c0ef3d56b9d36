// SPDX-License-Identifier: Apache-2.0

package node_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral"
	"lateral/internal/app/node"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/cluster/mesh"
	"lateral/internal/ops/health"
)

// observed returns a JCS ccf with the given region lines. more holds extra attributes of the
// auxiliary.
func observed(regions string, more ...string) string {
	const a = "jcs.auxiliary.LTCP.attributes"
	text := "jcs.default=LTCP\njcs.default.cacheattributes.MaxObjects=1000\n" + regions +
		"\njcs.auxiliary.LTCP=org.apache.commons.jcs3.auxiliary.lateral.socket.tcp.LateralTCPCacheFactory\n" +
		a + "=org.apache.commons.jcs3.auxiliary.lateral.socket.tcp.TCPLateralCacheAttributes\n" + a + ".TcpListenerPort=57462\n" + a + ".UdpDiscoveryAddr=224.0.0.1\n"
	for _, m := range more {
		text += a + "." + m + "\n"
	}
	return text
}

func (c *services) startText(name string, host int, text string) *lateral.Node {
	c.T.Helper()
	cfg, err := ccf.Parse(ccf.Source{Name: name + ".ccf", Data: []byte(text)})
	if err != nil {
		c.T.Fatal(err)
	}
	return c.open(name, onHost(host), lateral.Config{Service: name, Host: fmt.Sprintf("host%d", host), CCF: cfg})
}

// An observer (ListenOnly) discovers a cluster's regions and receives its changes, but is not a member
// and rejects writes.
func TestObserver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServices(t)
		const regions = "jcs.region.alpha=LTCP\njcs.region.beta=LTCP"
		a, b := c.startText("a", 1, observed(regions)), c.startText("b", 2, observed(regions))
		c.wait(2)
		time.Sleep(time.Minute) // by now, the nodes announce themselves only every 10 s
		o := c.startText("o", 3, observed("", "ListenOnly=true"))
		time.Sleep(500 * time.Millisecond)
		if st := o.Status(); len(st.Regions) != 2 {
			t.Errorf("the observer discovered %d regions, want 2", len(st.Regions))
		}
		other := c.startText("p", 4, observed("", "ListenOnly=true"))
		time.Sleep(10 * time.Second)
		c.put("a", "alpha", "k", "v")
		c.put("b", "beta", "k", "w")
		time.Sleep(time.Second)
		for _, x := range []*lateral.Node{o, other} {
			if rep, err := x.Do(context.Background(), cache.Command{Op: cache.Get, Region: "alpha", Key: "k"}); err != nil || rep.Element.Value.Bytes != "v" {
				t.Errorf("Get on an observer = %q, %v, want v", rep.Element.Value.Bytes, err)
			}
		}
		for name, n := range map[string]*lateral.Node{"a": a, "b": b} {
			observerIsNoMember(t, name, n)
		}
		observerStatus(t, o)
		c.strange(3)
		if s := node.OfNode(o).Survey(context.Background()); len(s) != 0 {
			t.Errorf("it takes part in a survey: %+v", s)
		}
		observerRefuses(t, o)
		rep, err := a.Do(context.Background(), cache.Command{Op: cache.Get, Region: "alpha", Key: "k"})
		if err != nil || rep.Element.Value.Bytes != "v" {
			t.Errorf("Get after the rejected writes = %+v, %v, want v", rep, err)
		}
		if m := health.Mesh(a.Status(), b.Status(), o.Status(), other.Status()); !m.Complete || m.Expected != 1 || m.Nodes != 4 {
			t.Errorf("combined mesh = %+v, want complete with 4 nodes and 1 expected link", m)
		}
		if v, err := o.Verify(context.Background(), "", false); err != nil || v.Verdict != cache.Unknown || len(v.Regions) != 2 || !v.Regions[0].Observed {
			t.Errorf("Verify on an observer = %+v, %v, want Unknown for 2 observed regions", v, err)
		}
	})
}

// observerIsNoMember checks that n has outgoing links to two observers, but counts only two nodes as
// members.
func observerIsNoMember(t *testing.T, name string, n *lateral.Node) {
	if m := n.Mesh(); !m.Complete || m.Nodes != 2 || m.Expected != 1 {
		t.Errorf("mesh of %s = %+v, want complete with 2 nodes", name, m)
	}
	observers := 0
	for _, l := range n.Status().Endpoints[0].Links {
		if l.To.Service == "observer" && l.Direction == "out" {
			observers++
		}
	}
	if observers != 2 {
		t.Errorf("links of %s = %+v, want 2 outgoing links to observers", name, n.Status().Endpoints[0].Links)
	}
	if err := n.Barrier(context.Background()); err != nil {
		t.Error(err)
	}
}

// strange checks that the observer on host closes mesh protocol connections without sending a hello.
func (c *services) strange(host int) {
	c.T.Helper()
	for range 5 {
		conn, err := c.Net.Host(hostAddr(9)).Edge().Dial(context.Background(), hostAddr(host).String()+":57462")
		if err != nil {
			c.T.Fatal(err)
		}
		io.WriteString(conn, mesh.Magic)
		conn.SetReadDeadline(time.Now().Add(time.Second))
		if b, err := io.ReadAll(conn); err != nil || len(b) > 0 {
			c.T.Errorf("the observer sent %q, %v, want a close without data", b, err)
		}
		conn.Close()
	}
	synctest.Wait() // a connection is counted after it is closed
	if k := c.nodes["o"].Status().Endpoints[0].Counters; k["jcs_refused"] != 5 || k["accepted"] != 0 {
		c.T.Errorf("counters = %v, want jcs_refused=5 and accepted=0", k)
	}
}

func observerStatus(t *testing.T, o *lateral.Node) {
	st := o.Status()
	e := st.Endpoints[0]
	if !e.ListenOnly || e.Observed == nil || len(e.Members) != 1 || e.Members[0].Role != "observer" || e.Listen == "" || e.Security.Open != "" || len(e.JavaDown) > 0 {
		t.Errorf("endpoint = %+v, want a listening observer without problems", e)
	}
	nodes := 0
	for _, n := range e.JavaNodes {
		if n.Lateral && !n.Observer && n.Addr == n.Source+":57462" && strings.Join(n.Regions, " ") == "alpha beta" {
			nodes++
		}
	}
	if nodes != 2 || len(e.JavaNodes) != 3 {
		t.Errorf("discovered nodes = %+v, want 3, of which 2 are members", e.JavaNodes)
	}
	var alpha, beta uint64
	for _, n := range e.Observed.Nodes {
		for _, r := range n.Regions {
			if r.Region == "alpha" {
				alpha += r.Puts
			} else if r.Region == "beta" {
				beta += r.Puts
			}
		}
	}
	if alpha != 1 || beta != 1 {
		t.Errorf("observed nodes = %+v, want 1 put per region", e.Observed.Nodes)
	}
	for name, want := range map[string]int64{"jcs_messages_out": 0, "jcs_dialled": 0, "jcs_bytes_out": 0, "dialled": 0, "jcs_accepted": 2, "jcs_messages_in": 2} {
		if e.Counters[name] != want {
			t.Errorf("%s is %d, want %d", name, e.Counters[name], want)
		}
	}
	if m := o.Mesh(); !m.Complete || m.Expected != 0 || len(m.Links) != 2 {
		t.Errorf("mesh = %+v, want complete with 2 links and none expected", m)
	}
	if len(st.Regions) != 2 || st.Regions[0].Elements != 1 || !st.Regions[0].Ready {
		t.Errorf("regions = %+v, want 2, the first ready with 1 element", st.Regions)
	}
}

// observerRefuses checks that every kind of write on an observer fails with ErrObserved.
func observerRefuses(t *testing.T, o *lateral.Node) {
	ctx := context.Background()
	r, err := lateral.In(o, "alpha", lateral.Text)
	if err != nil {
		t.Fatal(err)
	}
	for _, op := range []cache.Op{cache.Put, cache.PutIfAbsent, cache.Update, cache.Remove, cache.RemoveAll, cache.RemoveGroup, cache.RemoveTag, cache.Take, cache.Merge} {
		for _, from := range []cache.Origin{cache.Application, cache.LocalOnly} {
			if _, err := o.Do(ctx, cache.Command{Op: op, Origin: from, Region: "alpha", Key: "k"}); !errors.Is(err, cache.ErrObserved) {
				t.Errorf("%s: %v, want ErrObserved", op, err)
			}
		}
	}
	changed := false
	for name, do := range map[string]func() error{
		"Put":    func() error { return r.Put(ctx, "k", "x") },
		"Remove": func() error { return r.Remove(ctx, "k") },
		"Clear":  func() error { return r.Clear(ctx) },
		"Tagged": func() error { return r.PutTagged(ctx, "k", "x", "tag") },
		"Tag":    func() error { _, err := r.RemoveTag(ctx, "tag"); return err },
		"Take":   func() error { _, _, err := r.Take(ctx, "k"); return err },
		"Update": func() error {
			return r.Update(ctx, "k", func(context.Context) error { changed = true; return nil })
		},
	} {
		if err := do(); !errors.Is(err, cache.ErrObserved) || !strings.Contains(err.Error(), "ListenOnly") {
			t.Errorf("%s: %v, want ErrObserved mentioning ListenOnly", name, err)
		}
	}
	if changed {
		t.Error("the source was changed before the refusal")
	}
	if v, err := r.GetOrLoad(ctx, "loaded", func(context.Context) (string, error) { return "x", nil }); v != "x" || err != nil {
		t.Errorf("a load: %q, %v", v, err)
	}
	if _, ok, _ := r.Get(ctx, "loaded"); ok {
		t.Error("the observer cached a loaded value")
	}
	if v, ok, err := r.Get(ctx, "k"); v != "v" || !ok || err != nil {
		t.Errorf("Get = %q, %v, %v, want v", v, ok, err)
	}
}

// A node that lists a ListenOnly observer in TcpServers sends it changes, but does not count it as a member.
func TestObserverListed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServices(t)
		const regions = "jcs.region.alpha=LTCP"
		o := c.startText("o", 2, observed(regions, "ListenOnly=true", "UdpDiscoveryEnabled=false"))
		a := c.startText("a", 1, observed(regions, "TcpServers=10.0.0.2:57462", "UdpDiscoveryEnabled=false"))
		time.Sleep(10 * time.Second)
		c.put("a", "alpha", "k", "v")
		time.Sleep(time.Second)
		if got := c.get("o", "alpha", "k"); got != "v" {
			t.Errorf("the observer holds %q, want v", got)
		}
		if m := a.Mesh(); !m.Complete || m.Nodes != 1 {
			t.Errorf("mesh = %+v, want complete with 1 node", m)
		}
		if k := o.Status().Endpoints[0].Counters; k["jcs_bytes_out"]+k["dialled"]+k["packets_sent"] != 0 {
			t.Errorf("counters = %v, want no outgoing traffic", k)
		}
	})
}

// A node can be a member on one endpoint and an observer on another. Peers expect no mesh link to the
// observing endpoint.
func TestObserverIsNoSibling(t *testing.T) {
	two := func(more string) string {
		text := observed("jcs.region.alpha=LTCP\njcs.region.beta=OBS")
		const b = "jcs.auxiliary.OBS.attributes"
		return text + "jcs.auxiliary.OBS=org.apache.commons.jcs3.auxiliary.lateral.socket.tcp.LateralTCPCacheFactory\n" +
			b + "=org.apache.commons.jcs3.auxiliary.lateral.socket.tcp.TCPLateralCacheAttributes\n" + b + ".TcpListenerPort=57463\n" +
			b + ".UdpDiscoveryAddr=224.0.0.1\n" + b + ".UdpDiscoveryPort=6781\n" + more
	}
	synctest.Test(t, func(t *testing.T) {
		c := newServices(t)
		c.startText("a", 1, two(""))
		o := c.startText("o", 2, two("jcs.auxiliary.OBS.attributes.ListenOnly=true\n"))
		c.wait(2)
		time.Sleep(10 * time.Second) // an observer receives changes only after it is discovered
		c.put("a", "beta", "k", "v")
		c.put("o", "alpha", "k", "w")
		time.Sleep(time.Second)
		if c.get("o", "beta", "k") != "v" || c.get("a", "alpha", "k") != "w" {
			t.Error("a write did not arrive in the observed region beta or the shared region alpha")
		}
		if err := o.Barrier(context.Background()); err != nil {
			t.Error(err)
		}
	})
}
