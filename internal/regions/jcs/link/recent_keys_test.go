// SPDX-License-Identifier: Apache-2.0

package link

import (
	"slices"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/javaser"
	"lateral/internal/cluster/jcs"
)

// equalKeys returns three equal lists that serialize differently: none, all or some of their items
// are the same object.
func equalKeys() []javaser.Value {
	a, b, c := &javaser.String{S: "7"}, &javaser.String{S: "7"}, &javaser.String{S: "7"}
	return []javaser.Value{javaser.List([]javaser.Value{a, b, c}), javaser.List([]javaser.Value{a, a, a}), javaser.List([]javaser.Value{a, a, c})}
}

func (d *dialler) putObject(key javaser.Value, value string) {
	m := update("", value, time.Now().UnixMilli()-origins+1)
	m.Key = key
	d.send(m)
	d.fence()
}

func TestEqualObjectsAreOneKey(t *testing.T) {
	r := newRig(t, nil)
	d := r.dialler(jcs.JCS13)
	for i, removed := range equalKeys() {
		for _, key := range equalKeys() {
			d.putObject(key, "v")
		}
		before := r.alpha.Len()
		d.send(remove(removed))
		d.fence()
		if before != 1 || r.alpha.Len() != 0 {
			t.Errorf("%d keys before the removal of form %d, and %d after it; want 1 and 0", before, i, r.alpha.Len())
		}
	}
}

func TestKeysOfEarlierBuildsFollowJava(t *testing.T) {
	keys := equalKeys()
	for _, c := range []struct{ stored, sent int }{{1, 0}, {1, 1}, {1, 2}, {2, 2}} {
		r := newRig(t, nil)
		d := r.dialler(jcs.JCS13)
		old, _, _ := jcs.KeyAsWritten(keys[c.stored])
		r.put(old, "old")
		d.putObject(keys[c.sent], "new")
		after := r.value(old)
		d.send(remove(keys[c.sent]))
		d.fence()
		if after != "new" || r.alpha.Len() != 0 {
			t.Errorf("%+v: %q after the put, and %d keys after the removal; want new and 0", c, after, r.alpha.Len())
		}
	}
}

func TestRemovalsAreRemembered(t *testing.T) {
	r := newRig(t, nil)
	d := r.dialler(jcs.JCS13)
	d.send(update("put", "v", 0))
	d.send(remove(equalKeys()[1]))
	d.send(remove(&javaser.String{S: "unwanted"}))
	d.send(remove(&javaser.String{S: "a:"}))
	d.fence()
	var got []string
	for _, removal := range r.Removals("alpha", func(key string) bool { return key != "unwanted" }) {
		got = append(got, removal.From+" "+removal.String())
	}
	key, _, _ := jcs.KeyOf(equalKeys()[0])
	if !slices.Equal(got, []string{"127.0.0.1 " + cache.KeyText(key), "127.0.0.1 (removal of prefix a:)"}) {
		t.Errorf("removals: %q, want the object key and the prefix a:", got)
	}
	boxed := cache.JavaKey('I', "1")
	r.rememberListed("alpha", &cache.JavaHeld{Keys: []string{"text", boxed}})
	if !slices.Equal(r.Recent("alpha"), []string{key, boxed}) || r.Recent("beta") != nil || !slices.Equal(r.Samples(), []Sample{{Region: "alpha", Text: true, Object: key}}) {
		t.Errorf("recent keys %q, samples %v; want the object and Integer keys, and one sample for alpha", r.Recent("alpha"), r.Samples())
	}
	for range maxRecentBytes / costRecent {
		r.removed.add(recentKey{region: "beta"})
	}
	if left := r.removed.of("alpha"); len(left) > 0 || r.removed.bytes > maxRecentBytes {
		t.Errorf("%d old removals are kept, in %d bytes; want none, within maxRecentBytes", len(left), r.removed.bytes)
	}
}

func TestFetchByEarlierKey(t *testing.T) {
	r, l := newRig(t, nil), newListener(t)
	r.meet(l, jcs.JCS13, 7)
	key, _, _ := jcs.KeyAsWritten(equalKeys()[1])
	got := r.fetch(key)
	q, in := l.accept()
	m := update("", "v", 0)
	m.Region, m.Key = "alpha", read(t, q, &in).Key
	reply(t, q, jcs.JCS13, m.Element.Object(jcs.JCS13))
	if e := <-got; e == nil || e.Key != key {
		t.Errorf("fetched %+v, want an element with the requested key", e)
	}
}

func TestJavaPatternsSkipObjects(t *testing.T) {
	r := newRig(t, nil)
	r.dialler(jcs.JCS13).putObject(equalKeys()[0], "v")
	got := (&inboundConn{l: r.Links}).buildReply(&jcs.Message{Gen: jcs.JCS3, Op: jcs.GetMatching, Element: jcs.Element{Region: "alpha", Key: text(".*7.*")}})
	if tree(got) != tree(javaser.HashMap(nil)) {
		t.Error("the pattern matches the name of an object")
	}
}

func TestOneResetIsNoRefusal(t *testing.T) {
	r, l := newRig(t, nil), newListener(t)
	r.meet(l, jcs.JCS13, 7)
	readable := make(chan bool, 1)
	go func() {
		reads, _ := r.Reads(t.Context(), "alpha", "probe")
		l.down() // the test fails instead of hanging if Reads does not retry
		readable <- reads
	}()
	q, in := l.accept()
	read(t, q, &in)
	q.Close()
	q, in = l.accept()
	read(t, q, &in)
	reply(t, q, jcs.JCS13, nil)
	if !<-readable {
		t.Error("the key counts as unreadable")
	}
}
