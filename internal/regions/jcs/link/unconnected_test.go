// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"lateral/internal/cluster/jcs"
)

// secondPort makes the same Links listen on another port, and returns a copy of r that dials that
// port.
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

// connect opens a connection as the Java node id, and waits until a message with that ID has been
// processed.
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
		t.Errorf("Unconnected without connections: %+v, want 2 discovered nodes, not ambiguous", list)
	}
	// A connection that has not sent a node ID could belong to either Java node. One such
	// connection on each of two ports could still come from a single node.
	anonymous := r.dialler(jcs.JCS13)
	anonymous.fence()
	r.secondPort().dialler(jcs.JCS13).fence()
	if list := r.Unconnected(); len(list) != 2 || !list[0].Ambiguous {
		t.Errorf("Unconnected with one unidentified node: %+v, want 2 ambiguous nodes", list)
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
		t.Errorf("Unconnected with both nodes: %+v, want none", list)
	}
	conn.Close()
	await(t, "the second node is reported again", func() bool { return len(r.Unconnected()) == 1 })
}

func TestNoNodeMustConnectWithoutReceive(t *testing.T) {
	r := newRig(t, func(c *Config) { c.Receive = false })
	r.meet(newListener(t), jcs.JCS13, 5)
	if list := r.Unconnected(); len(list) != 0 {
		t.Errorf("Unconnected = %+v, want none", list)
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

// A Java node sends each change on two connections. If one stalls for so long that its put is no
// longer recognised as a duplicate, the put is applied again. The change that followed must then be
// applied again too.
func TestLateCopyOfPutDoesNotUndoLaterChange(t *testing.T) {
	for name, c := range map[string]struct {
		later jcs.Message
		want  string
	}{
		"remove":     {remove(text("k")), ""},
		"remove all": {jcs.Message{Op: jcs.RemoveAll, Hash: jcs.NoHash, Element: jcs.Element{Key: text("ALL")}}, ""},
		"put":        {update("k", "new", 1), "new"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, nil)
			r.ExpectDuplicates()
			fast, stalled := r.dialler(jcs.JCS13), r.secondPort().dialler(jcs.JCS13)
			stalled.fence()
			fast.send(update("k", "old", 0))
			fast.fence()
			filter := r.duplicates.Load()
			filter.mu.Lock()
			filter.sweepLocked(time.Now().Add(2 * duplicateTime))
			filter.mu.Unlock()
			fast.send(c.later)
			fast.fence()
			stalled.send(update("k", "old", 0))
			stalled.send(c.later)
			stalled.fence()
			if got := r.value("k"); got != c.want {
				t.Errorf("the value is %q, want %q", got, c.want)
			}
		})
	}
}

func TestFirewalledFramedNodeNeedsFreshPort(t *testing.T) {
	r := newRig(t, func(c *Config) {
		c.Dial = func(context.Context, string) (net.Conn, error) { return nil, errors.New("blocked by a firewall") }
	})
	framed := newListener(t).addr()
	r.Announced(framed, &jcs.Packet{Gen: jcs.JCS3, Requester: 5, Regions: []string{"alpha"}})
	r.Announced(newListener(t).addr(), &jcs.Packet{Gen: jcs.JCS13, Requester: 6, Regions: []string{"alpha"}})
	if list := r.FreshPortCandidates(); len(list) != 1 || list[0].Addr != framed || !list[0].Discovered {
		t.Errorf("candidates for a fresh port: %+v, want only the JCS 3 node", list)
	}
	if list := r.Unconnected(); len(list) != 0 {
		t.Errorf("unreachable nodes are reported: %+v", list)
	}
	r.connect(5)
	if list := r.FreshPortCandidates(); len(list) != 0 {
		t.Errorf("candidates after the node has connected: %+v, want none", list)
	}
}

func TestCrashedFramedNodeNeedsNoFreshPort(t *testing.T) {
	r, node := newRig(t, nil), newListener(t)
	r.Announced(node.addr(), &jcs.Packet{Gen: jcs.JCS3, Requester: 5, Regions: []string{"alpha"}})
	conn, _ := node.accept()
	await(t, "the node is reached", func() bool { return len(r.Unconnected()) == 1 })
	node.down()
	conn.Close()
	await(t, "the crashed node is no candidate", func() bool { return len(r.FreshPortCandidates()) == 0 })
}
