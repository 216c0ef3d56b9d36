// SPDX-License-Identifier: Apache-2.0

//go:build ci

package oneserver

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/redis/go-redis/v9"
)

// A History records the calls of all clients, grouped by object. All calls are timed with the same
// monotonic clock.
type History struct {
	began time.Time

	mu      sync.Mutex
	calls   map[string][]porcupine.Operation
	inDoubt int
}

// NewHistory returns a history without calls.
func NewHistory() *History {
	return &History{began: time.Now(), calls: map[string][]porcupine.Operation{}}
}

// Call sends a request and records its reply. If a write fails but may have been executed, Call
// records it as "in doubt", meaning that its outcome is unknown.
func (h *History) Call(ctx context.Context, c *redis.Client, w Request) error {
	began := time.Now()
	reply, err := w.send(ctx, c)
	if err == nil {
		h.add(w, began, reply)
	} else if w.Kind < ReadCounter && mayHaveRun(err) {
		h.addInDoubt(w, began)
	}
	return err
}

func (h *History) add(w Request, began time.Time, reply answer) {
	op := porcupine.Operation{Input: w, Output: reply, Call: int64(began.Sub(h.began)), Return: int64(time.Since(h.began))}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.calls[objects[w.Kind]] = append(h.calls[objects[w.Kind]], op)
}

// addInDoubt records a write whose outcome is unknown. The write may take effect at any time until
// the next call of EndDoubts.
func (h *History) addInDoubt(w Request, began time.Time) {
	op := porcupine.Operation{Input: w, Call: int64(began.Sub(h.began)), Return: math.MaxInt64}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.calls[objects[w.Kind]] = append(h.calls[objects[w.Kind]], op)
	h.inDoubt++
}

// EndDoubts records that the cluster has recovered. A write that is in doubt must not take effect
// after this point.
func (h *History) EndDoubts() {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := int64(time.Since(h.began))
	for _, calls := range h.calls {
		for i := range calls {
			calls[i].Return = min(calls[i].Return, now)
		}
	}
}

// Check fails the test unless the recorded calls are linearizable. It returns the total number of
// calls and the number of writes in doubt. No call may be in progress.
func (h *History) Check(t testing.TB) (total, inDoubt int) {
	t.Helper()
	for object, calls := range h.calls {
		total += len(calls)
		slices.SortFunc(calls, func(a, b porcupine.Operation) int { return cmp.Compare(a.Call, b.Call) })
		result, info := porcupine.CheckOperationsVerbose(model, calls, 5*time.Minute)
		if result != porcupine.Ok {
			t.Errorf("the calls to the %s are not linearizable (%s) near these:\n%s", object, result, h.nearConflict(calls, info))
		}
	}
	return total, h.inDoubt
}

// nearConflict formats the calls near the point where the checker got stuck, which is the end of
// the longest partial linearization that it found.
func (h *History) nearConflict(calls []porcupine.Operation, info porcupine.LinearizationInfo) string {
	longest := 0
	for _, order := range info.PartialLinearizations()[0] {
		longest = max(longest, len(order))
	}
	var list strings.Builder
	for _, op := range calls[max(longest-15, 0):min(longest+15, len(calls))] {
		began := h.began.Add(time.Duration(op.Call)).UTC().Format("15:04:05.000000")
		fmt.Fprintf(&list, "%s, for %v: %+v: %+v\n", began, time.Duration(op.Return-op.Call), op.Input, op.Output)
	}
	return list.String()
}
