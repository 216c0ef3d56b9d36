// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package released

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
)

// serial makes every key a new one.
var serial atomic.Int64

// A ledger writes test values of every type to a region, and records the acknowledged writes for later checks.
type ledger struct {
	t       *testing.T
	region  string
	samples []sample

	mu      sync.Mutex // guards entries against the concurrent writers of ledger.during
	entries []entry
}

// An entry records which test value was written to a key, and whether it has been changed since.
type entry struct {
	sample  sample
	key     string
	changed bool
	writers string // which nodes wrote the key, for failure messages
}

func (e entry) want() string {
	if e.changed {
		return e.sample.changed
	}
	return e.sample.created
}

func newLedger(t *testing.T, region string, samples []sample) *ledger {
	return &ledger{t: t, region: region, samples: samples}
}

// leaderless reports whether a command was refused, or has an unknown outcome, for lack of a Raft leader.
// A stalled test machine can cause an election at any time, because the election timeout is not configurable.
func leaderless(err error) bool {
	if redis.HasErrorPrefix(err, "CLUSTERDOWN") || redis.HasErrorPrefix(err, "INDOUBT") {
		return true
	}
	return errors.Is(err, cache.ErrNoMajority) || errors.Is(err, cache.ErrInDoubt)
}

func (l *ledger) createOne(n *node, s sample) (entry, error) {
	e := entry{sample: s, key: fmt.Sprint(s.name, ".", serial.Add(1)), writers: "created at " + n.String()}
	if s.key != nil {
		e.key = s.key(e.key)
	}
	_, err := target{n, l.region, e.key}.perform(s.create...)
	return e, err
}

func (l *ledger) changeOne(n *node, e entry) (entry, error) {
	e.changed = true
	e.writers += ", changed at " + n.String()
	_, err := target{n, l.region, e.key}.perform(e.sample.change...)
	return e, err
}

// create writes every sample under a new key.
func (l *ledger) create(n *node) {
	l.t.Helper()
	for _, s := range l.samples {
		lab.Eventually(l.t, lab.MaxWait, func() error {
			e, err := l.createOne(n, s)
			switch {
			case err == nil:
				l.entries = append(l.entries, e)
			case !leaderless(err):
				l.t.Fatal(err)
			}
			return err
		})
	}
}

// change modifies every recorded key that still has its initial value. The node must already have those keys.
func (l *ledger) change(n *node) {
	l.t.Helper()
	var known []entry
	for _, e := range l.entries {
		var err error
		if !e.changed {
			e, err = l.changeOne(n, e)
		}
		switch {
		case err == nil:
			known = append(known, e)
		case !leaderless(err):
			l.t.Fatal(err)
		}
	}
	l.entries = known
}

// write creates and changes keys through n, so that every kind of test value exists in both its initial and its changed state.
// It also changes the keys that other nodes have created.
func (l *ledger) write(n *node) {
	l.t.Helper()
	l.create(n)
	l.change(n)
	l.create(n)
}

// maxRounds limits how often each background writer of ledger.during writes the set of test values.
const maxRounds = 3

// during runs step while writing samples to each node, for at least one round and at most maxRounds. A
// writer stops at its first error, and the unacknowledged key is not recorded.
func (l *ledger) during(nodes []*node, step func()) {
	l.t.Helper()
	var ended atomic.Bool
	var writers sync.WaitGroup
	defer writers.Wait()
	defer ended.Store(true)
	for _, n := range nodes {
		writers.Go(func() {
			for range maxRounds {
				err := l.round(n)
				if err != nil || ended.Load() {
					return
				}
			}
		})
	}
	step()
}

// round creates and changes every sample, up to the first error.
func (l *ledger) round(n *node) error {
	for _, s := range l.samples {
		e, err := l.createOne(n, s)
		if err != nil {
			return err
		}
		e, err = l.changeOne(n, e)
		if err != nil {
			return err
		}
		l.mu.Lock()
		l.entries = append(l.entries, e)
		l.mu.Unlock()
	}
	return nil
}

// check fails the test unless every recorded key has its expected value on n. It does not wait for replication.
func (l *ledger) check(n *node) {
	l.t.Helper()
	if _, err := l.verify(n, l.entries); err != nil {
		l.t.Fatal(err)
	}
}

// await waits until every recorded key has its expected value on each node.
func (l *ledger) await(nodes ...*node) {
	l.t.Helper()
	for _, n := range nodes {
		rest := l.entries
		lab.Eventually(l.t, lab.MaxWait, func() (err error) {
			rest, err = l.verify(n, rest)
			return err
		})
	}
}

// verify checks entries on a node. At the first mismatch, it returns an error and the entries not yet verified.
func (l *ledger) verify(n *node, entries []entry) (rest []entry, err error) {
	// In a region with Acks a miss asks the peers, which would hide that this node lacks a key. So
	// only keys that the node lists as its own are read.
	listed, err := target{node: n, region: l.region}.http(cache.Command{Op: cache.Keys, Origin: cache.LocalOnly})
	if err != nil {
		return entries, fmt.Errorf("%s, keys of %s: %w", n, l.region, err)
	}
	slices.Sort(listed.Keys)
	for i, e := range entries {
		got := gone
		_, held := slices.BinarySearch(listed.Keys, e.key)
		if held {
			got, err = target{n, l.region, e.key}.perform(e.sample.read...)
		}
		if err != nil {
			return entries[i:], fmt.Errorf("%w (%s)", err, e.writers)
		}
		if got != e.want() {
			return entries[i:], fmt.Errorf("%s, key %q of %s (%s): got %.200q, want %.200q", n, e.key, l.region, e.writers, got, e.want())
		}
	}
	return nil, nil
}
