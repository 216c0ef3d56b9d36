// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package released

import (
	"errors"
	"fmt"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
)

func TestMixedMesh(t *testing.T) {
	eachRelease(t, 0, func(t *testing.T, p pair) {
		withAndWithoutSecret(t, func(t *testing.T, secured bool) {
			c := newCluster(t, layout{hosts: 2, secured: secured, regions: []region{plain, sessions, invalidated, strict}})
			old, current := c.nodes[0], c.nodes[1]
			old.start(p.old)
			current.start(p.current)
			c.awaitMesh()
			// clearRegion waits for replication, which proves that changes flow both ways before replicate relies
			// on it.
			clearRegion(t, old, current)
			clearRegion(t, current, old)
			acked := newLedger(t, sessions, samplesOf(p.Release))
			for _, way := range [][2]*node{{old, current}, {current, old}} {
				from, to := way[0], way[1]
				replicate(acked, from, to)
				invalidate(t, invalidated, from, to)
				invalidate(t, strict, from, to)
				fetch(t, from, to)
				take(t, from, to)
				publish(t, from, to)
			}
			for _, n := range c.nodes {
				awaitEqual(t, n, sessions)
			}
		})
	})
}

// replicate checks that acknowledged writes are on the peer immediately. Waiting would let a sync hide
// a change that the peer could not decode.
func replicate(l *ledger, from, to *node) {
	l.t.Helper()
	l.create(from)
	l.check(to)
	l.change(from)
	l.check(to)
	l.create(from)
	l.change(to)
	l.check(from)
	l.check(to)
}

// must performs actions and returns their answers. An error fails the test.
func must(t *testing.T, at target, actions ...action) string {
	t.Helper()
	answer, err := at.perform(actions...)
	if err != nil {
		t.Fatal(err)
	}
	return answer
}

// awaitAnswer repeats actions until their answer is want.
func awaitAnswer(t *testing.T, at target, want string, actions ...action) {
	t.Helper()
	lab.Eventually(t, lab.MaxWait, func() error {
		got, err := at.perform(actions...)
		if err == nil && got != want {
			return fmt.Errorf("%s, key %q of %s: got %q, want %q", at.node, at.key, at.region, got, want)
		}
		return err
	})
}

func clearRegion(t *testing.T, from, to *node) {
	t.Helper()
	here, there := target{from, plain.name, "cleared"}, target{to, plain.name, "cleared"}
	must(t, here, put("v", nil))
	awaitAnswer(t, there, "v", get)
	if _, err := here.http(cache.Command{Op: cache.RemoveAll}); err != nil {
		t.Fatal(err)
	}
	awaitAnswer(t, there, gone, get)
}

// invalidate checks that a removal on one node invalidates the other node's cached value. Both steps
// are retried, because a strict region may have to wait for a lease.
func invalidate(t *testing.T, r region, from, to *node) {
	t.Helper()
	here, there := target{from, r.name, "copy"}, target{to, r.name, "copy"}
	awaitAnswer(t, there, " | v", put("v", nil), get)
	awaitAnswer(t, here, "0", command("DEL"))
	awaitAnswer(t, there, gone, get)
}

// fetch reads a session that only the peer holds.
func fetch(t *testing.T, from, to *node) {
	t.Helper()
	there := target{to, sessions.name, "fetched-from-" + from.Name}
	must(t, target{from, there.region, there.key}, put("v", nil))
	if _, err := there.http(cache.Command{Op: cache.Remove, Key: there.key, Origin: cache.LocalOnly}); err != nil {
		t.Fatal(err)
	}
	awaitAnswer(t, there, "v", get)
}

// take checks that Take, a cluster-wide get-and-delete, gets the vote of the other build.
// The vote times out after at most 10 s regardless of the ccf, so a failed attempt is retried with a new key.
func take(t *testing.T, from, to *node) {
	t.Helper()
	attempts := 0
	lab.Eventually(t, lab.MaxWait, func() error {
		attempts++
		here := target{from, sessions.name, fmt.Sprint("taken-from-", from.Name, ".", attempts)}
		must(t, here, put("v", nil))
		rep, err := target{to, here.region, here.key}.http(cache.Command{Op: cache.Take, Key: here.key})
		if err != nil {
			return err
		}
		if rep.Element.Value.Bytes != "v" {
			t.Fatalf("%s took %+v, want v", to, rep)
		}
		awaitAnswer(t, here, gone, get)
		return nil
	})
}

// publish repeats the message until one arrives, since a link may drop messages.
func publish(t *testing.T, from, to *node) {
	t.Helper()
	subscription := to.resp[plain.name].Subscribe(t.Context(), "news")
	defer subscription.Close()
	messages := subscription.Channel()
	lab.Eventually(t, lab.MaxWait, func() error {
		must(t, target{from, plain.name, "news"}, command("PUBLISH", binary))
		select {
		case m := <-messages:
			if m.Payload != binary {
				t.Fatalf("%s received %q", to, m.Payload)
			}
			return nil
		default:
			return errors.New("no message has reached " + to.String())
		}
	})
}

// awaitEqual has a node compare the digests of all members. If the builds computed different
// digests of the same data, every periodic sync would transfer it again.
func awaitEqual(t *testing.T, n *node, r region) {
	t.Helper()
	lab.Eventually(t, lab.MaxWait, func() error {
		_, err := n.run(n.build, "verify", r.name)
		return err
	})
}

func TestFill(t *testing.T) {
	eachRelease(t, 0, func(t *testing.T, p pair) {
		p.bothWays(t, func(t *testing.T, first, second build) {
			c := newCluster(t, layout{hosts: 2, regions: []region{plain}})
			donor, joiner := c.nodes[0], c.nodes[1]
			l := newLedger(t, plain, samplesOf(p.Release))
			donor.start(first)
			donor.AwaitReady()
			l.write(donor)
			joiner.start(second)
			c.awaitMesh()
			l.await(c.nodes...)
			awaitEqual(t, joiner, plain)
		})
	})
}

// Two builds that accepted writes before their first link exchange all their data through a sync.
func TestSync(t *testing.T) {
	eachRelease(t, 0, func(t *testing.T, p pair) {
		c := newCluster(t, layout{hosts: 2, regions: []region{plain}})
		l := newLedger(t, plain, samplesOf(p.Release))
		c.nodes[0].CableOut()
		for i, b := range []build{p.old, p.current} {
			n := c.nodes[i]
			n.start(b)
			n.AwaitReady()
			l.create(n)
			l.change(n)
		}
		for _, n := range c.nodes {
			l.create(n)
		}
		c.nodes[0].CableIn()
		c.awaitMesh()
		l.await(c.nodes...)
		awaitEqual(t, c.nodes[0], plain)
	})
}
