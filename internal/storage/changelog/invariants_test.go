// SPDX-License-Identifier: Apache-2.0

package changelog

import (
	"strings"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/base/invariant"
)

// Each invariant check detects its corruption of the log. In builds with invariants enabled, ordinary
// log operations detect it too.
func TestInvariants(t *testing.T) {
	for want, c := range map[string]struct{ fault, check, call func(*Log) }{
		"a chunk begins": {
			fault: func(x *Log) { x.chunks[1].first-- },
			check: func(x *Log) { x.checkChunks() },
			call:  func(x *Log) { appendKey(x, chunkSize) },
		},
		"the next change": {
			fault: func(x *Log) { x.next-- },
			check: func(x *Log) { x.checkChunks() },
			call:  func(x *Log) { x.Trim(0) },
		},
		"the log counts": {
			fault: func(x *Log) { x.release(x.chunks[0]) },
			check: func(x *Log) { x.checkChunks() },
			call:  func(x *Log) { x.SetLimit(DefaultLimit) },
		},
		"nest": {
			fault: func(x *Log) { x.Group(true) },
			check: func(x *Log) { x.checkGroup(true) },
			call:  func(x *Log) { x.Group(true) },
		},
		"a read counts": {
			fault: func(x *Log) { x.chunks[0].count++ },
			check: func(x *Log) { checkFirstRead(x) },
			call:  func(x *Log) { (&Cursor{log: x, seq: 1}).Read() },
		},
		"a cursor is at": {
			fault: func(x *Log) { x.chunks[0].first-- },
			check: func(x *Log) { checkFirstRead(x) },
			call:  func(x *Log) { (&Cursor{log: x, seq: 1, at: x.chunks[0]}).Read() },
		},
	} {
		finders := []func(*Log){c.check}
		if invariant.Enabled && c.call != nil {
			finders = append(finders, c.call)
		}
		for _, find := range finders {
			x := logOfChunks()
			c.check(x)
			c.fault(x)
			if got := invariant.Catch(func() { find(x) }); !strings.Contains(string(got), want) {
				t.Errorf("got the violation %q, want %q", string(got), want)
			}
		}
	}
}

func appendKey(l *Log, size int) {
	l.Append(&cache.Change{Op: cache.Remove, Region: "R", Element: cache.Element{Key: strings.Repeat("k", size)}})
}

// logOfChunks returns a log of three chunks with one change each.
func logOfChunks() *Log {
	l := New(1, 0)
	for range 3 {
		appendKey(l, chunkSize/2)
	}
	return l
}

func checkFirstRead(l *Log) {
	k := l.chunks[0]
	(&Cursor{log: l, seq: 2, at: k, nth: k.count}).checkRead(k.buf, k.count)
}
