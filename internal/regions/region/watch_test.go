// SPDX-License-Identifier: Apache-2.0

package region

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/storage/store"
)

// heard formats a watcher's events since the last call. "!" marks Found, and "@n" the caller.
func heard(t *testing.T, w *store.Watcher) string {
	t.Helper()
	var out []string
	for _, e := range w.Take() {
		s := e.Kind.String()
		if e.Kind == cache.Removed && e.Op != cache.Remove {
			s += " " + e.Op.String()
		}
		s = strings.TrimSpace(s + " " + e.Element.Key)
		if e.Kind == cache.Written {
			s += "=" + e.Element.Value.Bytes
		}
		if e.Found {
			s += "!"
		}
		if e.Caller != 0 {
			s += fmt.Sprint("@", e.Caller)
		}
		out = append(out, s)
	}
	return strings.Join(out, ", ")
}

func TestWatch(t *testing.T) {
	for _, m := range []Mode{Local, Invalidate, Replicate} {
		t.Run(m.String(), func(t *testing.T) {
			life := cache.DefaultAttributes
			life.Eternal, life.MaxLife = false, time.Minute
			g := open(t, m, Settings{MaxObjects: -1, Attr: life, Policy: "lru"})
			w := g.watchers.Watch(100)
			defer w.Close()
			expect := func(want string) {
				t.Helper()
				if got := heard(t, w); got != want {
					t.Errorf("events = %q, want %q", got, want)
				}
			}
			g.do(cache.Command{Op: cache.Put, Key: "a", Value: cache.Value{Bytes: "1"}, Caller: 7})
			g.do(cache.Command{Op: cache.PutIfAbsent, Key: "a", Value: cache.Value{Bytes: "2"}})
			g.do(cache.Command{Op: cache.Put, Key: "a", Value: cache.Value{Bytes: "3"}})
			expect("written a=1@7, written a=3!")
			g.do(cache.Command{Op: cache.Remove, Key: "a"})
			g.do(cache.Command{Op: cache.Remove, Key: "a"})
			expect("removed a!, removed a")
			later := cache.StampAt(g.now+1, 9)
			g.do(cache.Command{Op: cache.Put, Origin: cache.FromLateral, Key: "p:b", Value: cache.Value{Bytes: "b"}, Stamp: later})
			g.do(cache.Command{Op: cache.Remove, Key: "p:"})
			g.do(cache.Command{Op: cache.RemoveAll})
			expect("written p:b=b, removed p:!, removed remove-all")
			g.do(cache.Command{Op: cache.Put, Key: "x", Value: cache.Value{Bytes: "x"}})
			g.do(cache.Command{Op: cache.Put, Key: "y", Value: cache.Value{Bytes: "y"}})
			g.now += 2 * time.Minute.Milliseconds()
			g.do(cache.Command{Op: cache.Get, Key: "x"})
			g.Shrink(g.now)
			expect("written x=x, written y=y, expired x, expired y")
			g.DropAll(g.now)
			expect("missed")
		})
	}
}

func TestWatchHearsOfEviction(t *testing.T) {
	g := open(t, Replicate, Settings{MaxObjects: 1})
	w := g.watchers.Watch(100)
	g.do(cache.Command{Op: cache.Put, Key: "a"})
	g.now++
	g.do(cache.Command{Op: cache.Put, Key: "b"})
	if got := heard(t, w); got != "written a=, written b=, evicted a" {
		t.Errorf("events = %q, want two writes and the eviction of a", got)
	}
	w.Close()
	w.Close()
	g.do(cache.Command{Op: cache.Put, Key: "c"})
	if got := heard(t, w); got != "" || g.watchers.Want(store.Keys) {
		t.Errorf("events after Close = %q, want none and no registered watcher", got)
	}
}

func TestSlowWatcherHearsOfItsGap(t *testing.T) {
	g := open(t, Replicate, Settings{MaxObjects: -1})
	slow, quick := g.watchers.Watch(3), g.watchers.Watch(100)
	defer slow.Close()
	defer quick.Close()
	for i := range 5 {
		g.do(cache.Command{Op: cache.Put, Key: fmt.Sprint(i)})
	}
	if got := heard(t, slow); got != "missed, written 3=, written 4=" {
		t.Errorf("the slow watcher got %q, want missed and the last 2 writes", got)
	}
	if got := heard(t, quick); got != "written 0=, written 1=, written 2=, written 3=, written 4=" {
		t.Errorf("the fast watcher got %q, want all 5 writes", got)
	}
	g.do(cache.Command{Op: cache.Put, Key: "next"})
	if events, err := slow.Next(t.Context()); len(events) != 1 || err != nil {
		t.Errorf("Next returns %v, %v, want 1 event", events, err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := slow.Next(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("Next with a cancelled context and no events = %v, want Canceled", err)
	}
}

func TestConditionalWritesCheckSeenStamp(t *testing.T) {
	for _, m := range []Mode{Local, Invalidate, Replicate} {
		g := open(t, m, Settings{MaxObjects: -1})
		none, other := cache.Stamp{}, cache.StampAt(5, 5)
		first := g.do(cache.Command{Op: cache.Put, Key: "k", Value: cache.Value{Bytes: "1"}, Seen: &none})
		if first.Conflict {
			t.Fatalf("%s: a put that expects an absent key conflicted, although the key is absent", m)
		}
		for _, op := range []cache.Op{cache.Put, cache.Remove} {
			for _, seen := range []*cache.Stamp{&none, &other} {
				if rep := g.do(cache.Command{Op: op, Key: "k", Seen: seen}); !rep.Conflict || !rep.Found || rep.Element.Value.Bytes != "1" {
					t.Errorf("%s: %s with a wrong stamp = %+v, want a conflict with the current value", m, op, rep)
				}
			}
		}
		second := g.do(cache.Command{Op: cache.Put, Key: "k", Value: cache.Value{Bytes: "2"}, Seen: &first.Stamp})
		if e, ok := g.Get(g.now, "k"); second.Conflict || !ok || e.Value.Bytes != "2" {
			t.Errorf("%s: put with the current stamp = %+v, want it stored", m, second)
		}
		if rep := g.do(cache.Command{Op: cache.Remove, Key: "k", Seen: &second.Stamp}); rep.Conflict || !rep.Found {
			t.Errorf("%s: removal with the current stamp = %+v, want Found without a conflict", m, rep)
		}
		if rep := g.do(cache.Command{Op: cache.Remove, Key: "k", Seen: &second.Stamp}); !rep.Conflict || rep.Found {
			t.Errorf("%s: repeated removal = %+v, want a conflict without Found", m, rep)
		}
	}
}

// A watcher gets an expiry event at the next ExpireDue even if the key is never read, or earlier if
// a write finds the expired key.
func TestWatcherReceivesExpiry(t *testing.T) {
	inEach(t, func(t *testing.T, g *rig) {
		g.putFor("before", cache.Attributes{MaxLife: second}) // written before any watcher exists
		if g.watchers.Want(store.Losses) {
			t.Error("Want(Losses) = true without a watcher")
		}
		w := g.watchers.Watch(100)
		defer w.Close()
		heard := func(want string) {
			t.Helper()
			got := ""
			for _, e := range w.Take() {
				if e.Kind == cache.Expired {
					got += e.Element.Key + " "
				}
			}
			if got != want {
				t.Errorf("expired keys = %q, want %q", got, want)
			}
		}
		g.mem.ExpireDue(g.now, func() {})
		g.putFor("after", cache.Attributes{MaxLife: second / 2})
		g.putFor("idle", cache.Attributes{MaxIdle: 2 * second})
		g.putFor("written", cache.Attributes{MaxLife: second / 2})
		g.putFor("removed", cache.Attributes{MaxLife: second / 2})
		g.pass(second / 2)
		g.mem.ExpireDue(g.now, func() {})
		heard("")
		g.now++
		g.put("written", "v")
		g.remove("removed")
		heard("written removed ")
		g.mem.ExpireDue(g.now, func() {})
		heard("after ")
		g.pass(second / 2)
		g.mem.ExpireDue(g.now, func() {})
		heard("before ")
		g.pass(second)
		g.mem.ExpireDue(g.now, func() {})
		heard("idle ")
		if e := g.Status().Elements; e != 1 {
			t.Errorf("%d elements, want 1", e)
		}
		g.mustAudit()
	})
}
