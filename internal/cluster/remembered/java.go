// SPDX-License-Identifier: Apache-2.0

package remembered

import (
	"context"
	"net"
	"slices"
	"time"
)

// Java is the part of an endpoint that talks to Java nodes.
type Java interface {
	// Discovered lists the Java nodes that are being dialled because they have announced themselves,
	// or because Recall has found them.
	Discovered() []JavaNode
	// Recall starts dialling the Java node at a remembered address. It returns mesh.ErrStranger if
	// the listener does not behave like that node.
	Recall(ctx context.Context, n JavaNode) error
	// Forget stops dialling a Java node.
	Forget(addr string)
	// Introduce tells the Java nodes of this host about linked peers whose multicast does not arrive.
	Introduce(addrs []string)
}

// A JavaNode is the state of one Java peer.
type JavaNode struct {
	Addr, Generation string
	Regions          []string
	Local            net.Addr  // this node's end of the connection; nil if there is no connection
	Err              error     // why it is not connected; nil before the first dial
	Heard            time.Time // its latest multicast announcement; zero if none is known
	// Owed is set in a call of Recall if the node has probably been running since this process
	// started, and so needs all of its changes.
	Owed bool
}

// reviewJava copies the state of the Java links to the book. JCS has no goodbye on its connections, so a
// Java node is never lost: it has left if its port refuses connections, and is missing if its host does
// not answer.
func (k *Keeper) reviewJava(now time.Time) {
	if k.java == nil {
		return
	}
	nodes := k.java.Discovered()
	k.update(func() {
		for _, p := range k.book.peers {
			if p.Java != "" && p.up && !slices.ContainsFunc(nodes, func(n JavaNode) bool { return n.Addr == p.Name }) {
				k.book.unlink(now, p, left) // it has sent a withdrawal
			}
		}
		for _, n := range nodes {
			if p := k.book.followJava(now, n); n.Local != nil {
				k.noteOwnIPLocked(p, n.Local)
			}
		}
	})
}

// followJava returns the entry of the node, which is nil if the node has never been connected.
func (b *book) followJava(now time.Time, n JavaNode) *peer {
	p := b.find(func(p *peer) bool { return p.Java != "" && p.Name == n.Addr })
	switch connected := n.Local != nil; {
	case connected && (p == nil || !p.up):
		p = b.link(now, record{Name: n.Addr, Addrs: []string{n.Addr}})
	case p == nil:
		return nil
	case !connected && p.up:
		b.unlink(now, p, linked)
	case !connected && n.Err != nil:
		b.noteOutcome(now, p, outcomeOf(n.Err))
	}
	if p.Java != n.Generation || !slices.Equal(p.Regions, n.Regions) {
		p.Java, p.Regions, b.dirty = n.Generation, n.Regions, true
	}
	b.hear(p, n.Heard)
	return p
}

func (k *Keeper) dialJava(ctx context.Context, r record) outcome {
	if slices.ContainsFunc(k.java.Discovered(), func(n JavaNode) bool { return n.Addr == r.Name }) {
		return undecided // it is already being dialled
	}
	err := k.java.Recall(ctx, JavaNode{Addr: r.Name, Generation: r.Java, Regions: r.Regions, Owed: r.State == linked})
	if err != nil {
		k.log.Debug("a remembered Java node is not there", "addr", r.Name, "error", err)
	}
	return outcomeOf(err)
}

// maxDoubts is how often in a row a listener must fail to behave like a Java node before it counts as
// unrelated. A JVM that is starting or paused fails too.
const maxDoubts = 5

// weighDoubt returns the outcome to record for a dial.
func (p *peer) weighDoubt(o outcome) outcome {
	if p.Java == "" || o != unrelated {
		p.doubts = 0
		return o
	}
	if p.doubts++; p.doubts < maxDoubts {
		p.unansweredSince = time.Time{}
		return undecided
	}
	return unrelated
}

// OwesJava reports whether a Java node that is not being dialled yet may need the whole change log.
func (k *Keeper) OwesJava() bool {
	return k != nil && k.remembers(func(p *peer) bool { return p.Java != "" && p.inherited && p.State == linked })
}
