// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"testing"

	"lateral/internal/base/cache"
)

// A read of changes in an open group of writes completes when the group ends, without a flush. Otherwise the
// goroutine that writes to Valkey would deadlock with a client that waits for it before flushing.
func TestEndOfAGroupCommitsAReadOfItsPart(t *testing.T) {
	o := newOpenGroup()
	o.Executor.Append(&cache.Change{Op: cache.Remove, Element: cache.Element{Key: "k", Stamp: cache.StampAt(1, 1)}}, "")
	var results []error
	o.Reads.CommitRead(o.log.UncommittedAny(), func(err error) { results = append(results, err) })
	o.Calls.Flush()
	if len(results) > 0 {
		t.Fatalf("within the group the read has ended with %v", results)
	}
	o.Executor.End()
	if len(results) != 1 || results[0] != nil {
		t.Errorf("after the group the read has the results %v, want one success", results)
	}
}
