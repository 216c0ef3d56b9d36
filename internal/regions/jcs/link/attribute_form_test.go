// SPDX-License-Identifier: Apache-2.0

package link

import (
	"slices"
	"strings"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/jcs"
)

// answerFormTest acts as a JCS 1.3 node while Lateral detects which serialized form of
// ElementAttributes that node can read. It closes each connection whose request uses the wrong
// form, and returns the number of those rejections.
func (l *listener) answerFormTest(reads attributeForm) (rejected int) {
	l.t.Helper()
	for ; ; rejected++ {
		c, in := l.accept()
		m := read(l.t, c, &in)
		if m.Op != jcs.Get || m.Attr == nil {
			l.t.Fatalf("received %s, want a GET with attributes that tests the form", m.Op)
		}
		if formOf(m.Attr) == reads {
			reply(l.t, c, jcs.JCS13, nil)
			c.Close()
			return rejected
		}
		c.Close()
	}
}

func atomicUpdate(key, value string) jcs.Message {
	m := update(key, value, 0)
	m.Attr.Atomic = true
	return m
}

func TestPutsHaveTheFormThatThePeerReads(t *testing.T) {
	r, l := newRig(t, nil), newListener(t)
	c := r.meet(l, jcs.JCS13, 5)
	// A Java node may restart at the same address with a different JCS build, so the attribute
	// format must be detected again on each connection.
	for _, form := range []attributeForm{atomicForm, stockForm} {
		r.put("a", "v")
		r.put("b", "v")
		l.answerFormTest(form)
		var in *jcs.Reader
		for range 2 {
			if m := read(t, c, &in); m.Op != jcs.Update || formOf(m.Attr) != form {
				t.Errorf("a node that reads form %d is sent %s with %+v", form, m.Op, m.Attr)
			}
		}
		await(t, "the puts are acknowledged", func() bool { links, _ := r.Status(); return links[0].Lag.Changes == 0 })
		c.Close()
		c, _ = l.accept()
	}
}

func TestFormOfReceivedPutsIsTestedFirst(t *testing.T) {
	r, l := newRig(t, nil), newListener(t)
	r.meet(l, jcs.JCS13, 5)
	d := r.dialler(jcs.JCS13)
	d.send(atomicUpdate("theirs", "v"))
	d.fence()
	r.put("ours", "v")
	if n := l.answerFormTest(atomicForm); n != 0 {
		t.Errorf("the Java node had to reject %d requests", n)
	}
}

func TestRepliesHaveTheFormThatThePeerReads(t *testing.T) {
	get := jcs.Message{Op: jcs.Get, Element: jcs.Element{Key: text("k")}}
	wantAtomic := func(t *testing.T, d *dialler) {
		if e, err := jcs.ParseElement(d.reply()); err != nil || !e.Attr.Atomic {
			t.Errorf("the reply is %+v, %v, want atomic attributes", e, err)
		}
	}
	t.Run("after a put", func(t *testing.T) {
		d := newRig(t, nil).dialler(jcs.JCS13)
		d.send(atomicUpdate("k", "v"))
		d.send(get)
		wantAtomic(t, d)
	})
	t.Run("from a node that has sent no put", func(t *testing.T) {
		r, l := newRig(t, nil), newListener(t)
		r.meet(l, jcs.JCS13, 5)
		r.put("k", "v")
		l.answerFormTest(atomicForm)
		await(t, "the put is sent", func() bool { return r.Counters()["jcs_messages_out"] == 1 })
		d := r.dialler(jcs.JCS13)
		d.send(get)
		wantAtomic(t, d)
	})
}

func TestRejectedPutIsReported(t *testing.T) {
	for name, c := range map[string]struct {
		op              cache.Op
		exits, reported bool
	}{
		"closed after a put":     {op: cache.Put, reported: true},
		"closed after a removal": {op: cache.Remove},
		"exited after a put":     {op: cache.Put, exits: true},
	} {
		t.Run(name, func(t *testing.T) {
			r, l := newRig(t, nil), newListener(t)
			conn := r.meet(l, jcs.JCS3, 5)
			r.do(cache.Command{Op: c.op, Key: "k", Value: cache.Value{Bytes: "v"}})
			var in *jcs.Reader
			read(t, conn, &in)
			if c.exits {
				l.down()
			}
			conn.Close()
			if c.exits {
				await(t, "a dial fails", func() bool { _, down := r.Status(); return strings.Contains(down[l.addr()], "refused") })
				l.up()
			}
			// Once a change arrives on the new connection, the failure of the old connection has
			// been recorded.
			conn, in = l.accept()
			r.do(cache.Command{Op: cache.Remove, Key: "later"})
			read(t, conn, &in)
			losses, _ := r.Losses()
			counted := slices.ContainsFunc(losses, func(l cache.JavaLoss) bool { return l.Why == rejectedPutCause && l.Key == "k" })
			if put := r.RejectedPuts()[l.addr()]; (put == `key "k" in region alpha`) != c.reported || counted != c.reported {
				t.Errorf("rejected put = %q, losses = %+v; want reported = %t", put, losses, c.reported)
			}
		})
	}
}
