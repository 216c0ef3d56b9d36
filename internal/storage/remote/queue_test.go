// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/storage/remote/format"
	"lateral/internal/storage/remote/masters"
	"lateral/internal/testutil/auxtest"
	"lateral/internal/testutil/redistest"
)

// away returns a tier that never connects to a server, so all changes stay in its queue.
func away(t *testing.T, c masters.Config) *Tier {
	c.Addrs = []string{"127.0.0.1:1"}
	m := &memory{held: map[string]cache.Element{}, drops: map[string]int{}, clock: cache.Clock{Node: 1}}
	return Open(c).Tier(TierConfig{Region: auxtest.Region, Retention: 24 * time.Hour, Attr: &cache.DefaultAttributes, Hear: m})
}

func put(t *Tier, key, value string, s cache.Stamp) {
	t.Note(cache.Change{Op: cache.Put, Element: cache.Element{Key: key, Value: cache.Value{Bytes: value}, Attr: &cache.DefaultAttributes, Stamp: s}})
}

func removed(t *Tier, op cache.Op, key string, s cache.Stamp, state cache.State) {
	t.Note(cache.Change{Op: op, Element: cache.Element{Key: key, Stamp: s, State: state}})
}

// A value that exceeds the queue's count, byte or value size limit is counted as lost. A tombstone is
// queued instead, to remove the server's outdated version.
func TestQueueBounds(t *testing.T) {
	now := time.Now().UnixMilli()
	for name, c := range map[string]masters.Config{"elements": {MaxQueued: 3}, "bytes": {MaxQueuedBytes: 3 * 102}, "one value": {MaxValue: 99}} {
		tier := away(t, c)
		for i := range 5 {
			put(tier, fmt.Sprint("k", i), strings.Repeat("v", 100), cache.StampAt(now+int64(i), 1))
		}
		held := 3
		if c.MaxValue > 0 {
			held = 0
		}
		if st := tier.Status(); st.Lost != uint64(5-held) || st.Queued != 5 || tier.bytes > 5*102 {
			t.Errorf("%s: status %+v, %d bytes; want 5 queued, %d lost and at most 510 bytes", name, st, tier.bytes, 5-held)
		}
		for i := range 5 {
			want := cache.Live
			if i >= held {
				want = cache.Tombstone
			}
			if e, ok := tier.queuedVersion(fmt.Sprint("k", i)); !ok || e.State != want || e.Stamp != cache.StampAt(now+int64(i), 1) {
				t.Errorf("%s: k%d is queued as %+v, want state %v with the original stamp", name, i, e, want)
			}
		}
	}
}

// Removals that overflow the queue are replaced by one RemoveAll with the newest queued stamp.
func TestTooManyRemovals(t *testing.T) {
	now := time.Now().UnixMilli()
	at := func(ms int) cache.Stamp { return cache.StampAt(now+int64(ms), 1) }
	tier := away(t, masters.Config{MaxQueued: 10})
	put(tier, "k", "v", at(0))
	removed(tier, cache.Remove, "last", at(200_000), cache.Tombstone)
	for i := range maxMore + 20 {
		removed(tier, cache.Remove, fmt.Sprint("r", i), at(1+i), cache.Tombstone)
	}
	st := tier.Status()
	if s := tier.queue.floors[format.Floor{Op: cache.RemoveAll}]; st.Wiped != 1 || st.Lost != 1 || s != at(200_000) || st.Queued > 20 {
		t.Errorf("status %+v, RemoveAll at %v; want one wipe at the newest stamp, one lost value and at most 20 queued", st, s)
	}
	old := cache.Element{Key: "last", Attr: &cache.DefaultAttributes, Stamp: at(199_999)}
	if _, ok, _ := tier.serveIfLive(old); ok {
		t.Error("a removed element is served")
	}
	for i := range format.MaxFloors + 10 { // range tombstones overflow in the same way
		removed(tier, cache.RemoveGroup, fmt.Sprint("g", i), at(300_000-i), cache.Tombstone)
	}
	if st := tier.Status(); st.Wiped != 2 || tier.queue.floors[format.Floor{Op: cache.RemoveAll}] != at(300_000) {
		t.Errorf("status %+v, RemoveAll at %v; want a second wipe at the newest stamp", st, tier.queue.floors[format.Floor{Op: cache.RemoveAll}])
	}
}

// The remote tier keeps at most MaxFloors prefix removals from peers, yet never serves a key that any of
// them removed. It falls back to RemoveAll only for removals that the server does not have yet.
func TestPeerRangeTombstonesAreBounded(t *testing.T) {
	now := time.Now().UnixMilli()
	at := func(ms int) cache.Stamp { return cache.StampAt(now+int64(ms), 1) }
	tier := away(t, masters.Config{})
	const n = 5 * format.MaxFloors
	for i := range n {
		removed(tier, cache.Remove, fmt.Sprint("p", i, ":"), at(i), cache.Forgotten)
		if len(tier.peers) > format.MaxFloors {
			t.Fatalf("the tier keeps %d range tombstones of peers, want at most MaxFloors", len(tier.peers))
		}
	}
	for i := range n {
		e := cache.Element{Key: fmt.Sprint("p", i, ":k"), Attr: &cache.DefaultAttributes, Stamp: at(i - 1)}
		if _, ok, _ := tier.serveIfLive(e); ok {
			t.Fatalf("%s is served although its prefix was removed", e.Key)
		}
	}
	if _, ok, _ := tier.serveIfLive(cache.Element{Key: "other", Attr: &cache.DefaultAttributes, Stamp: at(n - 1)}); !ok {
		t.Error("a recent element outside the removed prefixes is not served")
	}
	tier = away(t, masters.Config{})
	for i := range n { // this time, each tombstone reaches the server immediately
		removed(tier, cache.Remove, fmt.Sprint("p", i, ":"), at(i), cache.Forgotten)
		tier.floors = format.Floors{}
		for j := range i + 1 {
			tier.floors[format.Floor{Op: cache.Remove, Name: fmt.Sprint("p", j, ":")}] = at(j)
		}
		if i > 2*format.MaxFloors {
			break
		}
	}
	if _, ok := tier.peers[format.Floor{Op: cache.RemoveAll}]; ok {
		t.Error("the tier fell back to RemoveAll although the server has every tombstone")
	}
	if st := tier.Status(); st.Queued != 0 {
		t.Errorf("status = %+v, want no peer's removal in the queue", st)
	}
}

// The lag is the age of the oldest queued change, regardless of retries and later changes.
func TestLag(t *testing.T) {
	now := time.Now()
	tier := away(t, masters.Config{Now: func() time.Time { return now }})
	for i := range 10 {
		put(tier, fmt.Sprint("k", i), "v", cache.StampAt(now.UnixMilli(), 1))
		now = now.Add(time.Second)
		if !tier.take() { // simulate a write attempt that the server does not answer
			t.Fatal("nothing to write")
		}
		put(tier, fmt.Sprint("other", i), "v", cache.StampAt(now.UnixMilli(), 1))
		tier.finish(tier.writing)
	}
	if st := tier.Status(); st.Lag != 10*time.Second || st.Queued != 20 {
		t.Errorf("status = %+v, want a lag of 10s and 20 queued", st)
	}
	tier.take()
	tier.finish(newBatch())
	put(tier, "later", "v", cache.StampAt(now.UnixMilli(), 1))
	if st := tier.Status(); st.Lag != 0 || st.Queued != 1 {
		t.Errorf("status after a successful write = %+v, want no lag and 1 queued", st)
	}
}

// A read-only tier writes nothing to the server, but still receives invalidations.
func TestGetOnly(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	c := patient(srv.Addr())
	c.GetOnly, c.Database = true, 3
	r := run(t, c, false).works()
	srv.CLI("-n", "3", "SET", "lateral:aux:k", "theirs")
	if got := r.get("k"); got != "theirs" {
		t.Errorf("get = %q, want theirs", got)
	}
	s := r.put("k", "mine")
	for _, op := range []cache.Op{cache.Remove, cache.RemoveAll} {
		r.Note(cache.Change{Op: op, Region: auxtest.Region, Element: cache.Element{Key: "k", Stamp: s, State: cache.Tombstone}})
	}
	r.Note(cache.Change{Op: cache.Put, Region: auxtest.Region, Element: cache.Element{Key: "k", Stamp: s, State: cache.Forgotten}})
	r.flush()
	if got := srv.CLI("-n", "3", "GET", "lateral:aux:k"); got != "theirs" || srv.CLI("-n", "3", "DBSIZE") != "1" || srv.CLI("DBSIZE") != "0" {
		t.Errorf("the server has value %q and %s keys, want theirs as the only key", got, srv.CLI("-n", "3", "DBSIZE"))
	}
	srv.CLI("-n", "3", "SET", "lateral:aux:k", "changed")
	r.until("the invalidation is here", func() bool { _, ok := r.m.Look("k"); return !ok })
	if got := r.get("k"); got != "changed" {
		t.Errorf("get after an external SET = %q, want changed", got)
	}
}

// One master of a Redis Cluster loses its tracking connection, then hangs, and then restarts empty.
// The tier reports a gap in invalidations each time, and serves no stale value afterwards.
func TestClusterMasterFaults(t *testing.T) {
	t.Parallel()
	nodes := redistest.Cluster(t, 3, false)
	r := run(t, quick(nodes[0].Addr(), nodes[1].Addr()), false).works()
	key := map[*redistest.Server]string{} // one on each master
	for i := 0; len(key) < 3; i++ {
		k := fmt.Sprint("k", i)
		for _, s := range nodes {
			if key[s] == "" && strings.HasPrefix(s.Pipe("EXISTS lateral:aux:"+k), "0") {
				key[s] = k
			}
		}
	}
	at3 := nodes[2]
	gaps := func() int { return at(r.m, func(m *memory) int { return m.gaps }) }
	hold := func(value string) {
		t.Helper()
		for _, k := range key {
			r.put(k, value)
		}
		r.flush()
	}
	serves := func(when, want string) {
		t.Helper()
		for _, s := range nodes {
			w := "v"
			if s == at3 {
				w = want
			}
			r.until(when+": "+key[s]+" can be had", func() bool { _, _, err := r.Fetch(context.Background(), "", key[s]); return err == nil })
			if got := r.get(key[s]); got != w {
				t.Errorf("%s: %q, want %q", when, got, w)
			}
		}
	}

	hold("v")
	before := gaps()
	at3.Pipe(append(append([]string{"MULTI"}, trackers(at3)...), "SET lateral:aux:"+key[at3]+" outside", "EXEC")...)
	r.until("the loss is a gap", func() bool { return gaps() > before })
	r.works()
	if _, ok := r.m.Look(key[at3]); ok {
		t.Error("a key that changed while tracking was lost is still in memory")
	}
	serves("tracking lost", "outside")

	hold("v")
	before = gaps()
	at3.Stop()
	r.until("the silence is noticed", func() bool { _, down := r.s.Since(); return down })
	if _, ok, err := r.Fetch(t.Context(), "", key[at3]); ok || !errors.Is(err, masters.ErrDown) {
		t.Errorf("Fetch from a paused master = %v, %v; want masters.ErrDown", ok, err)
	}
	r.put(key[at3], "meanwhile")
	at3.Continue()
	r.until("it is a gap", func() bool { return gaps() > before })
	r.works()
	r.flush()
	serves("slow", "meanwhile")

	hold("v")
	before = gaps()
	at3.Kill()
	r.until("the loss is noticed", func() bool { _, down := r.s.Since(); return down })
	at3.Start()
	r.until("it is a gap", func() bool { return gaps() > before })
	r.works()
	serves("restarted", "")
	hold("v")
	serves("written again", "v")
}

// While the server refuses this node's writes, another node's newer value on the server takes
// precedence over the queued write.
func TestNewerServerValueOverridesQueuedWrite(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t, "--user", "reader", "on", "nopass", "~*", "+@all", "-hset")
	c := patient(srv.Addr())
	writer := run(t, c, false).works()
	c.Username, c.Password = "reader", says("any")
	r := run(t, c, false).works()
	r.put("k", "old")
	r.until("it was refused", func() bool { return r.Status().Failures > 0 })
	if got := r.get("k"); got != "old" {
		t.Errorf("get of the queued write = %q, want old", got)
	}
	writer.m.clock.Observe(time.Now().UnixMilli(), r.m.Stamp())
	writer.put("k", "new")
	writer.flush()
	r.until("memory has let it go", func() bool { _, ok := r.m.Look("k"); return !ok })
	if got := r.get("k"); got != "new" || r.Status().Queued == 0 {
		t.Errorf("get = %q, status %+v; want new, with the old write still queued", got, r.Status())
	}
	srv.CLI("ACL", "SETUSER", "reader", "+hset")
	r.flush()
	if got := r.get("k"); got != "new" || writer.get("k") != "new" {
		t.Errorf("get after the flush = %q, want new on both nodes", got)
	}
}
