// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node_test

import (
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lateral"
	"lateral/internal/app/node"
	"lateral/internal/app/service/databases"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/ops/health"
	"lateral/internal/redis/keyspace"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/memnet"
	"lateral/internal/testutil/resptest"
)

const rivalsConfig = `jcs.region.App=LTCP
jcs.region.App.cacheattributes.Mode=%s
jcs.region.App.cacheattributes.MaxObjects=100000
jcs.region.App.elementattributes.IsEternal=true
jcs.auxiliary.LTCP=org.apache.jcs.auxiliary.lateral.socket.tcp.LateralTCPCacheFactory
jcs.auxiliary.LTCP.attributes=org.apache.jcs.auxiliary.lateral.socket.tcp.TCPLateralCacheAttributes
jcs.auxiliary.LTCP.attributes.TcpListenerPort=57462
`

// rivals are nodes that write to the region App, each with a Redis client.
type rivals struct {
	t       *testing.T
	net     *memnet.Net
	nodes   []*lateral.Node
	clients []*resptest.Client

	mu  sync.Mutex
	log strings.Builder // of all nodes
}

func (r *rivals) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.log.Write(p)
}

// logged returns the lines of the log that contain a text.
func (r *rivals) logged(text string) []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.DeleteFunc(strings.Split(r.log.String(), "\n"), func(line string) bool { return !strings.Contains(line, text) })
}

func rivalAddr(i int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, byte(i + 1)}) }

// newRivals starts linked nodes and must run in a synctest bubble. more holds extra ccf lines.
func newRivals(t *testing.T, nodes int, mode, more string, inPlace bool) *rivals {
	c := cluster.New(t, cluster.Options{})
	r := &rivals{t: t, net: c.Net}
	for i := range nodes {
		file, err := ccf.Parse(ccf.Source{Name: "cache.ccf", Data: []byte(fmt.Sprintf(rivalsConfig, mode) + more)})
		if err != nil {
			t.Fatal(err)
		}
		n, err := c.Open(cluster.Machine{Addr: rivalAddr(i)}, lateral.Config{Service: "app", Host: fmt.Sprint("h", i), CCF: file,
			Logger: slog.New(slog.NewTextHandler(r, nil))})
		if err != nil {
			t.Fatal(err)
		}
		r.nodes = append(r.nodes, n.Node)
	}
	for _, n := range r.nodes {
		if err := n.WaitComplete(t.Context(), nodes); err != nil {
			t.Fatal(err)
		}
		r.clients = append(r.clients, clientOf(t, n, inPlace))
	}
	return r
}

// unaware makes a store report Mode=replicate whatever its real mode, so that Redis commands take the same write path
// as the Go API.
type unaware struct{ keyspace.Store }

func (unaware) Mode() string { return ccf.ModeReplicate }

func clientOf(t *testing.T, n *lateral.Node, inPlace bool) *resptest.Client {
	store, err := databases.OpenStore(node.OfNode(n), "App")
	if err != nil {
		t.Fatal(err)
	}
	if err := store.AwaitLoaded(t.Context()); err != nil {
		t.Fatal(err)
	}
	backend := keyspace.Backend{Store: unaware{store}}
	if inPlace {
		backend.Memory = databases.DirectMemory(store)
	}
	return resptest.NewClient(resptest.Keyspace(t, "0=App", func(string) keyspace.Backend { return backend }))
}

// slowLinks adds a 50 ms delay in each direction between the first two nodes.
func (r *rivals) slowLinks() {
	r.net.SetDelay(rivalAddr(0), rivalAddr(1), 50*time.Millisecond)
	r.net.SetDelay(rivalAddr(1), rivalAddr(0), 50*time.Millisecond)
}

// run sends semicolon-separated Redis commands to node i, and then sleeps for the given duration. An error reply
// fails the test.
func (r *rivals) run(i int, requests string, then time.Duration) {
	r.t.Helper()
	for request := range strings.SplitSeq(requests, ";") {
		if request == "" {
			continue
		}
		if reply := r.clients[i].Do(resptest.Words(strings.TrimSpace(request))); strings.HasPrefix(reply, "-") {
			r.t.Fatalf("%s: %s", request, reply)
		}
	}
	time.Sleep(then)
}

// found returns the kinds of write conflict that the nodes have reported for a key prefix, separated by spaces.
func (r *rivals) found(prefix string) string {
	var kinds []string
	for _, n := range r.nodes {
		for _, region := range n.Status().Regions {
			for _, c := range region.Collisions {
				if c.Prefix == prefix {
					kinds = append(kinds, c.Kind)
				}
			}
		}
	}
	return strings.Join(kinds, " ")
}

func manyFields() string {
	var b strings.Builder
	for i := range 100 {
		fmt.Fprint(&b, " f", i, " 0")
	}
	return b.String()
}

// races lists concurrent writes and the kind of conflict that must be reported, if any. One node runs the commands in
// before and first, and the other runs those in second, which defaults to first. KEY is replaced by a unique key.
var races = []struct{ before, first, second, want string }{
	{"", "INCR KEY", "", "increment"},
	{"SET KEY 9", "INCR KEY", "DECRBY KEY 3", "increment"},
	{"INCR KEY; EXPIRE KEY 60", "INCR KEY; INCR KEY", "", "increment"},
	{"SET KEY 1", "INCRBYFLOAT KEY 0.5", "", "increment"},
	{"", "HINCRBY KEY n 1", "", "increment"},
	{"HSET KEY n 1 m 1", "HINCRBY KEY n 1", "HSET KEY m 2; HINCRBYFLOAT KEY n 1.5", "increment"},
	{"HSET KEY" + manyFields(), "HINCRBY KEY f7 1", "", "increment"},
	{"ZADD KEY 1 a 2 b", "ZINCRBY KEY 1 a", "ZADD KEY INCR 1 a", "increment"},
	{"RPUSH KEY a b c", "LPOP KEY", "", "pop"},
	{"RPUSH KEY a", "BRPOP KEY 1", "", "pop"},
	{"RPUSH KEY a b", "RPOP KEY", "RPOPLPUSH KEY other", "pop"},
	{"ZADD KEY 1 a 2 b", "ZPOPMIN KEY", "", "pop"},
	{"SADD KEY a", "SPOP KEY", "", "pop"},
	{"SADD KEY a b c", "SPOP KEY 2", "", "pop"},
	{"", "APPEND KEY x", "", "append"},
	{"SET KEY a", "APPEND KEY x", "", "append"},
	{"PFADD KEY a", "PFADD KEY b", "PFADD KEY c", "append"},
	{"PFADD KEY" + manyElements(), "PFADD KEY a", "PFADD KEY c", "append"},
	{"PFADD sketch b", "PFADD KEY a", "PFMERGE KEY sketch", "append"},
	{"", "RPUSH KEY x", "", "append"},
	{"RPUSH KEY a", "LPUSH KEY x", "", "append"},
	{"XADD KEY * f v", "XADD KEY * f v", "", "append"},
	{"", "SET KEY me NX PX 30000", "", "lock"},
	{"SET KEY free", "SET KEY me IFEQ free", "SET KEY you IFEQ free", "lock"},
	{"", "MSETEX 1 KEY me NX EX 30", "", "lock"},
	{"SET KEY me NX; DEL KEY", "SETNX KEY me", "SETNX KEY me; DEL KEY", "lock"},

	{"", "SET KEY a", "SET KEY b", ""},
	{"SET KEY a", "SET KEY b EX 60", "SET KEY c KEEPTTL", ""},
	{"", "SET KEY a GET", "SET KEY b EXAT 99999999999", ""},
	{"SET KEY a NX", "SET KEY b XX", "", ""},
	{"SET KEY 1", "INCR KEY", "SET KEY 0", ""},
	{"SET KEY 1", "EXPIRE KEY 60", "INCR KEY", ""},
	{"", "SET KEY me NX PX 1", "", ""},
	{"HSET KEY user anna", "HSET KEY cart 1 seen 1", "HSET KEY theme dark seen 2", ""},
	{"HINCRBY KEY n 1", "HSET KEY seen 1", "HINCRBY KEY n 1; HSET KEY seen 2", ""},
	{"HSET KEY n 1", "HSET KEY seen 1", "HSET KEY n 5; HINCRBY KEY n 1", ""},
	{"", "HINCRBY KEY a 1", "HINCRBY KEY b 1", ""},
	{"HSET KEY" + manyFields(), "HINCRBY KEY f1 1", "HINCRBY KEY f2 1", ""},
	{"ZADD KEY 1 a 2 b", "ZINCRBY KEY 1 a", "ZINCRBY KEY 1 b", ""},
	{"RPUSH KEY a b c", "LPOP KEY", "RPOP KEY", ""},
	{"RPUSH KEY a b", "RPUSH KEY c", "LPOP KEY", ""},
	{"RPUSH KEY a b", "LPOP KEY", "RPUSH KEY c", ""},
	{"SADD KEY a b", "SREM KEY a; SADD KEY c", "", ""},
	{"ZADD KEY 1 a 2 b", "ZREMRANGEBYSCORE KEY 0 1", "", ""},
}

// manyElements returns enough PFADD arguments to switch a HyperLogLog to its dense encoding.
func manyElements() string {
	var b strings.Builder
	for i := range 2000 {
		fmt.Fprint(&b, " ", i)
	}
	return b.String()
}

func TestCollisions(t *testing.T) {
	for _, inPlace := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			r := newRivals(t, 2, "replicate", "", inPlace)
			r.slowLinks()
			for i, race := range races {
				if race.second == "" {
					race.second = race.first
				}
				// With a 200 ms gap, the first write is replicated before the second starts, so no conflict may be
				// reported.
				for gap, want := range map[time.Duration]string{10 * time.Millisecond: race.want, 200 * time.Millisecond: ""} {
					prefix := fmt.Sprint("k", i, "-", gap.Milliseconds(), ":")
					keyed := strings.NewReplacer("KEY", prefix+"key").Replace
					r.run(0, keyed(race.before), 200*time.Millisecond)
					r.run(0, keyed(race.first), gap)
					r.run(1, keyed(race.second), 200*time.Millisecond)
					if got := r.found(prefix + "*"); got != want {
						t.Errorf("%s, after %v %s (in place: %v): got %q, want %q", race.first, gap, race.second, inPlace, got, want)
					}
				}
			}
		})
	}
}

func TestCollisionsAcrossAPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRivals(t, 2, "replicate", "", true)
		r.run(0, "RPUSH jobs:a 1 2 3; RPUSH calm:a 1; HINCRBY calm:b n 1", time.Second)
		r.net.Partition(rivalAddr(0), rivalAddr(1))
		time.Sleep(time.Minute)
		r.run(0, "INCR hits:a; LPOP jobs:a; HSET calm:b m 1", time.Second)
		r.run(1, "INCR hits:a; LPOP jobs:a; RPUSH calm:a 2; HINCRBY calm:b n 1", time.Second)
		r.net.HealAll()
		time.Sleep(time.Minute)
		if got := []string{r.found("hits:*"), r.found("jobs:*"), r.found("calm:*")}; !slices.Equal(got, []string{"increment", "pop", ""}) {
			t.Errorf("collisions = %q, want increment, pop and none", got)
		}
	})
}

func TestCollisionsAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const id, line = "7f3a9c01d2e84b56", "jcs.region.App.cacheattributes.Mode=ordered"
		r := newRivals(t, 2, "replicate", "", true)
		r.slowLinks()
		for _, n := range r.nodes {
			n.History()
		}
		time.Sleep(3 * time.Second)
		for round := range 5 {
			for _, n := range r.nodes {
				lock := cache.Command{Op: cache.PutIfAbsent, Region: "App", Key: fmt.Sprint("lock:", id, round), Value: cache.Value{Bytes: "me"}}
				if _, err := n.Do(t.Context(), lock); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Millisecond)
			}
			time.Sleep(2 * time.Second)
		}
		time.Sleep(10 * time.Minute)
		lines := r.logged("concurrently")
		if len(lines) != 1 || len(r.logged(id[:6])) > 0 {
			t.Fatalf("want one line without the key, got %q", lines)
		}
		for _, want := range []string{"keys=lock:*", line, "cache.ccf:2", "a lock is granted twice"} {
			if !strings.Contains(lines[0], want) {
				t.Errorf("the log lacks %q: %s", want, lines[0])
			}
		}
		loss := func() health.Tile { return r.nodes[0].History().Health(t.Context()).Tiles[2] } // data loss status of the node that wrote first
		if tile := loss(); tile.Level != health.Failure || !strings.Contains(tile.Detail, "lock (lock:*)") {
			t.Errorf("health tile = %+v, want a failure with the prefix", tile)
		}
		problems := r.nodes[0].History().Health(t.Context()).Status.Problems
		if !slices.ContainsFunc(problems, func(p health.Problem) bool { return p.Code == health.Colliding && strings.Contains(p.Remedy, line) }) {
			t.Errorf("the dashboard's problems = %+v, want the collision with the suggested setting", problems)
		}
		time.Sleep(time.Hour)
		if tile := loss(); tile.Level != health.OK {
			t.Errorf("an hour later: %+v", tile)
		}
	})
}

func TestCollisionReportsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRivals(t, 2, "replicate", "", true)
		r.slowLinks()
		const prefixes = 3 * cache.MaxCollisions
		for i := range prefixes {
			r.run(0, fmt.Sprint("INCR p", i, ":n"), time.Millisecond)
			r.run(1, fmt.Sprint("INCR p", i, ":n"), time.Second)
		}
		st := r.nodes[1].Status().Regions[0]
		lines := r.logged("concurrently")
		if st.Stats.Collisions != prefixes || len(st.Collisions) != cache.MaxCollisions || len(lines) != cache.MaxCollisions {
			t.Errorf("%d collisions, %d kept, %d lines", st.Stats.Collisions, len(st.Collisions), len(lines))
		}
	})
}
