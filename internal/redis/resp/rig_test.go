// SPDX-License-Identifier: Apache-2.0

package resp_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"lateral"
	"lateral/internal/app/service/databases"
	"lateral/internal/base/ccf"
	"lateral/internal/cluster/rawsock"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/memfs"
	"lateral/internal/testutil/respconn"
)

func TestMain(m *testing.M) {
	lab.OverlapWaits()
	lab.CollectRarely()
	// After a failed connection, a valkey-go goroutine sleeps for up to a second before it exits.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/valkey-io/valkey-go.(*call).DelayDo.func1"))
}

// file is a cache.ccf with a local region (Loc), an invalidated region (Inv) and two replicated regions (Rep and
// Ses). Writes to Ses wait for one acknowledgement.
const file = `jcs.default=LTCP
jcs.default.cacheattributes.Acks=0
jcs.region.Loc=
jcs.region.Loc.cacheattributes=org.apache.jcs.engine.CompositeCacheAttributes
jcs.region.Loc.cacheattributes.MaxObjects=100000
jcs.region.Inv=LTCP
jcs.region.Inv.elementattributes=org.apache.jcs.engine.ElementAttributes
jcs.region.Inv.elementattributes.IsLateral=false
jcs.region.Rep=LTCP
jcs.region.Rep.cacheattributes=org.apache.jcs.engine.CompositeCacheAttributes
jcs.region.Rep.cacheattributes.MaxObjects=100000
jcs.region.Ses=LTCP
jcs.region.Ses.cacheattributes=org.apache.jcs.engine.CompositeCacheAttributes
jcs.region.Ses.cacheattributes.Acks=1
jcs.auxiliary.LTCP=org.apache.jcs.auxiliary.lateral.socket.tcp.LateralTCPCacheFactory
jcs.auxiliary.LTCP.attributes=org.apache.jcs.auxiliary.lateral.socket.tcp.TCPLateralCacheAttributes
jcs.auxiliary.LTCP.attributes.TcpListenerPort=57462
jcs.auxiliary.LTCP.attributes.UdpDiscoveryAddr=224.0.0.1
jcs.auxiliary.LTCP.attributes.UdpDiscoveryPort=6780
jcs.auxiliary.LTCP.attributes.UdpDiscoveryEnabled=true
jcs.auxiliary.LTCP.attributes.IssueRemoveOnPut=false
`

// regions is the tests' default mapping from database numbers, and the key prefix ses:, to regions.
const regions = "0=Loc,1=Inv,2=Rep,3=Ses,ses:*=Ses"

// A site is a test cluster that runs in real time and serves on real sockets, which event loops and client
// libraries need. Its slices index the nodes from 0.
type site struct {
	*cluster.Cluster
	started  bool        // newSite has finished starting the initial nodes
	more     string      // extra lines for the cache.ccf
	persists bool        // the nodes have state directories
	tls      *tls.Config // if not nil, the TCP ports of nodes added later need TLS
	nodes    []*cluster.Node
	socks    []string
	ports    []string // the TCP address of each node
}

// emptySite returns a site without nodes. more is appended to the cache.ccf of the nodes added later.
func emptySite(t testing.TB, more string) *site {
	return &site{Cluster: cluster.New(t, cluster.Options{}), more: more}
}

func newSite(t testing.TB, nodes int, edit ...func(c *resp.Config)) *site {
	t.Helper()
	s := emptySite(t, "")
	for i := range nodes {
		s.add(i+1, edit...)
	}
	for _, n := range s.nodes {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		if err := n.WaitComplete(ctx, nodes); err != nil {
			t.Fatal(err)
		}
		cancel()
	}
	s.started = true
	return s
}

func (s *site) add(i int, edit ...func(c *resp.Config)) {
	t := s.T
	cfg, err := ccf.Parse(ccf.Source{Name: "test.ccf", Data: []byte(file + s.more)})
	if err != nil {
		t.Fatal(err)
	}
	late, _ := cfg.Region("Rep")
	late.Name = "RespDB9"
	cfg.OnDemand = []ccf.Region{late}
	machine := cluster.Machine{Addr: cluster.Addr(i)}
	if !s.started {
		machine.Discovery = time.Millisecond
	}
	config := lateral.Config{Service: "web", Host: fmt.Sprint("h", i), CCF: cfg, Logger: slog.New(slog.DiscardHandler)}
	if s.persists {
		machine.Disk, config.StateDir = memfs.New(), "/state"
	}
	n, err := s.Open(machine, config)
	if err != nil {
		t.Fatal(err)
	}
	m, err := keyspace.ParseMap(regions)
	if err != nil {
		t.Fatal(err)
	}
	c := n.ServerConfig(databases.Plan{Mapped: m, OnDemand: map[int]string{9: late.Name}})
	c.Service, c.Version, c.SaveDir = "web", "test", filepath.Join(t.TempDir(), "saved")
	for _, e := range edit {
		e(&c)
	}
	path := filepath.Join(t.TempDir(), "s")
	ln, err := resp.Listen(path)
	if err != nil {
		t.Fatal(err)
	}
	tcp, err := resp.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if s.tls != nil {
		tcp = tlsListener{tcp, s.tls}
	}
	n.Serve(c, ln, tcp)
	t.Cleanup(n.StopServer) // runs before the node is closed and its directories are removed
	s.nodes, s.socks, s.ports = append(s.nodes, n), append(s.socks, path), append(s.ports, tcp.Addr().String())
}

type tlsListener struct {
	net.Listener
	config *tls.Config
}

func (l tlsListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return rawsock.TLSServer(conn, l.config), nil
}

// client connects to the node with index i and selects a database.
func (s *site) client(i int, db string) *respconn.Conn {
	s.T.Helper()
	c := respconn.Dial(s.T, s.socks[i])
	c.Expect("OK", "SELECT", db)
	return c
}

// expectTTL checks that a key's TTL is the given number of seconds, minus at most the time elapsed after since.
func expectTTL(c *respconn.Conn, key string, seconds int, since time.Time) {
	c.T.Helper()
	got := c.Do("TTL", key)
	least := seconds - int(time.Since(since).Seconds()+0.6) // TTL rounds to the nearest second
	if n, err := strconv.Atoi(strings.TrimPrefix(got, "#")); err != nil || n < least || n > seconds {
		c.T.Errorf("TTL %s: got %s, want %d to %d", key, got, least, seconds)
	}
}

// wide pads i with leading zeros to n digits.
func wide(n, i int) string {
	digits := strconv.Itoa(i)
	return strings.Repeat("0", n-len(digits)) + digits
}
