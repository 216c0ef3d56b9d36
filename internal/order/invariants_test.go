// SPDX-License-Identifier: Apache-2.0

package order

import (
	"strings"
	"testing"

	"lateral/internal/invariant"
)

// Each fault is found by its check in every build, and in a checking build by an ordinary call too.
func TestInvariants(t *testing.T) {
	for want, c := range map[string]struct{ fault, check, call func(*openGroup) }{
		"without the gate": {
			fault: func(x *openGroup) { x.gate.Unlock() },
			check: func(x *openGroup) { x.checkGroup(true) },
			call:  func(x *openGroup) { x.End() },
		},
		"after its end": {
			fault: func(x *openGroup) { x.Suspend() },
			check: func(x *openGroup) { x.checkGroup(true) },
			call:  func(x *openGroup) { x.End() },
		},
		"outside a term": {
			fault: func(x *openGroup) { x.group.term = nil },
			check: func(x *openGroup) { x.request.checkAnswer() },
			call:  func(x *openGroup) { x.request.Answer(nil) },
		},
		"answered twice": {
			fault: func(x *openGroup) { x.request.Answer(nil) },
			check: func(x *openGroup) { x.request.checkAnswer() },
			call:  func(x *openGroup) { x.request.Answer(nil) },
		},
		"falls from 10 to 9": {
			fault: func(x *openGroup) { x.commits = []commit{{position: 10}} },
			check: func(x *openGroup) { x.checkPosition(9) },
			call:  func(x *openGroup) { x.Term().Commit(nil) },
		},
		"before it is committed": {
			fault: func(x *openGroup) { x.members[2].counted = Progress{Awaited: true, Acked: 8} },
			check: func(x *openGroup) { x.checkCommitted(&commit{position: 9}) },
		},
		"before it is applied": {
			fault: func(x *openGroup) { x.members[2].peer = laggard{} },
			check: func(x *openGroup) { (&Call{attempt: attempt{to: x.members[2], position: 9}}).checkApplied() },
		},
		"differs from the term": {
			fault: func(x *openGroup) { x.term.Store(nil) },
			check: func(x *openGroup) { x.checkRole() },
			call:  func(x *openGroup) { x.review() },
		},
		"no full copy": {
			fault: func(x *openGroup) { x.state.Fitness = Unloaded },
			check: func(x *openGroup) { x.checkRole() },
		},
		"left more often": {
			fault: func(x *openGroup) { x.End(); x.Leave() },
			check: func(x *openGroup) { x.checkRole() },
			call:  func(x *openGroup) { x.review() },
		},
	} {
		finders := []func(*openGroup){c.check}
		if invariant.Enabled && c.call != nil {
			finders = append(finders, c.call)
		}
		for _, find := range finders {
			x := newOpenGroup(t)
			c.check(x)
			c.fault(x)
			if got := invariant.Catch(func() { find(x) }); !strings.Contains(string(got), want) {
				t.Errorf("got the violation %q, want %q", string(got), want)
			}
		}
	}
}

// An openGroup is a primary that runs a request.
type openGroup struct {
	*Order
	request *Request
}

func newOpenGroup(t *testing.T) *openGroup {
	o := actingWithFollower(t, fakePeer{2})
	o.gate.Lock()
	o.Begin()
	return &openGroup{o, &Request{order: o}}
}

func TestGroupsDoNotNest(t *testing.T) {
	o := newOpenGroup(t)
	begin := func() { o.checkGroup(false) }
	if invariant.Enabled {
		begin = o.Begin
	}
	if invariant.Catch(begin) == "" {
		t.Error("a group begins within another")
	}
}
