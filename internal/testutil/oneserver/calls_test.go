// SPDX-License-Identifier: Apache-2.0

//go:build ci

package oneserver

import (
	"fmt"
	"math"
	"testing"

	"github.com/anishathalye/porcupine"
)

func TestModelOfOneServer(t *testing.T) {
	type step struct {
		kind  Kind
		reply any
	}
	number := func(n int64) any { return answer{number: n} }
	text := func(s string) any { return answer{text: s} }
	for name, x := range map[string]struct {
		steps []step // run sequentially; a write uses its index as the value
		legal bool
	}{
		"a number given twice":          {[]step{{Increment, number(1)}, {Increment, number(1)}}, false},
		"an increment run twice":        {[]step{{Increment, number(1)}, {Increment, number(3)}}, false},
		"an increment in doubt has run": {[]step{{Increment, nil}, {Increment, number(2)}}, true},
		"an increment in doubt has not": {[]step{{Increment, nil}, {Increment, number(1)}}, true},
		"a stale read":                  {[]step{{Increment, number(1)}, {ReadCounter, number(0)}}, false},
		"reads that go backwards":       {[]step{{Increment, nil}, {ReadCounter, number(1)}, {ReadCounter, number(0)}}, false},
		"a lost value":                  {[]step{{Swap, text("")}, {Swap, text("0")}, {Swap, text("0")}}, false},
		"a lock granted twice":          {[]step{{Lock, text("OK")}, {Lock, text("OK")}}, false},
		"a lock handed over":            {[]step{{Lock, text("OK")}, {Unlock, text("0")}, {Lock, text("OK")}}, true},
		"a job taken twice":             {[]step{{Push, number(1)}, {Pop, text("0")}, {Pop, text("0")}}, false},
		"a lost job":                    {[]step{{Push, number(1)}, {Pop, text("")}}, false},
		"jobs in order":                 {[]step{{Push, number(1)}, {Push, number(2)}, {Pop, text("0")}}, true},
	} {
		var calls []porcupine.Operation
		for i, s := range x.steps {
			op := porcupine.Operation{Input: Request{Kind: s.kind, Value: fmt.Sprint(i)}, Output: s.reply, Call: int64(2 * i)}
			op.Return = op.Call + 1
			if s.reply == nil {
				op.Return = math.MaxInt64
			}
			calls = append(calls, op)
		}
		if got := porcupine.CheckOperations(model, calls); got != x.legal {
			t.Errorf("%s: linearizable is %t, want %t", name, got, x.legal)
		}
	}
}
