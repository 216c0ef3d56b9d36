// SPDX-License-Identifier: Apache-2.0

package persist

import (
	"strings"
	"testing"

	"lateral/internal/base/invariant"
)

// Each invariant check detects its corruption of the writer. In builds with invariants enabled,
// ordinary operations detect it too.
func TestInvariants(t *testing.T) {
	for want, c := range map[string]struct{ fault, check, call func(*writer) }{
		"nest": {
			fault: func(x *writer) { x.Atomic(true) },
			check: func(x *writer) { x.queue.checkAtomic(true) },
			call:  func(x *writer) { x.Atomic(true) },
		},
		"the queue counts": {
			fault: func(x *writer) { x.queue.bytes++ },
			check: func(x *writer) { x.queue.checkCut(streamPoint{}) },
			call:  func(x *writer) { x.queue.take() },
		},
		"within a transaction": {
			fault: func(x *writer) { x.queue.open = true },
			check: func(x *writer) { x.queue.checkCut(x.queue.end) },
			call:  func(x *writer) { x.queue.cut(x.queue.end) },
		},
		"not synced": {
			fault: func(x *writer) { x.pending = new(pendingBlock) },
			check: func(x *writer) { x.checkSynced() },
			call:  func(x *writer) { x.rotate() },
		},
		"ahead of the log": {
			fault: func(x *writer) { _, x.complete.logEnd = x.queue.positions() },
			check: func(x *writer) { x.checkCommit() },
			call:  func(x *writer) { x.commitSnapshot() },
		},
	} {
		finders := []func(*writer){c.check}
		if invariant.Enabled && c.call != nil {
			finders = append(finders, c.call)
		}
		for _, find := range finders {
			x := idleWriter()
			c.check(x)
			c.fault(x)
			if got := invariant.Catch(func() { find(x) }); !strings.Contains(string(got), want) {
				t.Errorf("got the violation %q, want %q", string(got), want)
			}
		}
	}
}

// idleWriter returns a writer that does not run, with a complete snapshot and one later record.
func idleWriter() *writer {
	s := New(Config{MaxQueue: 1 << 20})
	s.queue.accept()
	s.writer.complete = new(Snapshot)
	s.Journal("region").Append(0, change("k", "v"))
	return &s.writer
}
