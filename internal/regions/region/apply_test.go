// SPDX-License-Identifier: Apache-2.0

package region

import (
	"errors"
	"strings"
	"testing"
	"unsafe"

	"lateral/internal/base/cache"
)

// inEach runs f for several combinations of mode and eviction policy, and checks the region's
// invariants after each.
func inEach(t *testing.T, f func(t *testing.T, g *rig)) {
	for name, s := range map[string]struct {
		m Mode
		s Settings
	}{
		"local tinylfu":      {Local, Settings{MaxObjects: 1000}},
		"local lru":          {Local, Settings{MaxObjects: 1000, Policy: "lru"}},
		"local mru many":     {Local, Settings{MaxObjects: -1, Policy: "mru"}},
		"local bytes":        {Local, Settings{MaxObjects: 1000, MaxBytes: 1 << 20}},
		"invalidate tinylfu": {Invalidate, Settings{MaxObjects: 1000}},
		"invalidate fifo":    {Invalidate, Settings{MaxObjects: 1000, Policy: "fifo"}},
		"replicate one":      {Replicate, Settings{MaxObjects: 1000}},
		"replicate many":     {Replicate, Settings{MaxObjects: -1}},
	} {
		t.Run(name, func(t *testing.T) {
			g := open(t, s.m, s.s)
			f(t, g)
			g.mustAudit()
		})
	}
}

// sent returns the change that peers should receive for a put, which depends on the region's mode.
// A trailing "#" marks a removal that carries the value's hash.
func (g *rig) sent(key, value string) string {
	switch g.Mode() {
	case Invalidate:
		return "remove " + key + "#"
	case Replicate:
		return "put " + key + "=" + value
	}
	return ""
}

// unlessLocal returns s, or "" in local mode, where nothing is sent to peers.
func (g *rig) unlessLocal(s string) string {
	if g.Mode() == Local {
		return ""
	}
	return s
}

func TestPutGetRemove(t *testing.T) {
	inEach(t, func(t *testing.T, g *rig) {
		g.see("k", "")
		first := g.put("k", "1")
		g.wantSent(g.sent("k", "1"), "", "put k=1")
		g.see("k", "1")
		second := g.put("k", "22")
		g.wantSent(g.sent("k", "22"), "", "put k=22")
		g.see("k", "22")
		if !first.Stamp.Before(second.Stamp) || first.Stamp.UnixMilli() != base || first.Stamp.Node != 1 {
			t.Errorf("stamps %s, %s; want increasing stamps of node 1 at the current time", first.Stamp, second.Stamp)
		}
		rep := g.do(cache.Command{Op: cache.Get, Key: "k"})
		if !rep.Found || rep.Element.Stamp != second.Stamp || rep.Element.Key != "k" || *rep.Element.Attr != cache.DefaultAttributes {
			t.Errorf("Get = %+v, want the second put with default attributes", rep)
		}
		if rep := g.remove("k"); !rep.Found || !second.Stamp.Before(rep.Stamp) {
			t.Errorf("remove: %+v, want Found and a later stamp", rep)
		}
		g.wantSent(g.unlessLocal("remove k"), "remove k", "remove k")
		g.see("k", "")
		// As in JCS, the removal of an absent key is still sent, because peers may hold the key.
		if rep := g.remove("k"); rep.Found {
			t.Errorf("removed twice: %+v", rep)
		}
		g.wantSent(g.unlessLocal("remove k"), "remove k", "remove k")
		g.put("k", "3")
		g.see("k", "3")
		if st := g.Stats(); st.Puts != 3 || st.Removes != 2 || st.Hits != 4 || st.Misses != 2 {
			t.Errorf("stats = %+v, want 3 puts, 2 removes, 4 hits and 2 misses", st)
		}
		if st := g.Status(); st.Elements != 1 || st.Tombstones != 0 || st.Bytes != 2 || st.Mode != g.Mode().String() {
			t.Errorf("status = %+v, want 1 element of 2 bytes and no tombstones", st)
		}
	})
}

func TestPutIfAbsent(t *testing.T) {
	inEach(t, func(t *testing.T, g *rig) {
		c := cache.Command{Op: cache.PutIfAbsent, Key: "k", Value: text("1")}
		if rep := g.do(c); rep.Found {
			t.Errorf("PutIfAbsent of a new key = %+v, want not found", rep)
		}
		g.wantSent(g.sent("k", "1"), "", "put k=1")
		c.Value = text("2")
		if rep := g.do(c); !rep.Found || rep.Element.Value.Bytes != "1" {
			t.Errorf("PutIfAbsent of an existing key = %+v, want the value 1", rep)
		}
		g.wantSent("", "", "")
		g.see("k", "1")
		g.remove("k")
		if rep := g.do(c); rep.Found {
			t.Errorf("PutIfAbsent after a removal: %+v, want not found", rep)
		}
		g.see("k", "2")
		// An expired key counts as absent.
		g.do(cache.Command{Op: cache.Put, Key: "k", Value: text("3"), Attr: &cache.Attributes{MaxLife: 1e9, Lateral: true}})
		g.pass(1001e6)
		if rep := g.do(c); rep.Found {
			t.Errorf("PutIfAbsent after expiry: %+v, want not found", rep)
		}
	})
}

// Update stores the value locally. Peers receive the value if it is replicated, and a removal
// otherwise.
func TestUpdate(t *testing.T) {
	inEach(t, func(t *testing.T, g *rig) {
		g.do(cache.Command{Op: cache.Update, Key: "k", Value: text("1")})
		want := map[Mode]string{Local: "", Invalidate: "remove k", Replicate: "put k=1"}[g.Mode()]
		g.wantSent(want, "", "put k=1")
		g.see("k", "1")
		keep := cache.DefaultAttributes
		keep.Lateral = false
		g.do(cache.Command{Op: cache.Update, Key: "k", Value: text("2"), Attr: &keep})
		g.wantSent(g.unlessLocal("remove k"), "", "put k=2")
		g.see("k", "2")
		if e, shared := g.shares()["k"]; shared != (g.Mode() == Replicate) || shared && e.State != cache.Tombstone {
			t.Errorf("shared entry = %+v, want a tombstone in replicate mode and none otherwise", e)
		}
	})
}

func TestAttributes(t *testing.T) {
	inEach(t, func(t *testing.T, g *rig) {
		own := cache.Attributes{Eternal: true, Size: 7}
		g.do(cache.Command{Op: cache.Put, Key: "k", Value: text("1"), Attr: &own})
		g.wantSent("", "", "") // IsLateral, IsRemote, IsSpool are all false
		if e, _ := g.Get(g.now, "k"); *e.Attr != own {
			t.Errorf("attributes = %+v, want %+v", e.Attr, own)
		}
		own.Size = 8
		if e, _ := g.Get(g.now, "k"); e.Attr.Size != 7 {
			t.Error("the region holds the caller's attributes, which may change")
		}
	})
}

func TestValuesHeld(t *testing.T) {
	inEach(t, func(t *testing.T, g *rig) {
		v := &struct{ n int }{1}
		g.do(cache.Command{Op: cache.Put, Key: "k", Value: cache.Value{Held: v, Form: cache.FormJava}})
		if e, _ := g.Get(g.now, "k"); e.Value.Held != v || e.Value.Form != cache.FormJava {
			t.Errorf("value = %+v, want the same Held pointer and FormJava", e.Value)
		}
	})
}

func TestPlainKeysAndValuesAreCopied(t *testing.T) {
	big := strings.Repeat("x", 1<<20)
	for _, s := range []Settings{{MaxObjects: -1}, {MaxObjects: -1, Policy: "lru"}} {
		g := open(t, Local, s)
		key := big[:16]
		g.put(key, "")
		rec, _ := g.mem.Peek(key, g.mem.Hash(key))
		if unsafe.StringData(rec.Key) == unsafe.StringData(key) {
			t.Errorf("%s: the stored key still points into the caller's large string", g.policy)
		}
	}
}

func TestBadCommands(t *testing.T) {
	long := strings.Repeat("k", cache.MaxKey+1)
	inEach(t, func(t *testing.T, g *rig) {
		g.put("a:b", "1")
		g.wantSent(g.sent("a:b", "1"), "", "put a:b=1")
		before := g.digest.Load()
		for _, c := range []struct {
			name string
			c    cache.Command
			want error
		}{
			{"no key", cache.Command{Op: cache.Put}, cache.ErrKey},
			{"a prefix as key", cache.Command{Op: cache.Put, Key: "a:"}, cache.ErrKey},
			{"a prefix as key", cache.Command{Op: cache.PutIfAbsent, Key: "a:"}, cache.ErrKey},
			{"a prefix as key", cache.Command{Op: cache.Update, Key: "a:"}, cache.ErrKey},
			{"a floor as key", cache.Command{Op: cache.Put, Key: cache.FloorKey(cache.RemoveAll, "")}, cache.ErrKey},
			{"a floor as key", cache.Command{Op: cache.Remove, Key: cache.FloorKey(cache.Remove, "a:")}, cache.ErrKey},
			{"no key", cache.Command{Op: cache.Remove}, cache.ErrKey},
			{"no tag", cache.Command{Op: cache.RemoveTag}, cache.ErrTag},
			{"a long tag", cache.Command{Op: cache.RemoveTag, Key: long[:cache.MaxTag+1]}, cache.ErrTag},
			{"tags out of order", cache.Command{Op: cache.Put, Key: "k", Attr: &cache.Attributes{Tags: "b\x00a"}}, cache.ErrTag},
			{"no group", cache.Command{Op: cache.RemoveGroup}, cache.ErrKey},
			{"a long key", cache.Command{Op: cache.Get, Key: long}, cache.ErrTooLarge},
			{"a long key", cache.Command{Op: cache.Put, Key: long}, cache.ErrTooLarge},
			{"a long group", cache.Command{Op: cache.RemoveGroup, Key: long[:cache.MaxGroup+1]}, cache.ErrTooLarge},
			{"a prefix whose floor is too long", cache.Command{Op: cache.Remove, Key: long[:cache.MaxKey-1] + ":"}, cache.ErrTooLarge},
			{"a long value", cache.Command{Op: cache.Put, Key: "k", Value: text(strings.Repeat("v", cache.MaxValue+1))}, cache.ErrTooLarge},
			{"a long pattern", cache.Command{Op: cache.Keys, Pattern: long}, cache.ErrTooLarge},
			{"a bad pattern", cache.Command{Op: cache.Keys, Pattern: "a("}, nil},
			{"brackets that close ours", cache.Command{Op: cache.GetMatching, Pattern: "a)|(b"}, nil},
			{"no operation", cache.Command{}, nil},
			{"no such operation", cache.Command{Op: 200}, nil},
			{"a merge without a stamp", cache.Command{Op: cache.Merge, Key: "k", Origin: cache.FromSync}, nil},
			{"a merge of a prefix", cache.Command{Op: cache.Merge, Key: "a:", Stamp: at(1, 2), Origin: cache.FromSync}, cache.ErrKey},
			{"a merge of no key", cache.Command{Op: cache.Merge, Stamp: at(1, 2), State: cache.Tombstone, Origin: cache.FromSync}, cache.ErrKey},
			{"a merge of no floor", cache.Command{Op: cache.Merge, Key: "k", Stamp: at(1, 2), State: cache.Floor, Origin: cache.FromSync}, cache.ErrKey},
			{"a merge of what was forgotten", cache.Command{Op: cache.Merge, Key: "k", Stamp: at(1, 2), State: cache.Forgotten, Origin: cache.FromSync}, nil},
			{"a merge of no state", cache.Command{Op: cache.Merge, Key: "k", Stamp: at(1, 2), State: 99, Origin: cache.FromSync}, nil},
		} {
			_, err := g.Apply(g.now, c.c)
			if err == nil || c.want != nil && !errors.Is(err, c.want) {
				t.Errorf("%s: %v, want %v", c.name, err, c.want)
			}
		}
		g.wantSent("", "", "")
		g.see("a:b", "1")
		if st := g.Stats(); g.digest.Load() != before || st.Puts != 1 || st.Removes != 0 {
			t.Errorf("a refused command changed something: %+v", st)
		}
	})
}

func TestNewRefuses(t *testing.T) {
	lateral := []Binding{{Kind: cache.Lateral, Aux: &recorder{}, Filters: sendsValues}}
	for _, s := range []Settings{{}, {Name: strings.Repeat("n", cache.MaxRegion+1)}, {Name: "x", Attr: cache.DefaultAttributes, Auxiliaries: lateral}} {
		if _, err := New(s, &cache.Clock{}, nil); err == nil {
			t.Errorf("%+v was accepted without a digest", s)
		}
	}
}

// A change from a peer is applied and never forwarded to other peers. An applied removal also
// reaches the disk and the remote tier.
func TestFromPeers(t *testing.T) {
	inEach(t, func(t *testing.T, g *rig) {
		rep := g.do(cache.Command{Op: cache.Put, Origin: cache.FromLateral, Key: "k", Value: text("1"), Stamp: at(5, 2)})
		if rep.Stamp != at(5, 2) {
			t.Errorf("reply = %+v, want the peer's stamp", rep)
		}
		g.see("k", "1")
		g.do(cache.Command{Op: cache.Put, Origin: cache.FromLateral, Key: "k", Value: text("old"), Stamp: at(4, 3)})
		g.see("k", "1")
		if rep := g.put("k", "2"); !at(5, 2).Before(rep.Stamp) {
			t.Errorf("local stamp = %s, want it later than the peer's", rep.Stamp)
		}
		g.wantSent(g.sent("k", "2"), "", "put k=2")
		// In replicate mode the newer stamp wins. In the other modes a removal always applies.
		g.do(cache.Command{Op: cache.Remove, Origin: cache.FromLateral, Key: "k", Stamp: at(3, 2)})
		if g.Mode() == Replicate {
			g.see("k", "2")
			g.wantSent("", "", "")
		} else {
			g.see("k", "")
			g.wantSent("", "remove k", "remove k") // the remote tier is notified, so that it serves nothing older until the peer has written the removal
		}
		ahead := g.now + cache.MaxAhead.Milliseconds() + 1
		g.put("k", "3")
		g.wantSent(g.sent("k", "3"), "", "put k=3")
		g.do(cache.Command{Op: cache.RemoveAll, Origin: cache.FromLateral, Stamp: cache.StampAt(ahead, 9)})
		if g.Mode() == Replicate {
			g.see("k", "3")
			g.wantSent("", "", "")
		} else {
			g.see("k", "")
			g.wantSent("", "remove-all", "remove-all")
		}
		if st := g.Stats(); st.Puts != 2 || st.Received+st.Stale != 4 || g.Mode() == Replicate && st.Stale != 3 {
			t.Errorf("stats = %+v, want 2 puts and 4 peer changes, 3 of them stale in replicate mode", st)
		}
	})
}

func TestHashFilter(t *testing.T) {
	for _, policy := range []string{"", "lru"} {
		g := open(t, Invalidate, Settings{MaxObjects: 10, Policy: policy})
		from := func(hash uint64) cache.Reply {
			return g.do(cache.Command{Op: cache.Remove, Origin: cache.FromLateral, Key: "k", Stamp: at(1, 2), Hash: hash})
		}
		g.put("k", "1")
		from(ValueHash("1"))
		g.see("k", "1")
		if st := g.Stats(); st.Filtered != 1 || st.Received != 0 {
			t.Errorf("stats = %+v, want 1 filtered and 0 received", st)
		}
		from(ValueHash("2"))
		g.see("k", "")
		g.put("k", "1")
		from(0)
		g.see("k", "")
		// A Go value without an encoding must not match the hash of the empty string.
		g.peers.take()
		g.do(cache.Command{Op: cache.Put, Key: "k", Value: cache.Value{Held: 1}})
		if g.peers.changes[0].Hash != 0 {
			t.Error("a value without bytes is sent with a hash")
		}
		from(ValueHash(""))
		if _, ok := g.Get(g.now, "k"); ok {
			t.Error("a value without bytes was taken for the empty one")
		}
	}
}

// Command.Whole lets a put reuse one string that holds both key and value. It must be ignored
// unless the key and the value are really slices of that string.
func TestWholeIsValidated(t *testing.T) {
	g := open(t, Replicate, Settings{MaxObjects: -1})
	own, other := "keyvalue", "keyother"
	for _, whole := range []string{other, "keyvalue!", "key", own[3:], string([]byte(own))} {
		g.Apply(g.now, cache.Command{Op: cache.Put, Key: own[:3], Value: text(own[3:]), Whole: whole})
		if e, ok := g.Get(g.now, "key"); !ok || e.Key != "key" || e.Value.Bytes != "value" {
			t.Errorf("Whole = %q: %q is %q, want key and value", whole, e.Key, e.Value.Bytes)
		}
	}
	g.Apply(g.now, cache.Command{Op: cache.Put, Key: own[:3], Whole: own})
	if e, _ := g.Get(g.now, "key"); e.Value.Bytes != "" {
		t.Errorf("value = %q, want it empty", e.Value.Bytes)
	}
}
