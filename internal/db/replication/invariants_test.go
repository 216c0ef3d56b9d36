// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"strings"
	"testing"

	"lateral/internal/base/invariant"
)

// Every build detects each violation when its check is called directly. Builds with invariants enabled also detect it
// during normal calls.
func TestInvariants(t *testing.T) {
	for want, c := range map[string]struct{ fault, check, call func(*openGroup) }{
		"without the gate": {
			fault: func(x *openGroup) { x.commandLock.Unlock() },
			check: func(x *openGroup) { x.Executor.checkGroup(true) },
			call:  func(x *openGroup) { x.Executor.End() },
		},
		"after its end": {
			fault: func(x *openGroup) { x.Executor.Suspend() },
			check: func(x *openGroup) { x.Executor.checkGroup(true) },
			call:  func(x *openGroup) { x.Executor.End() },
		},
		"outside a term": {
			fault: func(x *openGroup) { x.Executor.group.term = nil },
			check: func(x *openGroup) { x.request.checkAnswer() },
			call:  func(x *openGroup) { x.request.Answer(nil) },
		},
		"answered twice": {
			fault: func(x *openGroup) { x.request.Answer(nil) },
			check: func(x *openGroup) { x.request.checkAnswer() },
			call:  func(x *openGroup) { x.request.Answer(nil) },
		},
		"differs from the term": {
			fault: func(x *openGroup) { x.term.Store(nil) },
			check: func(x *openGroup) { x.checkRole() }, // reconcile would start a new term before checking
		},
		"without a view": {
			fault: func(x *openGroup) { x.view.Store(nil) },
			check: func(x *openGroup) { x.checkRole() },
		},
		"left more often": {
			fault: func(x *openGroup) { x.Executor.End(); x.Executor.Leave() },
			check: func(x *openGroup) { x.checkRole() },
			call:  func(x *openGroup) { x.reconcile() },
		},
	} {
		finders := []func(*openGroup){c.check}
		if invariant.Enabled && c.call != nil {
			finders = append(finders, c.call)
		}
		for _, find := range finders {
			x := newOpenGroup()
			c.check(x)
			c.fault(x)
			if got := invariant.Catch(func() { find(x) }); !strings.Contains(string(got), want) {
				t.Errorf("got the violation %q, want %q", string(got), want)
			}
		}
	}
}

// An openGroup is a primary that holds the command lock and has begun an atomic group of writes for a request.
type openGroup struct {
	*Replicator
	request *Request
}

func newOpenGroup() *openGroup {
	o := newHost(nil, nil)
	o.commandLock.Lock()
	o.Executor.Begin()
	return &openGroup{o, &Request{executor: &o.Executor}}
}

func TestGroupsDoNotNest(t *testing.T) {
	o := newOpenGroup()
	begin := func() { o.Executor.checkGroup(false) }
	if invariant.Enabled {
		begin = o.Executor.Begin
	}
	if invariant.Catch(begin) == "" {
		t.Error("a group begins within another")
	}
}
