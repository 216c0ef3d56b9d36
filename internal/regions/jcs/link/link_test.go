// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/javaser"
	"lateral/internal/cluster/jcs"
	"lateral/internal/cluster/netconn"
	"lateral/internal/storage/changelog"
	"lateral/internal/testutil/lab"
)

func text(s string) *javaser.String { return &javaser.String{S: s} }

// Puts and removals from every JCS generation are applied in order, and are not forwarded.
func TestReceive(t *testing.T) {
	for _, g := range jcs.Generations {
		t.Run(g.Name, func(t *testing.T) {
			r := newRig(t, nil)
			d := r.dialler(g)
			group := g.GroupKey(text("alpha"), "grp", text("user"))
			d.send(update("k", "v", 0))
			d.send(update("a:1", "v", 0))
			m := update("", "bob", 0)
			m.Key = group
			d.send(m)
			d.fence()
			for _, key := range []string{"k", "a:1", cache.GroupKey("grp", "user")} {
				if r.value(key) == "" {
					t.Errorf("%s did not arrive", cache.KeyText(key))
				}
			}
			d.send(remove(text("a:")))
			d.send(remove(g.JavaGroup("alpha", "grp")))
			d.fence()
			if r.value("k") != "v" || r.value("a:1")+r.value(cache.GroupKey("grp", "user")) != "" {
				t.Error("removing a prefix and a group did not remove exactly their keys")
			}
			d.send(remove(text("k")))
			d.send(update("l", "v", 1))
			d.send(jcs.Message{Op: jcs.RemoveAll, Hash: jcs.NoHash, Element: jcs.Element{Key: text("ALL")}})
			d.send(update("m", "v", 2)) // created before the clear arrived, sent after it
			d.fence()
			if r.value("k")+r.value("l") != "" || r.value("m") != "v" {
				t.Errorf("k, l and m = %q %q %q, want only m to have a value", r.value("k"), r.value("l"), r.value("m"))
			}
			if n := r.log.Next(); n != 1 {
				t.Errorf("%d changes were forwarded, want 0", n-1)
			}
		})
	}
}

// A Java node's later change wins over its earlier changes, whatever its clock says. Between nodes,
// the creation time decides. This node's own messages are ignored.
func TestStamps(t *testing.T) {
	r := newRig(t, nil)
	d := r.dialler(jcs.JCS133)
	d.send(update("k", "first", 0))
	d.send(update("k", "second", 0)) // within the same millisecond
	d.fence()
	e, _ := r.alpha.Get(time.Now().UnixMilli(), "k")
	if want := (cache.Stamp{Time: cache.StampAt(origins, 0).Time + 1, Node: 99}); e.Value.Bytes != "second" || e.Stamp != want {
		t.Errorf("value %q with stamp %v, want second with %v", e.Value.Bytes, e.Stamp, want)
	}
	older := update("k", "older", -1)
	older.Requester = 98
	d.send(older)
	d.fence()
	if r.value("k") != "second" {
		t.Errorf("value after another node's older put = %q, want second", r.value("k"))
	}
	d.send(remove(text("k")))
	d.send(update("k", "after", 1)) // JCS 1.3 sends a group put as a removal followed by a put
	d.fence()
	if r.value("k") != "after" {
		t.Errorf("value after a removal and a put by one node = %q, want after", r.value("k"))
	}
	own := update("k", "own", 9000)
	own.Requester = ourID
	d.send(own)
	d.fence()
	if r.value("k") != "after" || r.Counters()["jcs_own"] != 1 {
		t.Errorf("our own message is taken for another's: %q", r.value("k"))
	}
}

// A removal that carries the hash of the current value is ignored.
func TestRemovalIsFilteredByHash(t *testing.T) {
	r := newRig(t, nil)
	d := r.dialler(jcs.JCS2)
	for value, hash := range map[string]int32{"same": javaser.HashString("same"), "other": javaser.HashString("same"), "unknown": jcs.NoHash} {
		r.put(value, value)
		m := remove(text(value))
		m.Hash = hash
		d.send(m)
	}
	d.fence()
	if r.value("same") != "same" || r.value("other")+r.value("unknown") != "" || r.Counters()["jcs_filtered"] != 1 {
		t.Errorf("same, other and unknown = %q %q %q, want only the first kept and 1 removal filtered", r.value("same"), r.value("other"), r.value("unknown"))
	}
}

// Requests from every JCS generation get the right reply, for both hits and misses.
func TestAnswers(t *testing.T) {
	for _, g := range jcs.Generations {
		r := newRig(t, nil)
		r.put("user:1", "one")
		r.put("user:2", "two")
		r.put(cache.JavaKey('I', "7"), "seven")
		d := r.dialler(g)
		r.do(cache.Command{Op: cache.Put, Key: "user:null", Value: must(jcs.Make(nil))})
		for range 2 {
			d.fence() // a miss, and the connection stays open
			d.send(jcs.Message{Op: jcs.Get, Hash: jcs.NoHash, Element: jcs.Element{Key: text("user:1")}})
			e, err := jcs.ParseElement(d.reply())
			if err != nil || e.Value.(*javaser.String).S != "one" || e.Attr == nil || e.Region != "alpha" {
				t.Errorf("%s: GET = %+v, %v, want the value one in alpha, with attributes", g.Name, e, err)
			}
			d.send(jcs.Message{Op: jcs.Get, Hash: jcs.NoHash, Element: jcs.Element{Region: "nowhere", Key: text("user:1")}})
			if v := d.reply(); v != nil {
				t.Errorf("%s: GET in an unknown region = %v, want null", g.Name, v)
			}
			d.send(jcs.Message{Op: jcs.Get, Hash: jcs.NoHash, Element: jcs.Element{Key: text("user:null")}})
			if v := d.reply(); v != nil {
				t.Errorf("%s: null is answered with %v", g.Name, v)
			}
			if g != jcs.JCS13 {
				d.send(jcs.Message{Op: jcs.GetMatching, Hash: jcs.NoHash, Element: jcs.Element{Key: text("user.*")}})
				if v := javaser.Tree(d.reply()); !strings.HasPrefix(v, "HashMap {2}") {
					t.Errorf("%s: GetMatching = %s, want a map of 2", g.Name, v)
				}
			}
			if g.Framed || g == jcs.JCS2 {
				d.send(jcs.Message{Op: jcs.GetKeySet, Hash: jcs.NoHash})
				if v := javaser.Tree(d.reply()); !strings.HasPrefix(v, "HashSet [4]") || !strings.Contains(v, "7 (Integer)") {
					t.Errorf("%s: GetKeySet = %s, want 4 keys, including the Integer 7", g.Name, v)
				}
			}
		}
	}
}

// A single invalid message is skipped. Too many invalid messages, or input in another protocol,
// close the connection.
func TestBadMessages(t *testing.T) {
	r := newRig(t, nil)
	d := r.dialler(jcs.JCS3)
	bad := append([]byte{0, 0, 0, 6}, "\xac\xed\x00\x05\x7f\x00"...)
	d.Write(bad)
	d.send(update("k", "v", 0))
	d.fence()
	if r.value("k") != "v" || r.Counters()["jcs_skipped"] != 1 {
		t.Errorf("value %q, counters %v; want v and 1 skipped message", r.value("k"), r.Counters())
	}
	for range maxSkipped + 1 {
		d.Write(bad)
	}
	if _, err := d.Read(make([]byte, 1)); err == nil {
		t.Error("the connection stays open after more than maxSkipped invalid messages")
	}
	for name, head := range map[string]string{"HTTP": "GET / HTTP", "negative": "\xff\xff\xff\xff", "a length that 3.2.1 would die of": "LTR1"} {
		d := r.dialler(jcs.JCS3)
		io.WriteString(d, head)
		d.SetReadDeadline(time.Now().Add(20 * time.Second))
		if n, err := d.Read(make([]byte, 1)); n > 0 || err == nil {
			t.Errorf("%s: got a reply, want the connection closed", name)
		}
	}
}

// A lockedText is a log that can be read while it is written.
type lockedText struct {
	mu sync.Mutex
	b  strings.Builder
}

func (l *lockedText) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lockedText) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

// Local puts and removals reach Java nodes of every JCS version in order. Changes that JCS cannot
// represent are skipped and counted.
func TestSend(t *testing.T) {
	for _, g := range jcs.Generations {
		t.Run(g.Name, func(t *testing.T) {
			var lines lockedText
			r, l := newRig(t, func(c *Config) { c.Logger = slog.New(slog.NewTextHandler(&lines, nil)) }), newListener(t)
			r.put("before", "v") // JCS sends no existing elements to a new node
			r.Announced(l.addr(), &jcs.Packet{Gen: g, Requester: 5, Regions: []string{"alpha"}})
			c, in := l.accept()
			r.put("k", "v")
			r.do(cache.Command{Op: cache.Put, Key: cache.GroupKey("grp", "user"), Value: cache.Value{Bytes: "\xff", Form: cache.FormByteArray}})
			r.do(cache.Command{Op: cache.Put, Key: "bad \xff", Value: cache.Value{Bytes: "v"}}) // not a valid Java String
			r.do(cache.Command{Op: cache.Remove, Key: "k"})
			r.do(cache.Command{Op: cache.Put, Key: "null", Value: must(jcs.Make(nil))}) // JCS has no null values, so this is sent as a removal
			r.do(cache.Command{Op: cache.RemoveTag, Key: "t"})                          // JCS has no tags: counted, and logged once
			r.do(cache.Command{Op: cache.RemoveTag, Key: "u"})
			r.do(cache.Command{Op: cache.RemoveGroup, Key: "grp"})
			r.do(cache.Command{Op: cache.RemoveAll})
			if g.Family == jcs.JCS13.Family {
				l.answerFormTest(stockForm)
			}
			var got []string
			for range 6 {
				m := read(t, c, &in)
				if m.Requester != ourID || m.Region != "alpha" {
					t.Errorf("message = %+v, want our requester id and region alpha", m)
				}
				key, whole, err := jcs.KeyOf(m.Key)
				if err != nil {
					t.Error(err)
				}
				got = append(got, fmt.Sprint(m.Op, " ", cache.KeyText(key), " ", whole))
			}
			want := []string{"UPDATE k false", "UPDATE grp/user false", "REMOVE k false", "REMOVE null false", "REMOVE grp true", "REMOVEALL ALL false"}
			if fmt.Sprint(got) != fmt.Sprint(want) {
				t.Errorf("messages = %v, want %v", got, want)
			}
			if n := r.Counters()["jcs_untold"]; n != 3 {
				t.Errorf("%d changes could not be sent, want 3", n)
			}
			if n := strings.Count(lines.String(), "removed by tag"); n != 1 {
				t.Errorf("%d log lines about tags, want 1: %s", n, lines.String())
			}
			links, _ := r.Status()
			await(t, "it is known to have arrived", func() bool { links, _ = r.Status(); return links[0].Lag.Changes == 0 })
			if links[0].Protocol != g.Family || links[0].Direction != "out" || fmt.Sprint(links[0].Regions) != "[alpha]" {
				t.Errorf("link = %+v, want an outgoing link of this generation for alpha", links[0])
			}
		})
	}
}

// A Java node receives changes only for the regions that it has announced. When it withdraws, its
// connection is closed and the Freed callback runs.
func TestRegionsAreChosen(t *testing.T) {
	freed := false
	r, l := newRig(t, func(c *Config) { c.Freed = func() { freed = true } }), newListener(t)
	p := &jcs.Packet{Gen: jcs.JCS3, Requester: 5, Regions: []string{"beta"}}
	if !r.Announced(l.addr(), p) || r.Announced(l.addr(), p) {
		t.Error("Announced must return true only for the first announcement")
	}
	c, in := l.accept()
	r.put("k", "v")
	if !silent(c) {
		t.Error("the node was sent a change of a region that it did not announce")
	}
	p.Regions = []string{"beta", "alpha"}
	r.Announced(l.addr(), p)
	r.put("l", "v")
	if m := read(t, c, &in); m.Key.(*javaser.String).S != "l" {
		t.Errorf("message = %+v, want the put of l", m)
	}
	r.Withdrawn(l.addr())
	if _, err := c.Read(make([]byte, 1)); err == nil {
		t.Error("changes are still sent to a node that has withdrawn")
	}
	if r.IsJavaAddr(l.addr()) || !freed {
		t.Error("the withdrawn node is still known, or its address is not reported as free")
	}
}

// A Java node that reconnects receives the changes that it missed, in order.
func TestReconnect(t *testing.T) {
	lab.Slow(t)
	for _, g := range []*jcs.Generation{jcs.JCS133, jcs.JCS3} {
		r, l := newRig(t, func(c *Config) { c.Gen = g }), newListener(t)
		r.Announced(l.addr(), &jcs.Packet{Gen: g, Requester: 5, Regions: []string{"alpha"}})
		c, in := l.accept()
		r.put("k0", "v")
		read(t, c, &in)
		await(t, "k0 is known to have arrived", func() bool { links, _ := r.Status(); return len(links) == 1 && links[0].Lag.Changes == 0 })
		l.down()
		c.Close()
		await(t, "the break is seen", func() bool { _, down := r.Status(); return len(down) == 1 })
		for i := 1; i < 20; i++ {
			r.put(fmt.Sprint("k", i), "v")
		}
		l.up()
		c, in = l.accept()
		for i := 1; i < 20; i++ {
			if m := read(t, c, &in); m.Key.(*javaser.String).S != fmt.Sprint("k", i) {
				t.Fatalf("%s: want the key k%d, got %v", g.Name, i, m.Key)
			}
		}
		if n := r.Counters()["jcs_gaps"]; n != 0 {
			t.Errorf("%d gaps, want 0", n)
		}
	}
}

// If a JCS 1.3 announcement is stale, the first message to its address must be a probe, which
// checks what is listening there. A JCS 3 node may have taken over the address.
func TestOldAnnouncement(t *testing.T) {
	r, l := newRig(t, func(c *Config) { c.Gen, c.Fresh = jcs.JCS133, -1 }), newListener(t)
	r.Announced(l.addr(), &jcs.Packet{Gen: jcs.JCS133, Requester: 5, Regions: []string{"alpha"}})
	c, in := l.accept()
	r.put("k", "v")
	m := read(t, c, &in)
	if m.Region != probeRegion {
		t.Errorf("the first message is %s in %s, want a probe", m.Op, m.Region)
	}
}

// After a Java node connects or reconnects, changes are held back for Config.Settle, so that it has
// time to create its regions. Get requests are not delayed.
func TestChangesWaitForSettleTime(t *testing.T) {
	g := jcs.JCS3
	for _, pause := range []time.Duration{time.Millisecond, time.Hour} {
		r, l := newRig(t, func(c *Config) { c.Settle = pause }), newListener(t)
		r.Announced(l.addr(), &jcs.Packet{Gen: g, Requester: 5, Regions: []string{"alpha"}})
		for _, key := range []string{"met", "back"} {
			r.put(key, "v")
			c, in := l.accept()
			if pause < time.Hour {
				if m := read(t, c, &in); m.Op != jcs.Update || m.Key.(*javaser.String).S != key {
					t.Errorf("received %s of %v, want an update of %s", m.Op, m.Key, key)
				}
				await(t, "it is known to have arrived", func() bool { links, _ := r.Status(); return len(links) == 1 && links[0].Lag.Changes == 0 })
			} else {
				if !silent(c) {
					t.Errorf("%s: a change was sent before the settle time had passed", key)
				}
				await(t, "the link", func() bool { links, _ := r.Status(); return len(links) == 1 })
				if _, ok := r.ask(l, g, nil, "k"); ok {
					t.Error("Fetch reported a hit for a null reply")
				}
			}
			l.down()
			c.Close()
			await(t, "the break is seen", func() bool { _, down := r.Status(); return len(down) == 1 })
			l.up()
		}
	}
}

// TestConfiguredNodeGetsEarlierChanges: a configured node also gets what was written before it was recognised as a
// Java node.
func TestConfiguredNodeGetsEarlierChanges(t *testing.T) {
	t.Parallel()
	r, l := newRig(t, nil), newListener(t)
	r.put("early", "v")
	r.configure(l.addr(), nil)
	l.asked(true)
	c, in := l.accept()
	for _, want := range []jcs.Op{jcs.Dispose, jcs.Update} {
		if m := read(t, c, &in); m.Op != want {
			t.Errorf("received %s of %v, want %s", m.Op, m.Key, want)
		}
	}
}

// If the log overflows while a Java node is disconnected, exactly one gap is counted.
func TestGap(t *testing.T) {
	t.Parallel()
	r, l := newRig(t, nil), newListener(t)
	r.Announced(l.addr(), &jcs.Packet{Gen: jcs.JCS3, Requester: 5, Regions: []string{"alpha"}})
	c, in := l.accept()
	down := func(n int) {
		t.Helper()
		await(t, "the link, or its break", func() bool { links, down := r.Status(); return len(down) == n && len(links) == 1-n })
	}
	down(0)
	l.down()
	c.Close()
	down(1)
	for i := range 200 {
		r.put(fmt.Sprint("k", i), strings.Repeat("x", 1000))
	}
	for range 2 { // the second connection has no further gap
		l.up()
		c, in = l.accept()
		down(0)
		await(t, "a gap", func() bool { return r.Counters()["jcs_gaps"] > 0 })
		l.down()
		c.Close()
		down(1)
	}
	l.up()
	c, in = l.accept()
	r.put("last", "v")
	for read(t, c, &in).Key.(*javaser.String).S != "last" {
	}
	if n := r.Counters()["jcs_gaps"]; n != 1 {
		t.Errorf("one gap was counted %d times", n)
	}
}

// A Java node that stops reading shows up as lag, and later receives every message whole and in
// order.
func TestSlowReaderCatchesUp(t *testing.T) {
	lab.Slow(t)
	r, l := newRig(t, func(c *Config) { c.Log = changelog.New(7, 64<<20) }), newListener(t)
	r.Announced(l.addr(), &jcs.Packet{Gen: jcs.JCS3, Requester: 5, Regions: []string{"alpha"}})
	c, in := l.accept()
	const n = 400
	for i := range n {
		r.put(fmt.Sprint("k", i), strings.Repeat("x", 50<<10))
	}
	links, _ := r.Status()
	await(t, "it falls behind", func() bool { links, _ = r.Status(); return len(links) == 1 && links[0].Lag.Bytes > 1<<20 })
	for i := range n {
		if m := read(t, c, &in); m.Key.(*javaser.String).S != fmt.Sprint("k", i) {
			t.Fatalf("want the key k%d, got %v", i, m.Key)
		}
	}
	await(t, "it has caught up", func() bool { links, _ = r.Status(); return links[0].Lag.Changes == 0 })
}

// Probe detects whether a Lateral node or a Java node listens at an address. The address stops
// counting as Java once a Lateral node answers there.
func TestProbe(t *testing.T) {
	lab.Slow(t)
	t.Parallel()
	ctx := context.Background()
	for _, g := range []*jcs.Generation{jcs.JCS133, jcs.JCS3} {
		r, other := newRig(t, func(c *Config) { c.Gen = g }), newRig(t, nil)
		if err := r.Probe(ctx, other.ln.Addr().String()); err != nil || r.IsJavaAddr(other.ln.Addr().String()) {
			t.Errorf("Probe of a Lateral node: %v, want nil and no Java address", err)
		}
		l := newListener(t)
		done := make(chan error, 1)
		go func() { done <- r.Probe(ctx, l.addr()) }()
		l.asked(g.Framed)
		if err := <-done; err != ErrJava || !r.IsJavaAddr(l.addr()) {
			t.Errorf("Probe of a Java node: %v, want ErrJava and a Java address", err)
		}
		c, in := l.accept() // the recognised Java node is dialled
		if m := read(t, c, &in); m.Op != jcs.Dispose {
			t.Errorf("the first message is %s, want Dispose", m.Op)
		}
		if err := r.Probe(ctx, l.addr()); err != ErrJava {
			t.Errorf("Probe of a connected Java node: %v, want ErrJava", err)
		}
		io.WriteString(c, netconn.Magic) // a Lateral node has taken over the address
		await(t, "it is Lateral's", func() bool { return !r.IsJavaAddr(l.addr()) })
	}
	r := newRig(t, nil)
	l := newListener(t)
	l.ln.Close()
	if err := r.Probe(ctx, l.addr()); err == nil || err == ErrJava {
		t.Errorf("Probe without a listener: %v, want a dial error", err)
	}
}

// With Bridge set, a Java node's changes are relayed to nodes of other JCS versions, but not to
// nodes of its own version.
func TestBridge(t *testing.T) {
	r := newRig(t, func(c *Config) { c.Bridge = true })
	old, young := newListener(t), newListener(t)
	r.Announced(old.addr(), &jcs.Packet{Gen: jcs.JCS133, Requester: 5, Regions: []string{"alpha"}})
	r.Announced(young.addr(), &jcs.Packet{Gen: jcs.JCS3, Requester: 6, Regions: []string{"alpha"}})
	oc, oin := old.accept()
	yc, yin := young.accept()
	await(t, "both connections", func() bool { links, _ := r.Status(); return len(links) == 2 })
	from := r.dialler(jcs.JCS3)
	from.send(update("k", "v", 0))
	from.send(remove(jcs.JCS3.JavaGroup("alpha", "grp")))
	same := remove(text("k"))
	same.Hash = javaser.HashString("v")
	from.send(same) // filtered locally by its hash, but still relayed
	old.answerFormTest(stockForm)
	for _, want := range []string{"UPDATE k", "REMOVE grp", "REMOVE k"} {
		m := read(t, oc, &oin)
		if key, _, _ := jcs.KeyOf(m.Key); m.Op.String()+" "+key != want || m.Requester != ourID {
			t.Errorf("relayed %s %v, want %s", m.Op, m.Key, want)
		}
	}
	if !silent(yc) {
		t.Error("a node of the same generation gets a change twice")
	}
	r.put("own", "v")
	if m := read(t, yc, &yin); m.Key.(*javaser.String).S != "own" {
		t.Errorf("message = %+v, want the put of own", m)
	}
	if c := r.Counters(); c["jcs_bridged"] != 3 || c["jcs_bridged_foreign"] != 0 {
		t.Errorf("counters = %v, want 3 bridged changes and none foreign", c)
	}
}

func TestSharerOfARegion(t *testing.T) {
	l := New(Config{Gen: jcs.JCS3, Log: changelog.New(7, 64<<10)})
	l.Announced("found:1", &jcs.Packet{Gen: jcs.JCS3, Regions: []string{"alpha"}})
	l.configure("listed:1", nil)
	l.Announced("listed:1", &jcs.Packet{Gen: jcs.JCS3, Regions: []string{"beta"}})
	got := []string{l.Sharer("alpha"), l.Sharer("beta"), l.Sharer("gamma")}
	if !slices.Equal(got, []string{"found:1", "listed:1", ""}) {
		t.Errorf("the sharers are %q, want found:1, listed:1 and none", got)
	}
}
