// SPDX-License-Identifier: Apache-2.0

//go:build linux

package released

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/redis/go-redis/v9"

	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/release"
)

var orderedRegions = []region{database0, database1, ordered}

const noOrder = "there is no single order of writes"

// TestOrderedMesh has two new nodes, so that one of them forwards its writes, which the primary logs
// between marks.
func TestOrderedMesh(t *testing.T) {
	eachReleaseWithout(t, 0, release.Ordered, func(t *testing.T, p pair) {
		c := newCluster(t, layout{hosts: 3, regions: orderedRegions})
		old, current := c.nodes[0], c.nodes[1:]
		old.start(p.old)
		for _, n := range current {
			n.start(p.current)
		}
		c.awaitMesh()
		for _, r := range orderedRegions {
			l := newLedger(t, r, samplesOf(p.Release))
			for _, n := range c.nodes {
				l.write(n)
				l.await(c.nodes...)
			}
			for _, n := range current {
				transact(t, r, n, c.nodes)
			}
			count(t, r, current)
		}
		for _, n := range c.nodes {
			n.awaitOutput("3 of 3 equal", "verify", database0.name)
			n.awaitOutput("3 of 3 members have it", "why", database0.name, counterKey)
			awaitEqual(t, n, database1)
			awaitEqual(t, n, ordered)
			n.checkNothingRefused()
		}
		for _, n := range current {
			n.awaitNoOrder(old)
		}
		c.awaitMesh() // as the loop of a rolling upgrade does
		old.awaitOutput("mesh complete", "mesh")
	})
}

// transact runs a transaction with a script, and waits until all nodes have its writes.
func transact(t *testing.T, r region, n *node, all []*node) {
	t.Helper()
	first, second := "first-of-"+n.Name, "second-of-"+n.Name
	_, err := n.resp[r.name].TxPipelined(t.Context(), func(tx redis.Pipeliner) error {
		tx.Set(t.Context(), first, "1", 0)
		tx.Eval(t.Context(), "return redis.call('INCRBY', KEYS[1], 2)", []string{second})
		return nil
	})
	if err != nil {
		t.Fatalf("%s, transaction in %s: %v", n, r.name, err)
	}
	for _, reader := range all {
		awaitAnswer(t, target{reader, r.name, first}, "1", command("GET"))
		awaitAnswer(t, target{reader, r.name, second}, "2", command("GET"))
	}
}

const counterKey = "raced"

// count lets some nodes race for the numbers of a new counter. Each number must be given once.
func count(t *testing.T, r region, nodes []*node) {
	t.Helper()
	const each = 50
	got := make([][]int64, len(nodes))
	var racers sync.WaitGroup
	for i, n := range nodes {
		racers.Go(func() {
			for range each {
				number, err := n.resp[r.name].Incr(t.Context(), counterKey).Result()
				if err != nil {
					t.Errorf("%s, INCR in %s: %v", n, r.name, err)
					return
				}
				got[i] = append(got[i], number)
			}
		})
	}
	racers.Wait()
	numbers := slices.Concat(got...)
	slices.Sort(numbers)
	if different := len(slices.Compact(numbers)); different != each*len(nodes) {
		t.Fatalf("%s: %d increments have given %d different numbers", r.name, each*len(nodes), different)
	}
}

// awaitOutput repeats a command of the node's own build until it succeeds and prints a text.
func (n *node) awaitOutput(want string, args ...string) {
	n.T.Helper()
	lab.Eventually(n.T, lab.Patience, func() error {
		out, err := n.run(n.build, args...)
		if err == nil && !strings.Contains(out, want) {
			return fmt.Errorf("lateral %q at %s does not print %q:\n%s", args, n, want, out)
		}
		return err
	})
}

// checkNothingRefused fails if the node could not read a peer's log. A sync would make up for that.
func (n *node) checkNothingRefused() {
	n.T.Helper()
	st, err := n.HTTP.Status(n.T.Context())
	if err != nil {
		n.T.Fatal(err)
	}
	if bad := st.Endpoints[0].Counters["protocol_errors"]; bad > 0 {
		n.T.Errorf("%s has had %d protocol errors", n, bad)
	}
	for _, line := range n.Proc.Lines() {
		if strings.Contains(line, "change was refused") {
			n.T.Errorf("%s has logged %s", n, line)
		}
	}
}

// awaitNoOrder waits until mesh and doctor fail, and name the old node for each ordered region.
func (n *node) awaitNoOrder(old *node) {
	n.T.Helper()
	cause := "replicate on " + old.member() + " (an earlier release, which has no Mode=ordered): " + noOrder
	for _, name := range []string{"mesh", "doctor"} {
		lab.Eventually(n.T, lab.Patience, func() error {
			out, err := n.run(n.build, name)
			words := strings.Join(strings.Fields(out), " ") // doctor wraps its lines
			if err == nil || strings.Count(words, cause) != len(orderedRegions) {
				return fmt.Errorf("lateral %s at %s ends with %v, and should print %q for each region:\n%s", name, n, err, cause, out)
			}
			return nil
		})
	}
}

// TestOrderedUpgrade replaces every process twice, as TestRollingUpgrade does. A release without ordered regions hands
// only those with Acks over, so the databases are not written to on a node while it stops.
func TestOrderedUpgrade(t *testing.T) {
	eachRelease(t, 0, func(t *testing.T, p pair) {
		c := newCluster(t, layout{hosts: 3, secured: true, regions: orderedRegions})
		c.startAll(p.old)
		c.awaitMesh()
		declared := newLedger(t, ordered, samplesOf(p.Release))
		unmapped := newLedger(t, database0, samplesOf(p.Release))
		onDemand := newLedger(t, database1, samplesOf(p.Release))
		ledgers := []*ledger{declared, unmapped, onDemand}
		for _, l := range ledgers {
			l.write(c.nodes[0])
			l.await(c.nodes...)
		}
		replaceAll := func(b build) {
			for i, n := range c.nodes {
				others := slices.Delete(slices.Clone(c.nodes), i, i+1)
				unmapped.during(others, func() { c.restart(n, b, declared, c.awaitMesh) })
				for _, l := range ledgers {
					l.await(n)
				}
				unmapped.write(n)
				unmapped.await(c.nodes...)
			}
			for _, n := range c.nodes {
				n.awaitOutput("mesh complete", "mesh", "--nodes", strconv.Itoa(len(c.nodes)))
			}
		}
		replaceAll(p.current)
		for _, r := range orderedRegions {
			count(t, r, c.nodes)
		}
		if p.Has(release.Ordered) { // such a release cannot return beside views; see TestDefaultUpgrade
			return
		}
		replaceAll(p.old)
		for _, l := range ledgers {
			l.await(c.nodes...)
			awaitAnswer(t, target{c.nodes[0], l.region, counterKey}, "150", command("GET"))
		}
	})
}
