// SPDX-License-Identifier: Apache-2.0

package node_test

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral"
	"lateral/ccf/stock"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/testutil/cluster"
)

// services is a simulated cluster whose nodes are addressed by name and used through the Go API. Each node has its
// own cache.ccf, and a host may run several nodes.
type services struct {
	*cluster.Cluster
	nodes       map[string]*lateral.Node // the running nodes
	procs       map[string]*cluster.Node // the most recent process of each name
	edit        func(service, text string) string
	now         func(name string) func() time.Time // the clock for nodes started by own; nil means time.Now
	earlierLogs map[string]string
}

func newServices(t *testing.T) *services {
	return &services{Cluster: cluster.New(t, cluster.Options{}), nodes: map[string]*lateral.Node{}, procs: map[string]*cluster.Node{},
		earlierLogs: map[string]string{}}
}

// open starts a node on m and registers it under name.
func (c *services) open(name string, m cluster.Machine, config lateral.Config) *lateral.Node {
	c.T.Helper()
	n, err := c.Open(m, config)
	if err != nil {
		c.T.Fatal(err)
	}
	if old := c.procs[name]; old != nil {
		c.earlierLogs[name] += old.Log()
	}
	c.nodes[name], c.procs[name] = n.Node, n
	return n.Node
}

func onHost(n int) cluster.Machine { return cluster.Machine{Addr: hostAddr(n)} }

func (c *services) close() {
	for _, n := range c.nodes {
		n.Close()
	}
}

func hostAddr(n int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, byte(n)}) }

// start opens a service with the stock Open-Xchange files. The name is host/service, such as
// "1/groupware".
func (c *services) start(name string) *lateral.Node {
	c.T.Helper()
	var host int
	var service string
	fmt.Sscanf(strings.Replace(name, "/", " ", 1), "%d %s", &host, &service)
	files := stock.Files(service)
	for i := range files {
		if c.edit != nil {
			files[i].Data = []byte(c.edit(service, string(files[i].Data)))
		}
	}
	cfg, err := ccf.Parse(files...)
	if err != nil {
		c.T.Fatal(err)
	}
	return c.open(name, onHost(host), lateral.Config{Service: service, Host: fmt.Sprintf("oxgw%02d", host), CCF: cfg})
}

func (c *services) logged(name, text string) bool {
	return strings.Contains(c.earlierLogs[name]+c.procs[name].Log(), text)
}

func (c *services) wait(nodes int) {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	began := time.Now()
	for name, n := range c.nodes {
		if err := n.WaitComplete(ctx, nodes); err != nil {
			c.T.Fatalf("WaitComplete on %s: %v", name, err)
		}
	}
	c.T.Logf("complete after %v", time.Since(began))
}

func (c *services) ready() {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for name, n := range c.nodes {
		if err := n.WaitReady(ctx); err != nil {
			c.T.Fatalf("WaitReady on %s: %v", name, err)
		}
	}
}

func (c *services) put(name, region, key, value string) {
	c.T.Helper()
	if _, err := c.nodes[name].Do(context.Background(), cache.Command{Op: cache.Put, Region: region, Key: key, Value: cache.Value{Bytes: value}}); err != nil {
		c.T.Fatal(err)
	}
}

func (c *services) get(name, region, key string) string {
	c.T.Helper()
	rep, err := c.nodes[name].Do(context.Background(), cache.Command{Op: cache.Get, Region: region, Key: key})
	if err != nil {
		c.T.Fatal(err)
	}
	if !rep.Found {
		return ""
	}
	return rep.Element.Value.Bytes
}

//ci:race
func TestThePage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServices(t)
		for _, s := range []string{"1/groupware", "1/admindaemon", "2/groupware", "2/admindaemon"} {
			c.start(s)
		}
		c.wait(4)
		st := c.nodes["1/groupware"].Mesh()
		if st.Expected != 7 || st.Present != 7 || !st.Complete {
			t.Fatalf("mesh = %+v, want complete with 7 links", st)
		}
		c.put("1/groupware", "SessionCache", "s1", "anna")
		time.Sleep(10 * time.Millisecond)
		if got := c.get("2/groupware", "SessionCache", "s1"); got != "anna" {
			t.Fatalf("session on the peer = %q, want anna", got)
		}
		c.close()
	})
}
