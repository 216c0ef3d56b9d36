// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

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

// count runs INCR on one key from all given nodes concurrently, and checks that no number is returned twice.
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
	lab.Eventually(n.T, lab.MaxWait, func() error {
		out, err := n.run(n.build, args...)
		if err == nil && !strings.Contains(out, want) {
			return fmt.Errorf("lateral %q at %s does not print %q:\n%s", args, n, want, out)
		}
		return err
	})
}

// checkNothingRefused fails if the node could not decode a peer's changes. Checking the data is not
// enough, because a sync would hide the error.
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

// Ordered regions keep their data through a rolling upgrade. A recent release is upgraded directly and
// rolled back, and an older one is upgraded through its successors. Releases without ordered regions
// drain only regions with Acks, so the test does not write to a stopping node's databases.
func TestOrderedUpgrade(t *testing.T) {
	// Skip intermediate releases as starting points, because the upgrades from older releases pass through them.
	begins := func(r release.Release) bool { return r.Has(release.SharedDatabases) || !r.Has(release.Views) }
	eachReleaseThat(t, begins, func(t *testing.T, p pair) {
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
				n.awaitOutput("", "mesh", "--nodes", strconv.Itoa(len(c.nodes)))
			}
		}
		var steps []build
		for _, r := range p.Successors() {
			steps = append(steps, releasedBuild(t, r))
		}
		steps = append(steps, p.current)
		if p.Has(release.SharedDatabases) {
			steps = append(steps, p.old)
		}
		replaceAll(steps[0])
		for _, r := range orderedRegions {
			count(t, r, c.nodes)
		}
		for _, b := range steps[1:] {
			replaceAll(b)
		}
		for _, l := range ledgers {
			l.await(c.nodes...)
			awaitAnswer(t, target{c.nodes[0], l.region, counterKey}, "150", command("GET"))
		}
		for _, n := range c.nodes {
			n.awaitOutput("3 of 3 equal", "verify", database0.name)
			n.awaitOutput("is the newest known version: 3 of 3 ", "why", database0.name, counterKey)
		}
	})
}
