// SPDX-License-Identifier: Apache-2.0

package bulkload

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
)

// holdsWith returns a Holds whose peers give fixed answers, and a flag that is true while a region is held.
func holdsWith(silent int, answers ...string) (_ *Holds, held *bool) {
	held = new(bool)
	return NewHolds(Config{
		IsInView: func(cache.NodeID) bool { return false },
		Ask:      func(context.Context, string) ([]string, int) { return answers, silent },
		Hold:     func(regions []string, _ bool) { *held = len(regions) > 0 },
		Report:   func([]string, bool) Report { return Report{} },
	}), held
}

const holdRequest = `{"owner":1,"regions":["A"]}`

func TestLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, held := holdsWith(0)
		for i, step := range []struct {
			question string
			then     time.Duration
			held     bool
		}{
			{holdRequest, LeaseTime, true},
			{holdRequest, LeaseTime, true},
			{`{"owner":2,"release":true}`, 0, true},
			{`{"owner":2,"regions":["A"]}`, 1, false},
			{holdRequest, 0, true},
			{`{"owner":1,"open":["A"],"round":1}`, 0, false},
			{holdRequest, 0, false}, // a delayed renewal
			{`{"owner":1,"regions":["A"],"round":2}`, 0, true},
			{`{"owner":1,"release":true}`, 0, false},
			{holdRequest, 0, false},
		} {
			h.Answer(step.question)
			time.Sleep(step.then)
			h.expire()
			if *held != step.held {
				t.Errorf("step %d: held is %v, want %v", i, *held, step.held)
			}
		}
	})
}

func TestRepeatedQuestionAwaitsRunningCommands(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, _ := holdsWith(0)
		commandsEnd, answers := make(chan struct{}), make(chan string, 2)
		h.SetDrain(func() { <-commandsEnd })
		for range 2 {
			go func() { answers <- h.Answer(holdRequest) }()
		}
		synctest.Wait()
		early := len(answers)
		close(commandsEnd)
		synctest.Wait()
		if early != 0 || len(answers) != 2 {
			t.Errorf("%d answers while commands run, %d afterwards; want 0 and 2", early, len(answers))
		}
	})
}

func TestHoldIsOnAllNodesOrNone(t *testing.T) {
	h, held := holdsWith(0, `{"busy":true}`)
	if _, err := h.Acquire(t.Context(), []string{"A"}, true); !errors.Is(err, ErrBusy) || *held {
		t.Errorf("Acquire during another import = %v, held = %v; want ErrBusy, false", err, *held)
	}
	h, held = holdsWith(1)
	if _, err := h.Acquire(t.Context(), []string{"A"}, true); err == nil || *held {
		t.Errorf("Acquire with an unresponsive node = %v, held = %v; want an error, false", err, *held)
	}
	h, _ = holdsWith(0, "")
	if _, err := h.Acquire(t.Context(), []string{"A"}, true); err == nil {
		t.Error("Acquire with a node whose answer is unreadable succeeded, want an error")
	}
}

// A hold ends long before its lease if its owner has exited, or if the owner of keys that are built aside has left
// the view. A late renewal does not bring it back.
func TestHoldEndsWithItsOwner(t *testing.T) {
	const aside, inPlace = `{"owner":1,"regions":["A"],"process":7,"aside":true}`, `{"owner":1,"regions":["A"],"process":7}`
	for name, c := range map[string]struct {
		question              string
		leaves, exits, renews bool
		held                  bool
	}{
		"the owner stays in the view":       {question: aside, held: true},
		"the owner leaves":                  {question: aside, leaves: true},
		"the owner is only demoted":         {question: aside, leaves: true, renews: true, held: true},
		"a load in place is silent":         {question: inPlace, leaves: true, held: true},
		"the owner of a load in place dies": {question: inPlace, exits: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			h, held := holdsWith(0)
			var hasLeft atomic.Bool
			h.config.IsInView = func(cache.NodeID) bool { return !hasLeft.Load() }
			go h.Run(t.Context())
			h.Answer(c.question)
			hasLeft.Store(c.leaves)
			if c.exits {
				h.Exited(7)
			}
			for range 3 {
				time.Sleep(renewInterval)
				if c.renews {
					h.Answer(c.question)
				}
			}
			h.Answer(c.question)
			if *held != c.held {
				t.Errorf("%s: held is %t, want %t", name, *held, c.held)
			}
		})
	}
}
