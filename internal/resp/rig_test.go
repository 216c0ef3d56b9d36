// SPDX-License-Identifier: Apache-2.0

package resp_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"lateral"
	"lateral/ccf"
	"lateral/internal/exact"
	"lateral/internal/node"
	"lateral/internal/resp"
	"lateral/internal/resp/backup"
	"lateral/internal/resp/keyspace"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/memnet"
)

func TestMain(m *testing.M) {
	lab.OverlapWaits()
	// After a failed connection valkey-go sleeps for a second at most, and ends.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/valkey-io/valkey-go.(*call).DelayDo.func1"))
}

// file is a ccf with a region of each kind. Rep and Ses are replicated, Ses with an
// acknowledgement.
const file = `jcs.default=LTCP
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

// regions maps the databases of a site, and keys with a prefix.
const regions = "0=Loc,1=Inv,2=Rep,3=Ses,ses:*=Ses"

// A site is some nodes on a network in memory, each with a RESP listener on a unix socket and
// one on a loopback port.
type site struct {
	t       testing.TB
	net     *memnet.Net
	started bool   // the first nodes are up
	more    string // lines of the ccf
	nodes   []*lateral.Node
	socks   []string
	ports   []string // the same by TCP
	fronts  []*resp.Server
	stops   []func() // each stops a Front and waits for it
}

func newSite(t testing.TB, nodes int, edit ...func(c *resp.Config)) *site {
	t.Helper()
	s := &site{t: t, net: memnet.New()}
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

// network spares the first nodes of a site the second in which they would look for earlier ones.
type network struct {
	*memnet.Edge
	late bool
}

func (n network) DiscoveryTime() time.Duration {
	if n.late {
		return time.Second
	}
	return time.Millisecond
}

func (s *site) add(i int, edit ...func(c *resp.Config)) {
	t := s.t
	cfg, err := ccf.Parse(ccf.Source{Name: "test.ccf", Data: []byte(file + s.more)})
	if err != nil {
		t.Fatal(err)
	}
	late, _ := cfg.Region("Rep")
	late.Name = "RespDB9"
	cfg.OnDemand = []ccf.Region{late}
	log := slog.New(slog.DiscardHandler)
	n, err := lateral.Open(context.Background(), lateral.Config{Service: "web", Host: fmt.Sprint("h", i), CCF: cfg,
		Network: network{s.net.Host(netip.AddrFrom4([4]byte{10, 0, 0, byte(i)})).Edge(), s.started}, Logger: log})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Close() })
	m, err := keyspace.ParseMap(regions)
	if err != nil {
		t.Fatal(err)
	}
	c := resp.Config{Map: m, OnDemand: map[int]string{9: late.Name}, Exists: n.HasRegion, Mesh: n.Channels(), Service: "web", Version: "test", Logger: log,
		Open: func(name string) (keyspace.Store, error) {
			store, err := n.Store(name)
			if err != nil {
				return nil, err
			}
			return store.Unencoded(), nil
		}}
	c.Status = n.Status
	c.MeanLifetime = func(name string) time.Duration { store, _ := n.Store(name); return node.OfStore(store).MeanLifetime() }
	c.Order = node.OfNode(n).Order()
	c.Exact = func(name string) *exact.Region { store, _ := n.Store(name); return node.OfStore(store).Exact() }
	regionOf := func(name string) *node.Region { store, _ := n.Store(name); return node.OfStore(store) }
	c.Image = func(ctx context.Context, name string) (backup.Image, string, error) {
		return regionOf(name).NewImage(ctx)
	}
	c.SaveDir = filepath.Join(t.TempDir(), "saved")
	c.Memory = func(r keyspace.Store) *keyspace.Memory {
		if store, ok := r.(*lateral.Store); ok && node.OfStore(store).DirectMemory() != nil {
			b := node.OfStore(store)
			return &keyspace.Memory{Region: b.DirectMemory(), Writable: b.Writable, SampleRate: 4, Timed: func(time.Time, bool) {}}
		}
		return nil
	}
	for _, e := range edit {
		e(&c)
	}
	f, err := resp.New(c)
	if err != nil {
		t.Fatal(err)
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
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- f.Run(ctx, ln, tcp) }()
	end := sync.OnceFunc(func() {
		stop()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(end)
	s.stops = append(s.stops, end)
	s.nodes, s.socks, s.ports, s.fronts = append(s.nodes, n), append(s.socks, path), append(s.ports, tcp.Addr().String()), append(s.fronts, f)
}

// A conn is a client that shows answers as text.
type conn struct {
	t testing.TB
	net.Conn
	r *bufio.Reader
}

// dial connects to the path of a unix socket, or to HOST:PORT.
func dial(t testing.TB, addr string) *conn {
	t.Helper()
	network := "tcp"
	if strings.Contains(addr, "/") {
		network = "unix"
	}
	c, err := net.Dial(network, addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(time.Minute)) // a test that hangs shows where
	return &conn{t, c, bufio.NewReader(c)}
}

// client connects to node i, from 0, and chooses a database.
func (s *site) client(i int, db string) *conn {
	s.t.Helper()
	c := dial(s.t, s.socks[i])
	c.expect("OK", "SELECT", db)
	return c
}

func (c *conn) send(args ...string) {
	c.t.Helper()
	var b strings.Builder
	fmt.Fprintf(&b, "*%d\r\n", len(args))
	for _, a := range args {
		fmt.Fprintf(&b, "$%d\r\n%s\r\n", len(a), a)
	}
	if _, err := io.WriteString(c, b.String()); err != nil {
		c.t.Fatalf("%q: %v", args, err)
	}
}

// do sends a request and returns the answer.
func (c *conn) do(args ...string) string {
	c.t.Helper()
	c.send(args...)
	return c.answer()
}

// words is do with words separated by spaces.
func (c *conn) words(line string) string { c.t.Helper(); return c.do(strings.Fields(line)...) }

func (c *conn) expect(want string, args ...string) {
	c.t.Helper()
	if got := c.do(args...); got != want {
		c.t.Errorf("%q: got %s, want %s", args, got, want)
	}
}

func (c *conn) answer() string {
	c.t.Helper()
	s, err := c.read()
	if err != nil {
		c.t.Fatal(err)
	}
	return s
}

// read returns one answer as text: strings as they are, errors with a minus, arrays in
// brackets, maps in braces, pushes with >.
func (c *conn) read() (string, error) {
	line, err := c.r.ReadString('\n')
	if err != nil {
		return "", err
	}
	line = strings.TrimSuffix(line, "\r\n")
	rest := line[1:]
	switch line[0] {
	case '+', ',', '#', '(':
		return rest, nil
	case ':':
		return "#" + rest, nil
	case '-':
		return line, nil
	case '_':
		return "nil", nil
	case '$', '=':
		n, _ := strconv.Atoi(rest)
		if n < 0 {
			return "nil", nil
		}
		b := make([]byte, n+2)
		if _, err := io.ReadFull(c.r, b); err != nil {
			return "", err
		}
		return string(b[:n]), nil
	}
	n, _ := strconv.Atoi(rest)
	if n < 0 {
		return "nil", nil
	}
	frame := map[byte]string{'*': "[]", '~': "()", '%': "{}", '>': "><"}[line[0]]
	if line[0] == '%' {
		n *= 2
	}
	parts := make([]string, n)
	for i := range parts {
		if parts[i], err = c.read(); err != nil {
			return "", err
		}
	}
	return frame[:1] + strings.Join(parts, " ") + frame[1:], nil
}

// until repeats a request until the answer is as wanted: changes reach the other node soon,
// but not at once.
func (c *conn) until(want string, args ...string) {
	c.t.Helper()
	got := ""
	for end := time.Now().Add(20 * time.Second); time.Now().Before(end); {
		if got = c.do(args...); got == want {
			return
		}
	}
	c.t.Fatalf("%q: still %s, want %s", args, got, want)
}

// expectTTL checks that a key was given a lifetime of so many seconds, not before since.
func (c *conn) expectTTL(key string, seconds int, since time.Time) {
	c.t.Helper()
	got := c.do("TTL", key)
	least := seconds - int(time.Since(since).Seconds()+0.6) // TTL rounds to the nearest second
	if n, err := strconv.Atoi(strings.TrimPrefix(got, "#")); err != nil || n < least || n > seconds {
		c.t.Errorf("TTL %s: got %s, want %d to %d", key, got, least, seconds)
	}
}

// wide is a number of n digits.
func wide(n, i int) string {
	digits := strconv.Itoa(i)
	return strings.Repeat("0", n-len(digits)) + digits
}
