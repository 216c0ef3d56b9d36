// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package released

import (
	"fmt"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
)

// checkCacheRegions checks each kind of message between the cache regions of two nodes.
func checkCacheRegions(t *testing.T, from, to *node) {
	t.Helper()
	// clearRegion waits for replication, which proves that changes flow both ways before replicate
	// relies on it.
	clearRegion(t, from, to)
	clearRegion(t, to, from)
	replicate(newLedger(t, sessions, samples), from, to)
	invalidate(t, invalidated, from, to)
	invalidate(t, strict, from, to)
	from.awaitOutput("", "verify", sessions) // builds with different digests would sync the same data again and again
	fetch(t, from, to)
	take(t, from, to)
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

func clearRegion(t *testing.T, from, to *node) {
	t.Helper()
	here, there := target{from, cleared, "cleared"}, target{to, cleared, "cleared"}
	must(t, here, put("v", nil))
	awaitAnswer(t, there, "v", get)
	if _, err := here.http(cache.Command{Op: cache.RemoveAll}); err != nil {
		t.Fatal(err)
	}
	awaitAnswer(t, there, gone, get)
}

// invalidate checks that a removal on one node invalidates the other node's cached value. Both steps
// are retried, because a strict region may have to wait for a lease.
func invalidate(t *testing.T, region string, from, to *node) {
	t.Helper()
	here, there := target{from, region, "copy"}, target{to, region, "copy"}
	awaitAnswer(t, there, " | v", put("v", nil), get)
	awaitAnswer(t, here, "0", command("DEL"))
	awaitAnswer(t, there, gone, get)
}

// fetch reads a session that only the peer holds.
func fetch(t *testing.T, from, to *node) {
	t.Helper()
	there := target{to, sessions, "fetched-from-" + from.Name}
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
		here := target{from, sessions, fmt.Sprint("taken-from-", from.Name, ".", attempts)}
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
