// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/javaser"
	"lateral/internal/cluster/jcs"
)

// meet announces l as a Java node, and returns the connection on which it is sent changes.
func (r *rig) meet(l *listener, g *jcs.Generation, requester int64) net.Conn {
	r.t.Helper()
	links, _ := r.Status()
	r.Announced(l.addr(), &jcs.Packet{Gen: g, Requester: requester, Regions: []string{"alpha"}})
	c, _ := l.accept()
	await(r.t, "the connection", func() bool { now, _ := r.Status(); return len(now) == len(links)+1 })
	return c
}

// fetch requests a key in the background.
func (r *rig) fetch(key string) chan *cache.Element {
	out := make(chan *cache.Element, 1)
	go func() {
		e, ok, _ := r.Fetch(context.Background(), "alpha", key)
		if !ok {
			out <- nil
			return
		}
		out <- &e
	}()
	return out
}

// reply writes v to c as a reply in the format of JCS version g.
func reply(t *testing.T, c net.Conn, g *jcs.Generation, v javaser.Value) {
	t.Helper()
	b, err := jcs.AppendReply(nil, g.Framed, &jcs.Serializer{}, v)
	if err != nil {
		t.Fatal(err)
	}
	c.Write(b)
}

// ask calls Fetch for key, replies with v as the Java node l on a new connection, and returns the
// result of Fetch.
func (r *rig) ask(l *listener, g *jcs.Generation, v javaser.Value, key string) (*cache.Element, bool) {
	r.t.Helper()
	got := r.fetch(key)
	q, in := l.accept()
	if m := read(r.t, q, &in); m.Op != jcs.Get || m.Key.(*javaser.String).S != key {
		r.t.Errorf("%s: request = %+v, want a GET of %s", g.Name, m, key)
	}
	reply(r.t, q, g, v)
	q.Close()
	e := <-got
	return e, e != nil
}

// elementOf returns the object that a Java node sends in reply to a GET of key.
func elementOf(g *jcs.Generation, key, value string) *javaser.Object {
	m := update(key, value, 0)
	m.Region = "alpha"
	return m.Element.Object(g)
}

// ended reports whether the other side closes c within 20 s without sending more data.
func ended(c net.Conn) bool {
	c.SetReadDeadline(time.Now().Add(20 * time.Second))
	n, err := c.Read(make([]byte, 1))
	ne, timeout := err.(net.Error)
	return n == 0 && err != nil && !(timeout && ne.Timeout())
}

// Requests to Java nodes use separate connections, so they do not delay changes. A connection is
// closed after a timeout, so that a late reply cannot be matched to the next request. With JCS 2 it
// is closed after every reply, because JCS 2 answers only once per connection.
func TestRequestsUseTheirOwnConnections(t *testing.T) {
	t.Parallel()
	for _, g := range jcs.Generations {
		t.Run(g.Name, func(t *testing.T) {
			t.Parallel()
			r, l := newRig(t, func(c *Config) { c.AnswerTime = 20 * time.Second }), newListener(t)
			c := r.meet(l, g, 5)
			var in, qin *jcs.Reader
			got := r.fetch("k")
			q, _ := l.accept()
			if m := read(t, q, &qin); m.Op != jcs.Get || m.Region != "alpha" || m.Key.(*javaser.String).S != "k" || (m.Requester != 0) != (g == jcs.JCS4) {
				t.Errorf("request = %+v, want a GET of k in alpha, with a requester only for JCS 4", m)
			}
			r.put("meanwhile", "v")
			if g.Family == jcs.JCS13.Family {
				l.answerFormTest(stockForm)
			}
			if m := read(t, c, &in); m.Key.(*javaser.String).S != "meanwhile" {
				t.Errorf("message during a pending request = %+v, want the put of meanwhile", m)
			}
			reply(t, q, g, elementOf(g, "k", "v"))
			if e := <-got; e == nil || e.Value.Bytes != "v" || e.Stamp.Node != 5 {
				t.Errorf("Fetch = %+v, want v from node 5", e)
			}
			r.c.AnswerTime = 300 * time.Millisecond // only for the request that gets no answer
			if g == jcs.JCS2 {
				if !ended(q) {
					t.Error("a connection is kept that JCS 2 does not answer on again")
				}
				qin = nil
				got = r.fetch("slow")
				q, _ = l.accept()
			} else {
				got = r.fetch("slow")
			}
			read(t, q, &qin)
			if e := <-got; e != nil {
				t.Errorf("Fetch without a reply = %+v, want a miss", e)
			}
			if !ended(q) {
				t.Error("the connection of a timed-out request is still open")
			}
			r.c.AnswerTime = 20 * time.Second
			if e, ok := r.ask(l, g, elementOf(g, "l", "w"), "l"); !ok || e.Value.Bytes != "w" {
				t.Errorf("Fetch after a timeout = %+v, want w", e)
			}
			if e, ok := r.ask(l, g, elementOf(g, "another", "x"), "n"); ok {
				t.Errorf("a reply for another key was accepted: %+v", e)
			}
			if e, ok := r.ask(l, g, elementOf(g, "m", "x"), "m"); !ok || e.Value.Bytes != "x" {
				t.Errorf("Fetch after an idle connection closed = %+v, want x", e)
			}
		})
	}
}

// Once maxConcurrentRequests are pending for a Java node, further fetches miss immediately. At most
// maxIdle connections are kept afterwards, and they are closed when the node withdraws.
func TestConcurrentRequestsAreBounded(t *testing.T) {
	r, l := newRig(t, nil), newListener(t)
	r.meet(l, jcs.JCS3, 5)
	var waiting []chan *cache.Element
	var conns []net.Conn
	for i := range maxConcurrentRequests {
		waiting = append(waiting, r.fetch(fmt.Sprint("k", i)))
		c, _ := l.accept()
		conns = append(conns, c)
	}
	if e := <-r.fetch("over"); e != nil {
		t.Errorf("Fetch beyond the limit = %+v, want a miss", e)
	}
	for i, c := range conns {
		var in *jcs.Reader
		reply(t, c, jcs.JCS3, elementOf(jcs.JCS3, read(t, c, &in).Key.(*javaser.String).S, "v"))
		if e := <-waiting[i]; e == nil {
			t.Error("Fetch missed, want the node's reply")
		}
	}
	for _, c := range conns[maxIdle:] {
		if !ended(c) {
			t.Error("more than maxIdle connections are kept open")
		}
	}
	r.Withdrawn(l.addr())
	for _, c := range conns[:maxIdle] {
		if !ended(c) {
			t.Error("a forgotten node's connection is kept")
		}
	}
}

// An idle request connection is closed instead of reused once a different JCS version is announced
// at its address.
func TestGenerationChangeDropsIdleConnections(t *testing.T) {
	r, l := newRig(t, nil), newListener(t)
	r.meet(l, jcs.JCS133, 5)
	got := r.fetch("k")
	old, in := l.accept()
	read(t, old, &in)
	reply(t, old, jcs.JCS133, elementOf(jcs.JCS133, "k", "v"))
	if e := <-got; e == nil {
		t.Fatal("Fetch missed, want the node's reply")
	}
	r.Announced(l.addr(), &jcs.Packet{Gen: jcs.JCS3, Requester: 6, Regions: []string{"alpha"}})
	if e, ok := r.ask(l, jcs.JCS3, elementOf(jcs.JCS3, "l", "w"), "l"); !ok || e.Value.Bytes != "w" {
		t.Errorf("Fetch from the new generation = %+v, want w", e)
	}
	if !ended(old) {
		t.Error("the old connection is kept")
	}
}

// ListHeld lists a Java node's keys or elements, using the request that the node's generation
// supports.
func TestListHeld(t *testing.T) {
	user1, seven := &javaser.String{S: "user:1"}, must(javaser.Of(int32(7)))
	for _, g := range jcs.Generations {
		for _, op := range []cache.Op{cache.Keys, cache.GetMatching} {
			t.Run(g.Name+" "+op.String(), func(t *testing.T) {
				t.Parallel()
				r, l := newRig(t, func(c *Config) { c.AnswerTime = time.Hour }), newListener(t)
				r.meet(l, g, 5)
				done := make(chan []cache.JavaHeld, 1)
				go func() {
					done <- must(r.ListHeld(context.Background(), cache.Command{Op: op, Region: "alpha", Pattern: "user.*"}))
				}()
				if g != jcs.JCS13 {
					q, in := l.accept()
					m := read(t, q, &in)
					if g == jcs.JCS133 || op == cache.GetMatching {
						if p, ok := m.Key.(*javaser.String); m.Op != jcs.GetMatching || !ok || p.S != "user.*" {
							t.Errorf("request = %s of %v, want GetMatching of user.*", m.Op, m.Key)
						}
						reply(t, q, g, javaser.HashMap([]javaser.Value{user1, elementOf(g, "user:1", "one")}))
					} else {
						if m.Op != jcs.GetKeySet {
							t.Errorf("request = %s, want GetKeySet", m.Op)
						}
						group := g.GroupKey(text("alpha"), "user", text("x"))
						reply(t, q, g, javaser.HashSet([]javaser.Value{seven, user1, group, g.JavaGroup("alpha", "user")}))
					}
				}
				h := (<-done)[0]
				if h.Addr != l.addr() || h.Generation != g.Family || h.ID == "" || len(h.Keys) > 0 && len(h.Elements) > 0 {
					t.Errorf("listing = %+v, want the node's identity, and not both keys and elements", h)
				}
				group := cache.GroupKey("user", "x")
				switch {
				case g == jcs.JCS13:
					if !strings.Contains(h.Err, "cannot be asked") {
						t.Errorf("listing = %+v, want an error that JCS 1.3 cannot be asked", h)
					}
				case op == cache.GetMatching:
					if h.Err != "" || len(h.Elements) != 1 || h.Elements[0].Value.Bytes != "one" || h.Elements[0].Stamp.Node != 5 {
						t.Errorf("listing = %+v, want the element from node 5", h)
					}
				case g == jcs.JCS133:
					if h.Err != "" || fmt.Sprint(h.Keys) != "[user:1]" {
						t.Errorf("listing = %+v, want only user:1", h)
					}
				default:
					if h.Err != "" || len(h.Keys) != 2 || h.Keys[0] != group || h.Keys[1] != "user:1" {
						t.Errorf("listing = %+v, want the group key and user:1", h)
					}
				}
			})
		}
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// ListHeld reports an error for each node that fails, along with the results of the other nodes.
func TestListHeldFailures(t *testing.T) {
	r := newRig(t, nil)
	one, two, three := newListener(t), newListener(t), newListener(t)
	r.meet(one, jcs.JCS3, 5)
	r.meet(two, jcs.JCS2, 6)
	r.Announced(three.addr(), &jcs.Packet{Gen: jcs.JCS3, Requester: 7, Regions: []string{"beta"}}) // does not share alpha
	gone := newListener(t)
	gone.ln.Close()
	r.Announced(gone.addr(), &jcs.Packet{Gen: jcs.JCS3, Requester: 8, Regions: []string{"alpha"}})
	await(t, "the failure", func() bool { _, down := r.Status(); return strings.Contains(down[gone.addr()], "refused") })
	c := cache.Command{Op: cache.Keys, Region: "alpha"}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan []cache.JavaHeld, 1)
	go func() { done <- must(r.ListHeld(ctx, c)) }()
	var in1, in2 *jcs.Reader
	q1, _ := one.accept()
	read(t, q1, &in1)
	reply(t, q1, jcs.JCS3, javaser.HashSet([]javaser.Value{text("k")}))
	q2, _ := two.accept()
	read(t, q2, &in2) // the second node never replies
	await(t, "the answer of the one", func() bool { p := r.byAddr(one.addr()); p.mu.Lock(); defer p.mu.Unlock(); return len(p.idleConns) == 1 })
	cancel()
	for _, h := range <-done {
		want := map[string]string{one.addr(): "", two.addr(): "not answered", gone.addr(): "not connected"}[h.Addr]
		if (h.Err == "") != (want == "") || !strings.Contains(h.Err, want) || h.Addr == three.addr() || want == "" && fmt.Sprint(h.Keys) != "[k]" {
			t.Errorf("listing = %+v, want the error %q, or the key k if that is empty", h, want)
		}
	}
	late := map[string]string{}
	for _, h := range must(r.ListHeld(ctx, c)) { // ctx has ended
		late[h.Addr] = h.Err
	}
	if late[one.addr()] != errNoTimeLeft.Error() || !strings.Contains(late[gone.addr()], "not connected") {
		t.Errorf("errors with a cancelled context = %q, want errNoTimeLeft and not connected", late)
	}
	if h, err := r.ListHeld(t.Context(), cache.Command{Op: cache.Keys, Region: "alpha", Pattern: "a)|(b"}); err == nil {
		t.Errorf("ListHeld with an invalid pattern = %+v, want an error", h)
	}
	left := &memoryBudget{left: 200}
	if _, err := heldKeys(javaser.HashSet([]javaser.Value{text("k"), text("l")}), func(string) bool { return true }, left); err != errListingTooLarge {
		t.Errorf("heldKeys over budget = %v, want errListingTooLarge", err)
	}
	if _, err := heldKeys(text("k"), nil, left); err == nil {
		t.Error("heldKeys accepted a string as a key set")
	}
	if _, err := r.byAddr(one.addr()).heldElements(javaser.HashMap([]javaser.Value{text("k"), text("v")}), left); err == nil {
		t.Error("heldElements accepted a string as an element")
	}
}

func (r *rig) byAddr(addr string) *peer {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.peers[addr]
}
