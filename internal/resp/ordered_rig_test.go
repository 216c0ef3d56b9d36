// SPDX-License-Identifier: Apache-2.0

package resp_test

import (
	"bufio"
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lateral"
	"lateral/cache"
	"lateral/ccf"
	"lateral/internal/exact"
	"lateral/internal/node"
	"lateral/internal/resp"
	"lateral/internal/resp/backup"
	"lateral/internal/resp/keyspace"
	"lateral/internal/testutil/memfs"
	"lateral/internal/testutil/memnet"
	"lateral/internal/vfs"
)

const orderedFile = `jcs.region.A.cacheattributes.Mode=ordered
jcs.region.B.cacheattributes.Mode=ordered
jcs.region.Loc.cacheattributes.Mode=local
jcs.region.Rep.cacheattributes.Mode=replicate
`

const orderedMap = "0=A,1=B,2=Loc,3=Rep"

// hop is the time from one host to another.
const hop = 500 * time.Microsecond

// An orderedCluster is hosts with ordered regions and a RESP listener each, in virtual time.
type orderedCluster struct {
	t       *testing.T
	net     *memnet.Net
	hosts   map[int]*orderedHost
	file    func(host int) string
	mapping func(host int) string
	disks   map[int]*memfs.Disk
	dir     string // of the files of imports

	configure func(host int, config *lateral.Config) // may be nil
	limit     resp.MemoryLimit                       // of the listeners; may be nil

	together int // hosts that start at once, as the founders of an exact region must; 0: one after the other
}

type orderedHost struct {
	node     *lateral.Node
	edge     *memnet.Edge
	kill     func() // ends the node without a handover
	stopRESP func()
}

type edgeWithDisk struct {
	*memnet.Edge
	fs vfs.FS
}

func (e edgeWithDisk) FS() vfs.FS { return e.fs }

func orderedAddr(host int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, byte(host)}) }

// inOrderedCluster runs a test on hosts 1 to n, of which the first is the primary.
func inOrderedCluster(t *testing.T, n int, test func(c *orderedCluster), edit ...func(c *orderedCluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &orderedCluster{t: t, net: memnet.New(), hosts: map[int]*orderedHost{}, disks: map[int]*memfs.Disk{}}
		c.dir = t.TempDir()
		c.file = func(int) string { return orderedFile }
		c.mapping = func(int) string { return orderedMap }
		for _, e := range edit {
			e(c)
		}
		n = max(n, c.together)
		for a := 1; a <= n+1; a++ {
			for b := 1; b < a; b++ {
				c.delay(a, b, hop)
				c.delay(b, a, hop)
			}
		}
		defer func() {
			c.net.HealAll()
			for host := range c.hosts {
				c.crash(host)
			}
		}()
		for host := 1; host <= c.together; host++ {
			c.start(host)
		}
		for host := 1; host <= n; host++ {
			if host > c.together {
				c.start(host)
			}
			c.awaitReady(host)
		}
		c.awaitOnePrimary()
		test(c)
	})
}

func (c *orderedCluster) delay(from, to int, d time.Duration) {
	c.net.SetDelay(orderedAddr(from), orderedAddr(to), d)
}

type hostLog struct {
	t    *testing.T
	host int
}

func (l hostLog) Write(line []byte) (int, error) {
	l.t.Logf("h%d %s", l.host, line)
	return len(line), nil
}

// withNap gives a script the function nap(ms), in which virtual time passes. It takes steps of 10 ms, after each of which
// the script's meter reads the clock.
const withNap = `local function nap(ms)
  for left = ms, 1, -10 do redis.log(redis.LOG_WARNING, 'nap ' .. math.min(left, 10)) for i = 1, 20 do end end
end `

type napHandler struct{ slog.Handler }

func (h napHandler) Handle(ctx context.Context, r slog.Record) error {
	ms := 0
	for a := range r.Attrs {
		if a.Key == "text" {
			fmt.Sscanf(strings.Trim(a.Value.String(), `"'`), "nap %d", &ms)
		}
	}
	if ms == 0 {
		return h.Handler.Handle(ctx, r)
	}
	time.Sleep(time.Duration(ms) * time.Millisecond)
	return nil
}

func (c *orderedCluster) start(host int) {
	t := c.t
	cfg, err := ccf.Parse(ccf.Source{Name: "test.ccf", Data: []byte(c.file(host))})
	if err != nil {
		t.Fatal(err)
	}
	log := slog.New(napHandler{slog.NewTextHandler(hostLog{t, host}, nil)})
	edge := c.net.Host(orderedAddr(host)).Edge()
	life, kill := context.WithCancel(context.Background())
	t.Cleanup(kill)
	if c.disks[host] == nil {
		c.disks[host] = memfs.New()
	}
	config := lateral.Config{Service: "web", Host: fmt.Sprint("h", host), CCF: cfg, Logger: log,
		Network: edgeWithDisk{edge, c.disks[host].Mount()}, StateDir: "/state"}
	if c.configure != nil {
		c.configure(host, &config)
	}
	n, err := lateral.Open(life, config)
	if err != nil {
		t.Fatal(err)
	}
	m, err := keyspace.ParseMap(c.mapping(host))
	if err != nil {
		t.Fatal(err)
	}
	open := func(name string) (keyspace.Store, error) {
		store, err := n.Store(name)
		if err != nil {
			return nil, err
		}
		return store.Unencoded(), nil
	}
	memory := func(r keyspace.Store) *keyspace.Memory {
		b := node.OfStore(r.(*lateral.Store))
		if b.DirectMemory() == nil {
			return nil
		}
		return &keyspace.Memory{Region: b.DirectMemory(), Writable: b.Writable, SampleRate: 4, Timed: func(time.Time, bool) {}}
	}
	exactOf := func(name string) *exact.Region { store, _ := n.Store(name); return node.OfStore(store).Exact() }
	regionOf := func(name string) *node.Region { store, _ := n.Store(name); return node.OfStore(store) }
	image := func(ctx context.Context, name string) (backup.Image, string, error) {
		return regionOf(name).NewImage(ctx)
	}
	status := func(name string) cache.RegionStatus { return regionOf(name).Status() }
	server, err := resp.New(resp.Config{Map: m, Mesh: n.Channels(), Order: node.OfNode(n).Order(), Atomic: node.OfNode(n).Atomic(),
		Bulk: node.OfNode(n).Bulk(), Image: image, RegionStatus: status, SaveDir: filepath.Join(c.dir, fmt.Sprint("h", host)),
		Open: open, Memory: memory, Exact: exactOf, Limit: c.limit, Logger: log})
	if err != nil {
		t.Fatal(err)
	}
	ln, err := edge.Listen("", 6379)
	if err != nil {
		t.Fatal(err)
	}
	trusted, err := edge.Listen("", trustedPort)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { server.Run(ctx, ln, resp.Trusted(trusted)) })
	c.hosts[host] = &orderedHost{node: n, edge: edge, kill: kill, stopRESP: func() { stop(); running.Wait() }}
}

func (c *orderedCluster) awaitReady(host int) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := c.hosts[host].node.WaitReady(ctx); err != nil {
		c.t.Fatalf("h%d: %v", host, err)
	}
}

// awaitOnePrimary returns the host that all agree on.
func (c *orderedCluster) awaitOnePrimary() (primary int) {
	c.t.Helper()
	names := map[string]bool{}
	for range 1000 {
		clear(names)
		ready := true
		for host, h := range c.hosts {
			st := h.node.Status().Order
			names[st.Primary] = true
			ready = ready && h.node.Ready() == nil
			if st.IsPrimary {
				primary = host
			}
		}
		if ready && len(names) == 1 && !names[""] && primary != 0 {
			return primary
		}
		time.Sleep(20 * time.Millisecond)
	}
	c.t.Fatalf("the hosts name the primaries %v", names)
	return 0
}

// crash is kill -9.
func (c *orderedCluster) crash(host int) {
	h := c.hosts[host]
	delete(c.hosts, host)
	h.edge.Die()
	c.disks[host].Kill()
	h.kill()
	var ending sync.WaitGroup
	ending.Go(h.stopRESP)
	ending.Go(func() { h.node.Close() })
	c.t.Cleanup(ending.Wait)
}

// stop is a clean stop, in the order of the service.
func (c *orderedCluster) stop(host int) {
	h := c.hosts[host]
	delete(c.hosts, host)
	h.node.AwaitSuccessors(context.Background())
	h.stopRESP()
	if err := h.node.Close(); err != nil {
		c.t.Errorf("the stop of h%d: %v", host, err)
	}
}

// isolate drops all packets between a host and the others.
func (c *orderedCluster) isolate(host int) {
	for other := range c.hosts {
		if other != host {
			c.net.Partition(orderedAddr(host), orderedAddr(other))
		}
	}
}

func (c *orderedCluster) client(host int) *conn {
	c.t.Helper()
	addr := orderedAddr(host)
	nc, err := c.net.Host(addr).Dial(context.Background(), netip.AddrPortFrom(addr, 6379).String())
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { nc.Close() })
	nc.SetDeadline(time.Now().Add(10 * time.Minute))
	return &conn{c.t, nc, bufio.NewReader(nc)}
}

// try sends requests at once, and returns the last reply, or "" if the connection has ended.
func try(c *conn, requests ...string) (reply string) {
	var b strings.Builder
	for _, request := range requests {
		b.WriteString(request + "\r\n")
	}
	if _, err := c.Write([]byte(b.String())); err != nil {
		return ""
	}
	for range requests {
		var err error
		reply, err = c.read()
		if err != nil {
			return ""
		}
	}
	return reply
}

// number reads an integer reply, or a string with a number; nil is 0.
func number(reply string) (n int, ok bool) {
	if reply == "nil" {
		return 0, true
	}
	n, err := strconv.Atoi(strings.TrimPrefix(reply, "#"))
	return n, err == nil
}

// A race has clients on some hosts draw numbers, and checks what one Redis server would guarantee.
type race struct {
	c       *orderedCluster
	running sync.WaitGroup

	mu        sync.Mutex
	over      bool
	drawn     map[int]bool
	highest   int           // of the numbers that have been answered
	unknown   int           // requests of clients whose host has ended
	longest   time.Duration // wait for a write
	slowRead  time.Duration
	mayFailOn map[int]bool // hosts that end, or hold their clients back
}

func (c *orderedCluster) race(hosts ...int) *race {
	r := &race{c: c, drawn: map[int]bool{}, mayFailOn: map[int]bool{}}
	for _, host := range hosts {
		r.join(host)
	}
	return r
}

func (r *race) join(host int) {
	for i := range 2 {
		writer := r.c.client(host)
		r.running.Go(func() { r.write(host, writer, time.Duration(1700+300*i+70*host)*time.Microsecond) })
	}
	reader := r.c.client(host)
	r.running.Go(func() { r.read(host, reader) })
}

func (r *race) excuse(host int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mayFailOn[host] = true
}

func (r *race) state() (highest int, over bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.highest, r.over
}

// awaitProgress returns when more writes have been answered than can have been under way.
func (r *race) awaitProgress() {
	before, _ := r.state()
	for range 1000 {
		time.Sleep(10 * time.Millisecond)
		if highest, over := r.state(); over || highest >= before+40 {
			return
		}
	}
	r.c.t.Errorf("the writes do not go on after %d", before)
}

// write counts in two databases and appends to a list, in one transaction. A second run of a push stays
// visible, whereas two increments can merge into one.
func (r *race) write(host int, c *conn, pause time.Duration) {
	for before, over := r.state(); !over; before, over = r.state() {
		began := time.Now()
		reply := try(c, "MULTI", "INCR n", "RPUSH log x", "SELECT 1", "INCR n", "SELECT 0", "EXEC")
		var n, length, other int
		_, err := fmt.Sscanf(reply, "[#%d #%d OK #%d OK]", &n, &length, &other)
		r.mu.Lock()
		switch {
		case err != nil && r.mayFailOn[host]:
			r.unknown++
		case err != nil, n != length, n != other, n <= before, r.drawn[n]:
			r.c.t.Errorf("h%d drew %q after %d had been answered", host, reply, before)
			r.over = true
		default:
			r.drawn[n] = true
			r.highest = max(r.highest, n)
		}
		if !r.mayFailOn[host] {
			r.longest = max(r.longest, time.Since(began))
		}
		r.mu.Unlock()
		if reply == "" {
			return
		}
		time.Sleep(pause)
	}
}

// read slows down while its copy stands still, as most of the time of a failover would be spent on it.
func (r *race) read(host int, c *conn) {
	last, repeats := "", 0
	for before, over := r.state(); !over; before, over = r.state() {
		began := time.Now()
		reply := try(c, "MULTI", "GET n", "LLEN log", "SELECT 1", "GET n", "SELECT 0", "EXEC")
		var inA, items, inB string
		fmt.Sscanf(reply, "[%s %s OK %s OK]", &inA, &items, &inB)
		n, ok := number(inA)
		length, _ := number(items)
		r.mu.Lock()
		if (ok && (n < before || n != length || inA != inB)) || (!ok && !r.mayFailOn[host]) {
			r.c.t.Errorf("h%d read %q after %d had been answered", host, reply, before)
			r.over = true
		}
		if !r.mayFailOn[host] {
			r.slowRead = max(r.slowRead, time.Since(began))
		}
		r.mu.Unlock()
		if reply == "" {
			return
		}
		repeats++
		if reply != last {
			last, repeats = reply, 0
		}
		time.Sleep(900 * time.Microsecond * time.Duration(1+repeats/20))
	}
}

// end checks that every write has run once, and that none has waited for longer than a time.
func (r *race) end(pause time.Duration) {
	t := r.c.t
	t.Helper()
	r.mu.Lock()
	r.over = true
	r.mu.Unlock()
	r.running.Wait()
	if r.longest > pause || r.slowRead > 0 {
		t.Errorf("a write waited for %v, where %v are allowed, and a read for %v", r.longest, pause, r.slowRead)
	}
	r.c.awaitOnePrimary()
	for host := range r.c.hosts {
		c := r.c.client(host)
		n, _ := number(c.do("GET", "n"))
		length, _ := number(c.do("LLEN", "log"))
		if len(r.drawn) == 0 || n != length || n < r.highest || n > len(r.drawn)+r.unknown {
			t.Errorf("h%d has the counter %d and %d items; %d numbers up to %d were answered, and %d not", host, n, length, len(r.drawn), r.highest, r.unknown)
		}
	}
}

func hostsUpTo(n int) (hosts []int) {
	for host := 1; host <= n; host++ {
		hosts = append(hosts, host)
	}
	return hosts
}

// forClusterSizes runs a test on two, three and five hosts.
func forClusterSizes(t *testing.T, test func(c *orderedCluster, n int)) {
	for _, n := range []int{2, 3, 5} {
		t.Run(fmt.Sprint(n, " hosts"), func(t *testing.T) {
			t.Parallel()
			inOrderedCluster(t, n, func(c *orderedCluster) { test(c, n) })
		})
	}
}
