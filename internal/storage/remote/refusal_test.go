// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"lateral/cache"
	"lateral/internal/storage/remote/format"
	"lateral/internal/testutil/auxtest"
	"lateral/internal/testutil/redistest"
)

// address is a proxy that leads new connections to the current server, as managed servers
// have.
type address struct {
	net.Listener
	to atomic.Pointer[string]
}

func newAddress(t *testing.T, to string) *address {
	return newFilter(t, to, func(server io.Writer) io.Writer { return server })
}

// newFilter passes the requests of each connection through a writer.
func newFilter(t *testing.T, to string, filter func(server io.Writer) io.Writer) *address {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	a := &address{Listener: l}
	a.to.Store(&to)
	var all sync.WaitGroup
	all.Go(func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			all.Go(func() {
				out, err := net.Dial("tcp", *a.to.Load())
				if err != nil {
					in.Close()
					return
				}
				all.Go(func() { io.Copy(filter(out), in); out.Close() })
				io.Copy(in, out)
				in.Close()
			})
		}
	})
	t.Cleanup(func() { l.Close(); all.Wait() })
	return a
}

// TestFailoverByAddress: a server becomes a replica, and its address leads new connections to
// another.
func TestFailoverByAddress(t *testing.T) {
	t.Parallel()
	old, next := redistest.Start(t), redistest.Start(t)
	at := newAddress(t, old.Addr())
	r := run(t, quick(at.Addr().String()), false).works()
	r.put("k", "1")
	r.flush()
	old.CLI("REPLICAOF", "127.0.0.1", fmt.Sprint(next.Port))
	r.put("k", "2")
	r.until("it is said", func() bool {
		return r.Status().Cause == "readonly" && strings.HasPrefix(r.Status().Refuses, "READONLY")
	})
	if st := r.Status(); st.Queued != 1 || !st.Works {
		t.Errorf("%+v", st)
	}
	to := next.Addr()
	at.to.Store(&to)
	r.flush()
	if got := next.CLI("HVALS", "lateral:aux:k"); got != "2" {
		t.Errorf("the new master has %q", got)
	}
	r.works()
	if st := r.Status(); st.Refuses != "" || st.Cause != "" {
		t.Errorf("%+v", st)
	}
	next.CLI("SET", "lateral:aux:k", "3")
	r.until("it is tracked there", func() bool { _, ok := r.m.Look("k"); return !ok })
}

// TestRefusedWrites: the reason why a server refuses writes is reported, and they are written
// when it accepts them again.
func TestRefusedWrites(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t, "--user", "writer", "on", "nopass", "~*", "+@all")
	c := patient(srv.Addr())
	c.Username, c.Password = "writer", says("any")
	r := run(t, c, false).works()
	for cause, how := range map[string][2][]string{
		"noreplicas": {{"CONFIG", "SET", "min-replicas-to-write", "1"}, {"CONFIG", "SET", "min-replicas-to-write", "0"}},
		"noperm":     {{"ACL", "SETUSER", "writer", "-hset"}, {"ACL", "SETUSER", "writer", "+hset"}},
	} {
		srv.CLI(how[0]...)
		r.put("k", cause)
		r.until(cause+" is said", func() bool { return r.Status().Cause == cause })
		srv.CLI(how[1]...)
		r.flush()
		if st := r.Status(); st.Cause != "" || r.get("k") != cause {
			t.Errorf("%s: %+v", cause, st)
		}
	}
}

// TestGlob: special characters in names are escaped, so that no other key is swept.
func TestGlob(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	names := []string{`a\b:`, `a*b:`, `a?b:`, `a[b]:`, `a^b:`, `a-b:`, `ab:`, `a\\b:`, `a]b:`}
	for _, n := range names {
		srv.CLI("SET", n+"1", "v")
	}
	for _, n := range names {
		if got := strings.TrimSpace(srv.CLI("KEYS", format.Glob(n)+"*")); got != n+"1" {
			t.Errorf("%s: the server finds %q", n, got)
		}
	}
}

// TestEvictingServer: there is a warning for a server that may evict tombstones, if it has a
// memory limit.
func TestEvictingServer(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	r := run(t, patient(srv.Addr()), false).works()
	for _, x := range []struct {
		limit, policy string
		warns         bool
	}{{"0", "allkeys-lru", false}, {"100mb", "noeviction", false}, {"100mb", "volatile-ttl", true}, {"100mb", "allkeys-lru", true}} {
		srv.CLI("CONFIG", "SET", "maxmemory", x.limit, "maxmemory-policy", x.policy)
		var log strings.Builder
		s := Open(Config{Addrs: []string{srv.Addr()}, Timeout: 10 * time.Second, Log: slog.New(slog.NewTextHandler(&log, nil))})
		s.warnEvicts(*r.s.client.Load())
		if got := strings.Contains(log.String(), "policy="+x.policy); got != x.warns {
			t.Errorf("maxmemory %s, %s: %q", x.limit, x.policy, log.String())
		}
	}
}

// TestServerIsAhead: TTLs do not depend on the server's clock.
func TestServerIsAhead(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	c := patient(srv.Addr())
	behind := func() time.Time { return time.Now().Add(-time.Hour) }
	c.Now = behind
	r := run(t, c, false).works()
	life := cache.DefaultAttributes
	life.Eternal, life.MaxLife = false, time.Minute
	e := cache.Element{Key: "k", Value: cache.Value{Bytes: "v"}, Attr: &life, Stamp: cache.StampAt(behind().UnixMilli(), 1)}
	r.Note(cache.Change{Op: cache.Put, Region: auxtest.Region, Element: e})
	r.flush()
	if got := r.get("k"); got != "v" {
		t.Errorf("%q", got)
	}
	var ms int64
	if fmt.Sscan(srv.CLI("PTTL", "lateral:aux:k"), &ms); ms < 30_000 || ms > 60_001 {
		t.Errorf("its expiry is in %d ms", ms)
	}
}

func (r *rig) removeMany(op cache.Op, name string) {
	r.Note(cache.Change{Op: op, Region: auxtest.Region, Element: cache.Element{Key: name, Stamp: r.m.Stamp(), State: cache.Tombstone}})
}

// TestRemovalsOnFullServer: range removals also work on a full server, and other nodes receive
// them.
func TestRemovalsOnFullServer(t *testing.T) {
	t.Parallel()
	for name, many := range map[string]struct {
		op   cache.Op
		name string
	}{"all": {cache.RemoveAll, ""}, "prefix": {cache.Remove, "p:"}, "group": {cache.RemoveGroup, "g"}, "tag": {cache.RemoveTag, "t"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			srv := redistest.Start(t)
			a, b := run(t, patient(srv.Addr()), false).works(), run(t, patient(srv.Addr()), false).works()
			tagged := cache.DefaultAttributes
			tagged.Tags = "t"
			for _, key := range []string{"p:k", cache.GroupKey("g", "k")} {
				e := cache.Element{Key: key, Value: cache.Value{Bytes: "v"}, Attr: &tagged, Stamp: a.m.Stamp()}
				a.Note(cache.Change{Op: cache.Put, Region: auxtest.Region, Element: e})
			}
			a.put("other", "v")
			a.flush()
			srv.CLI("CONFIG", "SET", "maxmemory", "1mb")
			gone := []string{"p:k"}
			if many.op == cache.RemoveGroup {
				gone = []string{cache.GroupKey("g", "k")}
			}
			a.removeMany(many.op, many.name)
			for _, key := range gone {
				b.until(key+" is gone for others", func() bool { return b.get(key) == "" })
			}
			if got := b.get("other"); got != map[bool]string{false: "v"}[many.op == cache.RemoveAll] {
				t.Errorf("another element: %q", got)
			}
			if st := a.Status(); st.Cause != "oom" || st.Queued != 1 {
				t.Errorf("%+v", st)
			}
			srv.CLI("CONFIG", "SET", "maxmemory", "0")
			a.flush()
			if got := srv.CLI("HLEN", "lateral:aux"); got != "1" {
				t.Errorf("%s removals are noted", got)
			}
		})
	}
}

// TestStringsAreRemoved: range removals also cover strings that other programs have written,
// and nothing that they write later.
func TestStringsAreRemoved(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	for i, prefix := range []string{"lateral", `od\d[*]?`} {
		c := patient(srv.Addr())
		c.Prefix = prefix
		a, b := run(t, c, false).works(), run(t, c, false).works()
		for key, value := range map[string]string{"p:x": "bob", "q:x": "eve", "r": "joe"} {
			srv.CLI("SET", prefix+":aux:"+key, value)
		}
		a.removeMany(cache.Remove, "p:")
		if got := a.get("p:x"); got != "" {
			t.Errorf("%s: it is served by the node that removed it: %q", prefix, got)
		}
		b.until("others do not serve it", func() bool { return b.get("p:x") == "" })
		if b.get("q:x") != "eve" || b.get("r") != "joe" {
			t.Errorf("%s: more than the prefix was removed", prefix)
		}
		a.until("it is over", func() bool {
			return at(a.m, func(*memory) bool { a.mu.Lock(); defer a.mu.Unlock(); return len(a.strings) == 0 })
		})
		srv.CLI("SET", prefix+":aux:p:x", "again")
		a.removeMany(cache.Remove, "q:") // it covers nothing else
		b.until("q:x is removed", func() bool { return b.get("q:x") == "" })
		if a.get("p:x") != "again" || b.get("p:x") != "again" {
			t.Errorf("%s: what was set after the removal is gone", prefix)
		}
		a.removeMany(cache.RemoveAll, "")
		for _, key := range []string{"p:x", "r"} {
			b.until(key+" is gone", func() bool { return b.get(key) == "" })
		}
		if i == 0 && srv.CLI("EXISTS", "lateral:aux:r") != "0" {
			t.Error("it is on the server")
		}
	}
}

// TestSwapDB: a change without an invalidation is noticed.
func TestSwapDB(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	for _, byStamp := range []bool{false, true} {
		c := quick(srv.Addr())
		c.Prefix = fmt.Sprint("p", byStamp)
		r := run(t, c, byStamp).works()
		r.put("k", "1")
		r.flush()
		newer := cache.Element{Key: "k", Value: cache.Value{Bytes: "2"}, Attr: &cache.DefaultAttributes, Stamp: r.m.Stamp()}
		srv.Pipe("SELECT 1", fmt.Sprintf("HSET %s:aux:k %q 2", c.Prefix, format.Field(&newer)), "SWAPDB 0 1")
		r.until("the other value is served", func() bool {
			if e, ok := r.m.Look("k"); ok {
				return e.Value.Bytes == "2"
			}
			return r.get("k") == "2"
		})
	}
}

// TestSingleServers: of several servers that are not a Cluster the first that answers is used,
// and the next if it is lost; older data there is ignored, unless it was a replica of the last
// one.
func TestSingleServers(t *testing.T) {
	t.Parallel()
	for _, replica := range []bool{false, true} {
		t.Run(fmt.Sprint("replica ", replica), func(t *testing.T) {
			t.Parallel()
			first, second := redistest.Start(t), redistest.Start(t)
			old := cache.Element{Key: "k", Value: cache.Value{Bytes: "old"}, Attr: &cache.DefaultAttributes, Stamp: cache.StampAt(time.Now().Add(-time.Minute).UnixMilli(), 3)}
			second.CLI("HSET", "lateral:aux:k", format.Field(&old), "old")
			if replica {
				second.CLI("REPLICAOF", "127.0.0.1", fmt.Sprint(first.Port))
				second.Until("it is in step", func() bool { return strings.Contains(second.CLI("INFO", "replication"), "master_link_status:up") })
			}
			r := run(t, quick(second.Addr(), first.Addr()), false)
			if !replica {
				r.stop()
				r = run(t, quick(first.Addr(), second.Addr()), false)
			}
			r.works()
			if st := r.Status(); len(st.Tracked) != 1 || st.Tracked[0] != first.Addr() {
				t.Fatalf("%+v", st)
			}
			r.put("k", "new")
			r.flush()
			if replica {
				second.Until("it is there", func() bool { return strings.Contains(second.CLI("HVALS", "lateral:aux:k"), "new") })
			}
			first.Kill()
			if replica {
				second.CLI("REPLICAOF", "NO", "ONE")
			}
			r.until("the next is used", func() bool { st := r.Status(); return st.Works && st.Tracked[0] == second.Addr() })
			if got := r.get("k"); got != map[bool]string{true: "new"}[replica] {
				t.Errorf("%q", got)
			}
			r.put("k", "newer")
			r.flush()
			first.Start()
			r.until("it is served", func() bool { return r.get("k") == "newer" })
			if got := second.CLI("HVALS", "lateral:aux:k"); got != "newer" {
				t.Errorf("the server has %q", got)
			}
		})
	}
}
