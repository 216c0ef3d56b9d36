// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/storage/remote/format"
	"lateral/internal/storage/remote/masters"
	"lateral/internal/testutil/auxtest"
	"lateral/internal/testutil/redistest"
)

// quick returns a Config with short timeouts, so that the tier detects a lost server quickly.
func quick(addrs ...string) masters.Config {
	return masters.Config{Addrs: addrs, Timeout: 500 * time.Millisecond, Heartbeat: 50 * time.Millisecond, Silent: time.Second}
}

// patient returns a Config with long timeouts, so that a busy test machine is not mistaken for a lost
// server.
func patient(addrs ...string) masters.Config {
	c := quick(addrs...)
	c.Timeout, c.Silent = 20*time.Second, 20*time.Second
	return c
}

// Values, TTLs and tombstones appear in redis-cli as the package comment describes.
func TestFormatOnTheServer(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	r := run(t, patient(srv.Addr()), false).works()
	s := r.put("4711", "anna")
	r.flush()
	if got := srv.CLI("HGETALL", "lateral:aux:4711"); got != s.String()+"\nanna" {
		t.Errorf("HGETALL = %q, want stamp %s and anna", got, s)
	}
	r.put("4711", "bob")
	r.flush()
	if got := srv.CLI("HVALS", "lateral:aux:4711"); got != "bob" {
		t.Errorf("HVALS after an overwrite = %q, want only bob", got)
	}
	var ms int64
	if fmt.Sscan(srv.CLI("PTTL", "lateral:aux:4711"), &ms); ms < 290*365*24*3600_000 {
		t.Errorf("PTTL of an eternal element = %d, want at least 290 years", ms)
	}
	life := cache.Attributes{Lateral: true, Remote: true, Spool: true, MaxLife: time.Minute, MaxIdle: -1}
	r.Note(cache.Change{Op: cache.Put, Region: auxtest.Region, Element: cache.Element{Key: "short", Value: cache.Value{Bytes: "v"}, Attr: &life, Stamp: r.m.Stamp()}})
	r.flush()
	if fmt.Sscan(srv.CLI("PTTL", "lateral:aux:short"), &ms); ms < 50_000 || ms > 60_001 {
		t.Errorf("PTTL = %d, want about the element's TTL of one minute", ms)
	}
	s = r.m.Stamp()
	r.Note(cache.Change{Op: cache.Remove, Region: auxtest.Region, Element: cache.Element{Key: "4711", Stamp: s, State: cache.Tombstone}})
	r.flush()
	if got := srv.CLI("HGETALL", "lateral:aux:4711"); got != s.String()+" removed" {
		t.Errorf("HGETALL after the removal = %q, want a tombstone with stamp %s", got, s)
	}
	if fmt.Sscan(srv.CLI("PTTL", "lateral:aux:4711"), &ms); ms < maxWriteDelay.Milliseconds() || ms > 2*maxWriteDelay.Milliseconds()+1 {
		t.Errorf("PTTL of the tombstone = %d, want one to two times maxWriteDelay", ms)
	}
}

// The tier sees the writes and deletions of other programs, and treats keys in unknown formats as
// misses.
func TestChangesByOtherPrograms(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	r := run(t, patient(srv.Addr()), false).works()
	r.put("k", "mine")
	r.flush()
	held := func() bool { _, ok := r.m.Look("k"); return ok }
	time.Sleep(ownFor / 10)
	if !held() || r.get("k") != "mine" {
		t.Fatal("this node's own write was dropped by its invalidation")
	}
	srv.CLI("SET", "lateral:aux:k", "theirs")
	r.until("k is dropped", func() bool { return !held() })
	if got := r.get("k"); got != "theirs" {
		t.Errorf("get after an external SET = %q, want theirs", got)
	}
	srv.CLI("SET", "lateral:aux:k", "brief", "PX", "100000")
	if e, ok, err := r.Fetch(t.Context(), "", "k"); !ok || err != nil || e.Attr.MaxLife <= 90*time.Second || e.Attr.MaxLife > 100*time.Second {
		t.Errorf("Fetch = %+v, %v, %v; want a TTL of 90 to 100 seconds", e, ok, err)
	}
	r.put("k", "mine again") // replaces a plain string
	r.flush()
	if got := srv.CLI("HVALS", "lateral:aux:k"); got != "mine again" {
		t.Errorf("HVALS = %q, want 'mine again'", got)
	}
	srv.CLI("DEL", "lateral:aux:k")
	r.until("k is dropped", func() bool { return !held() })
	if got := r.get("k"); got != "" {
		t.Errorf("get after an external DEL = %q, want a miss", got)
	}
	srv.CLI("HSET", "lateral:aux:odd", "some field", "x")
	srv.CLI("RPUSH", "lateral:aux:list", "x")
	srv.CLI("SET", "lateral:aux:prefix:", "x") // invalidating this key would remove a whole prefix
	srv.CLI("SET", "lateral:other:k", "x")     // no node here has that region
	for _, k := range []string{"odd", "list"} {
		if got := r.get(k); got != "" {
			t.Errorf("get(%s) = %q, want a miss", k, got)
		}
	}
	if st := r.Status(); st.Odd == 0 {
		t.Errorf("status = %+v, want keys in unknown formats counted in Odd", st)
	}
	if n := at(r.m, func(m *memory) int { return m.drops["prefix:"] }); n != 0 {
		t.Error("an external key that ends with a colon invalidated a whole prefix")
	}
	srv.CLI("FLUSHALL")
	r.until("a gap", func() bool { return at(r.m, func(m *memory) int { return m.gaps }) >= 2 })
}

// Local reads keep an element from expiring as idle, although the server does not see them. An unread
// element expires.
func TestIdle(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	r := run(t, patient(srv.Addr()), false).works()
	idle := cache.Attributes{Spool: true, Lateral: true, Remote: true, MaxLife: -1, MaxIdle: 400 * time.Millisecond}
	for _, key := range []string{"used", "unused"} {
		e := cache.Element{Key: key, Value: cache.Value{Bytes: "v"}, Attr: &idle, Stamp: r.m.Stamp()}
		e.Accessed = e.Stamp.UnixMilli()
		r.m.mu.Lock()
		r.m.held[key], r.m.inUse = e, "used"
		r.m.mu.Unlock()
		r.Note(cache.Change{Op: cache.Put, Region: auxtest.Region, Element: e})
	}
	r.flush()
	time.Sleep(idle.MaxIdle / 8) // wait for the invalidations caused by these writes
	r.mu.Lock()
	clear(r.own) // forget the node's own writes, as if ownFor had passed
	r.mu.Unlock()
	time.Sleep(3 * idle.MaxIdle)
	if _, ok := r.m.Look("used"); !ok {
		t.Error("the element in use was dropped from memory")
	}
	r.until("it is on the server again", func() bool { return r.get("used") == "v" })
	r.until("the other one is dropped", func() bool { _, ok := r.m.Look("unused"); return !ok })
	if got := r.get("unused"); got != "" {
		t.Errorf("get of the idle element = %q, want a miss", got)
	}
}

// While the server is down, writes are queued without blocking. When it restarts empty, the tier
// writes the queue and reports a gap in invalidations.
func TestRestart(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	r := run(t, quick(srv.Addr()), false).works()
	r.put("before", "1")
	r.flush()
	gaps := at(r.m, func(m *memory) int { return m.gaps })
	losses := r.s.Losses()
	srv.Kill()
	r.until("the loss is noticed", func() bool { _, down := r.s.Since(); return down })
	if r.s.Losses() == losses || r.Status().Why == "" {
		t.Errorf("status = %+v, want the lost connection counted and explained", r.Status())
	}
	if _, ok, err := r.Fetch(t.Context(), "", "before"); ok || !errors.Is(err, masters.ErrDown) {
		t.Errorf("Fetch while the server is down = %v, %v; want masters.ErrDown", ok, err)
	}
	for i := range 100 {
		r.put(fmt.Sprint("k", i), "v")
		r.put(fmt.Sprint("k", i), "w") // the later one wins
	}
	if got := r.get("k1"); got != "w" { // from the queue
		t.Errorf("get of a queued write = %q, want w", got)
	}
	if st := r.Status(); st.Queued != 100 {
		t.Errorf("status = %+v, want 100 queued", st)
	}
	srv.Start()
	r.works()
	r.flush()
	if n := at(r.m, func(m *memory) int { return m.gaps }); n <= gaps {
		t.Error("memory did not receive the gap")
	}
	for i := range 100 {
		if got := r.get(fmt.Sprint("k", i)); got != "w" {
			t.Errorf("get(k%d) = %q, want w", i, got)
		}
	}
	if got := r.get("before"); got != "" {
		t.Errorf("get of a key from before the restart = %q, want a miss", got)
	}
}

// A paused server does not block writers, and reads fail with masters.ErrDown. Queued changes are written when
// the server resumes.
func TestPausedServer(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	c := quick(srv.Addr())
	c.MaxQueued = 50
	r := run(t, c, false).works()
	r.put("old", "value")
	r.flush()
	srv.Stop()
	for i := range 200 {
		r.put(fmt.Sprint("k", i), "v")
	}
	r.put("old", "new") // usually dropped by the full queue, but must still invalidate the old value
	r.until("the loss is noticed", func() bool { _, down := r.s.Since(); return down })
	if _, ok, err := r.Fetch(t.Context(), "", "none"); ok || !errors.Is(err, masters.ErrDown) {
		t.Errorf("Fetch from a paused server = %v, %v; want masters.ErrDown", ok, err)
	}
	if st := r.Status(); st.Lost < 100 || st.Queued > 50+201 || st.Lag <= 0 {
		t.Errorf("status = %+v, want at least 100 lost, at most 251 queued, and lag", st)
	}
	srv.Continue()
	r.works()
	r.flush()
	if got := r.get("old"); got != "" && got != "new" {
		t.Errorf("get of an overwritten key = %q, want new or a miss", got)
	}
	n := 0
	for i := range 200 {
		if r.get(fmt.Sprint("k", i)) == "v" {
			n++
		}
	}
	if n < 40 || uint64(n)+r.Status().Lost < 200 {
		t.Errorf("%d of 200 writes are stored and %d counted as lost, want at least 40 stored and all accounted for", n, r.Status().Lost)
	}
}

// A timeout suspends further requests only if the request began after the last outage ended.
func TestTimeoutAfterReturn(t *testing.T) {
	s := Open(quick("127.0.0.1:1"))
	_, end := s.requestContext(t.Context(), 0)
	s.mu.Lock()
	s.resume()
	s.mu.Unlock()
	end()
	if s.broken.Load() != 0 {
		t.Error("requests are suspended for an outage that is over")
	}
	_, end = s.requestContext(t.Context(), 0)
	end()
	if s.broken.Load() == 0 {
		t.Error("requests are not suspended after a timeout")
	}
}

// trackers returns a CLIENT KILL command for each connection that uses client tracking in BCAST mode.
func trackers(srv *redistest.Server) (kill []string) {
	for line := range strings.Lines(srv.CLI("CLIENT", "LIST")) {
		if m := regexp.MustCompile(`^id=(\d+) .* flags=\S*B`).FindStringSubmatch(line); m != nil {
			kill = append(kill, "CLIENT KILL ID "+m[1])
		}
	}
	return kill
}

// The tier does not miss a change that happens while its client tracking connection is down.
func TestTrackingLost(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	for _, byStamp := range []bool{false, true} {
		c := quick(srv.Addr())
		c.Prefix = fmt.Sprint("p", byStamp)
		r := run(t, c, byStamp).works()
		s := r.put("k", "1")
		r.flush()
		gaps, losses := at(r.m, func(m *memory) int { return m.gaps }), r.s.Losses()
		newer := cache.Element{Key: "k", Value: cache.Value{Bytes: "2"}, Attr: &cache.DefaultAttributes, Stamp: cache.Stamp{Time: s.Time + 1, Node: 3}}
		// Kill the tracking connections and change the key in one transaction, so that no invalidation is
		// delivered.
		srv.Pipe(append(append([]string{"MULTI"}, trackers(srv)...), fmt.Sprintf("HSET %s:aux:k %q 2", c.Prefix, format.Field(&newer)), "EXEC")...)
		r.until("the loss is noticed", func() bool { return r.s.Losses() > losses })
		if byStamp { // the tier compares stamps and merges the newer version
			r.until("the newer version is here", func() bool { e, _ := r.m.Look("k"); return e.Value.Bytes == "2" })
			continue
		}
		r.until("a gap", func() bool { return at(r.m, func(m *memory) int { return m.gaps }) > gaps })
		r.works()
		if got := r.get("k"); got != "2" {
			t.Errorf("get after tracking was restored = %q, want 2", got)
		}
	}
}

// When two nodes write the same key, the newer stamp wins on both nodes, even if the older write
// reaches the server last.
func TestTwoNodes(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	for _, byStamp := range []bool{false, true} {
		c := patient(srv.Addr())
		c.Prefix = fmt.Sprint("p", byStamp)
		a, b := run(t, c, byStamp).works(), run(t, c, byStamp).works()
		a.put("k", "a")
		a.flush()
		old := b.m.Stamp()
		a.m.clock.Observe(time.Now().UnixMilli(), old)
		a.put("k", "newer")
		a.flush()
		// b has been slow: its write is older, and arrives later.
		b.m.mu.Lock()
		b.m.held["k"] = cache.Element{Key: "k", Value: cache.Value{Bytes: "older"}, Attr: &cache.DefaultAttributes, Stamp: old}
		e := b.m.held["k"]
		b.m.mu.Unlock()
		b.Note(cache.Change{Op: cache.Put, Region: auxtest.Region, Element: e})
		b.flush()
		b.until("what is older is let go", func() bool { e, ok := b.m.Look("k"); return !ok || e.Value.Bytes == "newer" })
		if a.get("k") != "newer" || b.get("k") != "newer" {
			t.Errorf("values on the two nodes = %q, %q; want newer on both", a.get("k"), b.get("k"))
		}
		if got := srv.CLI("HVALS", c.Prefix+":aux:k"); got != "newer" {
			t.Errorf("HVALS = %q, want only newer", got)
		}
		// Node b receives node a's range removal through the server.
		s := a.m.Stamp()
		a.Note(cache.Change{Op: cache.RemoveAll, Region: auxtest.Region, Element: cache.Element{Stamp: s, State: cache.Tombstone}})
		a.flush()
		b.until("the removal is here", func() bool {
			return at(b.m, func(m *memory) bool {
				return len(m.merged) > 0 && m.merged[len(m.merged)-1].Stamp == s && m.merged[len(m.merged)-1].State == cache.Floor
			})
		})
		if got := b.get("k"); got != "" {
			t.Errorf("get after the other node's RemoveAll = %q, want a miss", got)
		}
		a.until("what was removed is deleted", func() bool { return srv.CLI("EXISTS", c.Prefix+":aux:k") == "0" })
	}
}

// An element that a peer has removed is not served, even before the removal reaches the server. A
// later write of the key is served.
func TestPeersRemovals(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	writer, r := run(t, patient(srv.Addr()), false).works(), run(t, patient(srv.Addr()), false).works()
	for _, key := range []string{"k", "p:1", "p:2"} {
		writer.put(key, "v")
	}
	writer.flush()
	r.m.clock.Observe(time.Now().UnixMilli(), writer.m.Stamp())
	receive := func(op cache.Op, key string) {
		r.Note(cache.Change{Op: op, Region: auxtest.Region, Element: cache.Element{Key: key, Stamp: r.m.Stamp(), State: cache.Forgotten}})
	}
	receive(cache.Remove, "k")
	receive(cache.Remove, "p:")
	for _, key := range []string{"k", "p:1", "p:2"} {
		if got := r.get(key); got != "" {
			t.Errorf("get(%s) after a peer's removal = %q, want a miss", key, got)
		}
	}
	if st := r.Status(); st.Queued != 0 || srv.CLI("HVALS", "lateral:aux:k") != "v" {
		t.Errorf("a peer's removal was queued or written by this node; status %+v", st)
	}
	writer.m.clock.Observe(time.Now().UnixMilli(), r.m.Stamp())
	writer.put("k", "newer")
	writer.flush()
	if got := r.get("k"); got != "newer" {
		t.Errorf("get after a later write = %q, want newer", got)
	}
}

// If the server is too full to store a new value, the outdated value is not served either.
func TestFull(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	r := run(t, patient(srv.Addr()), false).works()
	r.put("k", "old")
	r.flush()
	srv.CLI("CONFIG", "SET", "maxmemory", "1")
	r.put("k", "new")
	r.flush()
	if got := r.get("k"); got != "" || r.Status().Lost != 1 {
		t.Errorf("get = %q, status %+v; want a miss and one lost write", got, r.Status())
	}
}

// Range tombstones beyond the server-side limit are replaced by a RemoveAll, which does not affect
// later writes.
func TestRangeTombstonesOnServerAreBounded(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	r := run(t, patient(srv.Addr()), false).works()
	r.put("old:k", "v")
	r.put("other", "v")
	r.flush()
	for i := range format.MaxFloors + 10 {
		r.Note(cache.Change{Op: cache.Remove, Region: auxtest.Region, Element: cache.Element{Key: fmt.Sprint("p", i, ":"), Stamp: r.m.Stamp(), State: cache.Tombstone}})
		if i%100 == 0 {
			r.flush()
		}
	}
	r.flush()
	r.until("they are few", func() bool { return len(strings.Split(srv.CLI("HKEYS", "lateral:aux"), "\n")) <= format.MaxFloors+1 })
	r.put("fresh", "v")
	r.flush()
	if r.get("fresh") != "v" || r.get("other") != "" {
		t.Errorf("new key = %q, old key = %q; want v and a miss", r.get("fresh"), r.get("other"))
	}
}

// With an unreachable server, Flush respects its deadline, queued writes stay readable, and the tier
// can stop.
func TestUnreachableServer(t *testing.T) {
	r := run(t, quick("127.0.0.1:1"), false)
	r.put("k", "v")
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if err := r.Flush(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Flush = %v, want DeadlineExceeded", err)
	}
	if got := r.get("k"); got != "v" {
		t.Errorf("get of a queued write = %q, want v", got)
	}
	r.stop()
}
