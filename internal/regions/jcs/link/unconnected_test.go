// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"
	"net"
	"testing"

	"lateral/internal/cluster/jcs"
)

// secondPort returns a view of the rig whose dialler connects to another port of the same Links.
func (r *rig) secondPort() *rig {
	ln := newListener(r.t).ln
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { r.Accept(ctx, ln); close(done) }()
	r.t.Cleanup(func() { stop(); <-done })
	other := *r
	other.ln = ln
	return &other
}

// connect opens a connection as the node with an ID, and returns when it has been identified.
func (r *rig) connect(id int64) net.Conn {
	d := r.dialler(jcs.JCS13)
	m := remove(text("k"))
	m.Requester = id
	d.send(m)
	d.fence()
	return d
}

func TestUnconnected(t *testing.T) {
	r, first, second := newRig(t, nil), newListener(t), newListener(t)
	r.meet(first, jcs.JCS13, 5)
	r.meet(second, jcs.JCS13, 6)
	if list := r.Unconnected(); len(list) != 2 || list[0].Ambiguous || !list[0].Discovered {
		t.Errorf("without connections: %+v", list)
	}
	// A connection that shows no ID may belong to either node, on however many ports it exists.
	anonymous := r.dialler(jcs.JCS13)
	anonymous.fence()
	r.secondPort().dialler(jcs.JCS13).fence()
	if list := r.Unconnected(); len(list) != 2 || !list[0].Ambiguous {
		t.Errorf("with one unidentified node: %+v", list)
	}
	anonymous.Close()
	r.connect(5)
	r.connect(5) // JCS 1.3 does not close a connection that it replaces
	await(t, "only the second node is reported", func() bool {
		list := r.Unconnected()
		return len(list) == 1 && list[0].Addr == second.addr() && !list[0].Ambiguous
	})
	conn := r.connect(6)
	if list := r.Unconnected(); len(list) != 0 {
		t.Errorf("with both nodes: %+v", list)
	}
	conn.Close()
	await(t, "the second node is reported again", func() bool { return len(r.Unconnected()) == 1 })
}

func TestNoNodeMustConnectWithoutReceive(t *testing.T) {
	r := newRig(t, func(c *Config) { c.Receive = false })
	r.meet(newListener(t), jcs.JCS13, 5)
	if list := r.Unconnected(); len(list) != 0 {
		t.Errorf("%+v", list)
	}
}

func TestChangesSentToTwoPortsApplyOnce(t *testing.T) {
	r := newRig(t, nil)
	r.ExpectDuplicates()
	fast, slow := r.dialler(jcs.JCS13), r.secondPort().dialler(jcs.JCS13)
	slow.fence()
	step := func(d *dialler, m jcs.Message, want string) {
		t.Helper()
		d.send(m)
		d.fence()
		if got := r.value("k"); got != want {
			t.Fatalf("after %s the value is %q, want %q", m.Op, got, want)
		}
	}
	step(fast, update("k", "old", 0), "old")
	step(fast, remove(text("k")), "")
	step(fast, remove(text("k")), "")
	step(fast, update("k", "new", 1), "new")
	step(slow, update("k", "old", 0), "new")
	step(slow, remove(text("k")), "new")
	step(slow, remove(text("k")), "new")
	step(slow, update("k", "new", 1), "new")
	step(slow, remove(text("k")), "") // a third removal, which the other connection has not delivered
	// A connection that opens later carries only later changes.
	step(slow, update("k", "newest", 2), "newest")
	step(r.dialler(jcs.JCS13), remove(text("k")), "")
}
