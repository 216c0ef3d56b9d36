// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/jcs"
	"lateral/internal/cluster/netconn"
)

// newObserver returns a rig with ListenOnly, and writes its log to log.
func newObserver(t *testing.T, log io.Writer, dialled *atomic.Int64) *rig {
	return newRig(t, func(c *Config) {
		c.ListenOnly = true
		c.Requester = jcs.ObserverID()
		c.Logger = slog.New(slog.NewTextHandler(log, nil))
		dial := c.Dial
		c.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			dialled.Add(1)
			return dial(ctx, addr)
		}
	})
}

// A node with ListenOnly applies and counts incoming changes. It never dials, answers every request
// with a miss, and does not identify itself as a Lateral node.
func TestObserver(t *testing.T) {
	var dialled atomic.Int64
	for _, g := range jcs.Generations {
		r := newObserver(t, io.Discard, &dialled)
		l := newListener(t)
		r.Announced(l.addr(), &jcs.Packet{Gen: g, Requester: 99, Regions: []string{"alpha"}})
		d := r.dialler(g)
		d.send(jcs.Message{Op: jcs.Dispose, Hash: jcs.NoHash, Element: jcs.Element{Region: probeRegion}})
		d.send(update("k", "v", 0))
		d.send(update("k", "longer", 1))
		d.send(remove(text("l")))
		d.fence()
		if r.value("k") != "longer" {
			t.Errorf("%s: value = %q, want longer", g.Name, r.value("k"))
		}
		d.send(jcs.Message{Op: jcs.Get, Hash: jcs.NoHash, Element: jcs.Element{Key: text("k")}})
		if v := d.reply(); v != nil {
			t.Errorf("%s: the observer answered GET with %v, want a miss", g.Name, v)
		}
		for op, want := range map[jcs.Op]string{jcs.GetMatching: "HashMap {0}", jcs.GetKeySet: "HashSet [0]"} {
			if op == jcs.GetMatching && g == jcs.JCS13 || op == jcs.GetKeySet && !g.Framed && g != jcs.JCS2 {
				continue // this generation does not support the request
			}
			d.send(jcs.Message{Op: op, Hash: jcs.NoHash, Element: jcs.Element{Key: text(".*")}})
			if v := tree(d.reply()); !strings.HasPrefix(v, want) {
				t.Errorf("%s: %s is answered with %s, want an empty result", g.Name, op, v)
			}
		}
		d.send(jcs.Message{Op: jcs.RemoveAll, Hash: jcs.NoHash, Element: jcs.Element{Key: text("ALL")}})
		d.fence()
		o := r.Observed()
		if len(o.Nodes) != 1 || len(o.Nodes[0].Regions) != 1 {
			t.Fatalf("%s: Observed = %+v, want one node with one region", g.Name, o)
		}
		n, a := o.Nodes[0], o.Nodes[0].Regions[0]
		if n.Addr != l.addr() || n.Generation != g.Family || a.Region != "alpha" || a.Puts != 2 || a.Removes != 1 || a.Clears != 1 || a.Questions < 3 || a.Bytes != 7 || a.PerSecond <= 0 {
			t.Errorf("%s: node = %+v, want 2 puts of 7 bytes, 1 removal, 1 clear and at least 3 requests", g.Name, n)
		}
		if links, down := r.Status(); len(links) != 1 || links[0].Direction != "in" || len(down) != 0 {
			t.Errorf("%s: links %v, down %v; want only one incoming link", g.Name, links, down)
		}
		if e, ok, err := r.Fetch(t.Context(), "alpha", "x"); ok || err != nil {
			t.Errorf("%s: Fetch = %v, %v, want a miss", g.Name, e, err)
		}
		if c := r.Counters(); c["jcs_messages_out"]+c["jcs_asked"]+c["jcs_dialled"]+c["jcs_refused"] != 0 {
			t.Errorf("%s: counters = %v, want nothing sent, dialled or refused", g.Name, c)
		}
	}
	if n := dialled.Load(); n != 0 {
		t.Errorf("%d connections were dialled", n)
	}
}

// A node with ListenOnly refuses a connection from a Lateral peer, and logs that setting as the
// reason.
func TestObserverIsNoMember(t *testing.T) {
	log := make(lines, 16)
	var dialled atomic.Int64
	r := newObserver(t, log, &dialled)
	c, err := net.Dial("tcp", r.ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	io.WriteString(c, netconn.Magic)
	if b, err := io.ReadAll(c); err != nil || len(b) > 0 {
		t.Errorf("read % x, %v, want the connection closed without a reply", b, err)
	}
	if l := <-log; !strings.Contains(l, "ListenOnly") || r.Counters()["jcs_refused"] != 1 {
		t.Errorf("log line = %q, want one refusal that mentions ListenOnly", l)
	}
}

// lines is a log writer that sends each line to a channel.
type lines chan string

func (l lines) Write(b []byte) (int, error) {
	l <- string(b)
	return len(b), nil
}

// A ListenOnly node reports Java nodes that announce themselves but never connect. It does not
// report other ListenOnly nodes, which never dial.
func TestObserverReportsUnconnectedNode(t *testing.T) {
	var dialled atomic.Int64
	r := newObserver(t, io.Discard, &dialled)
	r.Announced("127.0.0.1:1", &jcs.Packet{Gen: jcs.JCS3, Requester: 99, Regions: []string{"alpha"}})
	r.Announced("127.0.0.1:2", &jcs.Packet{Gen: jcs.JCS3, Requester: 98, Regions: []string{"alpha"}})
	r.Announced("127.0.0.1:3", &jcs.Packet{Gen: jcs.JCS3, Requester: jcs.ObserverID(), Regions: []string{"alpha"}})
	d := r.dialler(jcs.JCS3)
	d.send(update("k", "v", 0)) // sent as node 99
	d.fence()
	if _, down := r.Status(); len(down) != 1 || !strings.Contains(down["127.0.0.1:2"], "has not connected") {
		t.Errorf("down = %v, want only 127.0.0.1:2, as not connected", down)
	}
}

// Conflicting writes to a key are listed with each writer's listening address, or with its
// connection's address if no other is known.
func TestDisputesAreNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := Links{c: Config{ListenOnly: true}, observer: &observer{sources: map[int64]*observedNode{}}, peers: map[string]*peer{}}
		o.peers["a:1"] = &peer{addr: "a:1", requester: 1}
		say := func(node int64, from string, m jcs.Message) {
			m.Gen, m.Requester, m.Region = jcs.JCS133, node, "alpha"
			o.observer.record(&m, from, 0)
		}
		say(1, "a:999", update("k", "one", 0))
		time.Sleep(5 * time.Millisecond)
		say(2, "b:998", update("k", "two", 0))
		say(2, "b:998", update("fine", "x", 0))
		time.Sleep(settleTime)
		list, crossed, inTurn := o.Disputes("alpha")
		if len(list) != 1 || crossed != 1 || inTurn != 0 {
			t.Fatalf("Disputes = %v, %d, %d, want one crossed key", list, crossed, inTurn)
		}
		d := list[0]
		if d.Key != "k" || d.Kind != cache.Crossed || len(d.Said) != 2 || d.Said[0].Node != "b:998" || d.Said[1].Node != "a:1" || d.Said[0].Value == d.Said[1].Value {
			t.Errorf("changes = %+v, want different values of k from b:998 and a:1", d.Said)
		}
		if s := o.Observed(); s.Crossed != 1 || s.Keys != 2 {
			t.Errorf("Observed = %+v, want 2 keys, 1 of them crossed", s)
		}
	})
}

// TestRates: a rate covers about the last minute, or the time since the start if that is
// shorter.
func TestRates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m rateMeter
		near := func(want float64) {
			t.Helper()
			if got := m.perSecond(time.Now()); got < want*0.9 || got > want*1.1 {
				t.Errorf("%.2f a second, want about %.2f", got, want)
			}
		}
		if m.perSecond(time.Now()) != 0 {
			t.Error("the rate of a new meter is not 0")
		}
		run := func(seconds, perSecond int) {
			for range seconds * perSecond {
				time.Sleep(time.Second / time.Duration(perSecond))
				m.tick(time.Now())
			}
		}
		run(3, 100)
		near(100)
		run(300, 10)
		near(10)
		time.Sleep(time.Minute)
		near(10 / 2.718)
		time.Sleep(20 * time.Minute)
		if m.perSecond(time.Now()) > 0.001 {
			t.Error("the rate has not decayed to 0 after 20 idle minutes")
		}
	})
}

// TestObserverLimits: unauthenticated clients can't make the observer store more nodes,
// regions and names than its limits allow.
func TestObserverLimits(t *testing.T) {
	o := observer{sources: map[int64]*observedNode{}}
	say := func(node int64, region string) {
		m := update("k", "v", 0)
		m.Gen, m.Requester, m.Region = jcs.JCS3, node, region
		o.record(&m, "a:1", 0)
	}
	for i := range maxTallies + 10 {
		say(1, fmt.Sprint("r", i))
	}
	say(1, strings.Repeat("x", cache.MaxRegion+1))
	if o.tallies != maxTallies+1 || len(o.sources[1].regions) != maxTallies+1 || o.sources[1].regions[""].puts != 11 {
		t.Errorf("%d tallies, want maxTallies plus an overflow tally of 11 puts", o.tallies)
	}
	for i := range int64(maxSources + 10) {
		say(i+1, "r")
	}
	n := 0
	for _, s := range o.sources {
		n += len(s.regions)
	}
	if len(o.sources) != maxSources || o.tallies != n || o.sources[maxSources+10] == nil {
		t.Errorf("%d nodes, %d tallies counted as %d; want the latest maxSources nodes and equal counts", len(o.sources), n, o.tallies)
	}
}
