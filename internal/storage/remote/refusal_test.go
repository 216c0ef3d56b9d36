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

	"lateral/internal/base/cache"
	"lateral/internal/storage/remote/format"
	"lateral/internal/storage/remote/masters"
	"lateral/internal/testutil/auxtest"
	"lateral/internal/testutil/redistest"
)

// An address is a TCP proxy that forwards each new connection to the current server, like the stable
// address of a managed Redis service.
type address struct {
	net.Listener
	to atomic.Pointer[string]
}

func newAddress(t *testing.T, to string) *address {
	return newFilter(t, to, func(server io.Writer) io.Writer { return server })
}

// newFilter starts a TCP proxy to the address to. Client requests pass through the writer that filter
// returns, which may modify them.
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

// The tier follows a failover behind a stable address: the old server becomes a replica, and new
// connections reach the new master.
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
		t.Errorf("status = %+v, want a working tier with one queued write", st)
	}
	to := next.Addr()
	at.to.Store(&to)
	r.flush()
	if got := next.CLI("HVALS", "lateral:aux:k"); got != "2" {
		t.Errorf("the new master has %q, want 2", got)
	}
	r.works()
	if st := r.Status(); st.Refuses != "" || st.Cause != "" {
		t.Errorf("status after failover = %+v, want no refusal", st)
	}
	next.CLI("SET", "lateral:aux:k", "3")
	r.until("it is tracked there", func() bool { _, ok := r.m.Look("k"); return !ok })
}

// The tier reports why the server refuses writes, and retries the writes until the server accepts
// them.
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
			t.Errorf("after recovery from %s: status = %+v, want no cause and the write stored", cause, st)
		}
	}
}

// Glob escapes special characters, so that the pattern for one prefix matches no other keys.
func TestGlob(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	names := []string{`a\b:`, `a*b:`, `a?b:`, `a[b]:`, `a^b:`, `a-b:`, `ab:`, `a\\b:`, `a]b:`}
	for _, n := range names {
		srv.CLI("SET", n+"1", "v")
	}
	for _, n := range names {
		if got := strings.TrimSpace(srv.CLI("KEYS", format.Glob(n)+"*")); got != n+"1" {
			t.Errorf("KEYS for prefix %s = %q, want %q", n, got, n+"1")
		}
	}
}

// The tier warns if the server's memory limit and eviction policy allow it to evict tombstones.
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
		s := Open(masters.Config{Addrs: []string{srv.Addr()}, Timeout: 10 * time.Second, Log: slog.New(slog.NewTextHandler(&log, nil))})
		s.warnEvicts(*r.s.client.Load())
		if got := strings.Contains(log.String(), "policy="+x.policy); got != x.warns {
			t.Errorf("maxmemory %s, %s: log = %q, want a warning: %t", x.limit, x.policy, log.String(), x.warns)
		}
	}
}

// TTLs do not depend on the server's clock.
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
		t.Errorf("get = %q, want v", got)
	}
	var ms int64
	if fmt.Sscan(srv.CLI("PTTL", "lateral:aux:k"), &ms); ms < 30_000 || ms > 60_001 {
		t.Errorf("PTTL = %d, want 30 to 60 seconds", ms)
	}
}

func (r *rig) removeMany(op cache.Op, name string) {
	r.Note(cache.Change{Op: op, Region: auxtest.Region, Element: cache.Element{Key: name, Stamp: r.m.Stamp(), State: cache.Tombstone}})
}

// Removals by prefix, group or tag, and RemoveAll, take effect for other nodes even if the server has
// reached maxmemory.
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
				t.Errorf("key outside the range = %q, want it removed only by RemoveAll", got)
			}
			if st := a.Status(); st.Cause != "oom" || st.Queued != 1 {
				t.Errorf("status = %+v, want cause oom and one queued change", st)
			}
			srv.CLI("CONFIG", "SET", "maxmemory", "0")
			a.flush()
			if got := srv.CLI("HLEN", "lateral:aux"); got != "1" {
				t.Errorf("the server has %s range tombstones, want 1", got)
			}
		})
	}
}

// A range removal deletes plain strings that other programs wrote before it, but not strings that they
// write afterwards.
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
			t.Errorf("prefix %s: get on the removing node = %q, want a miss", prefix, got)
		}
		b.until("others do not serve it", func() bool { return b.get("p:x") == "" })
		if b.get("q:x") != "eve" || b.get("r") != "joe" {
			t.Errorf("%s: more than the prefix was removed", prefix)
		}
		a.until("it is over", func() bool {
			return at(a.m, func(*memory) bool { a.mu.Lock(); defer a.mu.Unlock(); return len(a.strings) == 0 })
		})
		srv.CLI("SET", prefix+":aux:p:x", "again")
		a.removeMany(cache.Remove, "q:") // must not apply the earlier removal of p: again
		b.until("q:x is removed", func() bool { return b.get("q:x") == "" })
		if a.get("p:x") != "again" || b.get("p:x") != "again" {
			t.Errorf("prefix %s: a string that was set after the removal is gone", prefix)
		}
		a.removeMany(cache.RemoveAll, "")
		for _, key := range []string{"p:x", "r"} {
			b.until(key+" is gone", func() bool { return b.get(key) == "" })
		}
		if i == 0 && srv.CLI("EXISTS", "lateral:aux:r") != "0" {
			t.Error("a string is still on the server after RemoveAll")
		}
	}
}

// The remote tier notices SWAPDB, although the server sends no invalidation for it.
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

// Given several standalone servers, the tier uses the first available master and fails over to the
// next. It ignores existing data on the next server, unless that server was a replica of the previous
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
				t.Fatalf("status = %+v, want only the first server tracked", st)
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
				t.Errorf("get after failover = %q, want new from a former replica and a miss otherwise", got)
			}
			r.put("k", "newer")
			r.flush()
			first.Start()
			r.until("it is served", func() bool { return r.get("k") == "newer" })
			if got := second.CLI("HVALS", "lateral:aux:k"); got != "newer" {
				t.Errorf("the second server has %q, want newer", got)
			}
		})
	}
}
