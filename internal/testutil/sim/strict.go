// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"fmt"
	"math"

	"github.com/anishathalye/porcupine"
)

// checkStrict checks that the reads of a strict region and the updates of its source are
// linearizable, with each key as a register of versions.
//
// Keys changed by a "change" step, which updates the source and then removes the key separately,
// get a weaker check. Some nodes may see the new version before others, but no node may serve an
// older version after the removal has returned.
func (c *cluster) checkStrict() {
	c.mu.Lock()
	defer c.mu.Unlock()
	histories := map[string][]porcupine.Operation{}
	byHand := map[string]bool{}
	for _, u := range c.ops {
		if u.Verb != "change" || u.region() != "Str" {
			continue
		}
		byHand[u.key()] = true
		for _, o := range c.ops {
			if o.region() == "Str" && o.key() == u.key() && o.found && o.done && o.err == nil && u.done && u.err == nil && o.call > u.ret && o.version < u.version {
				c.reportViolationLocked("strict: served after its removal: %s, after %s", o, u)
			}
		}
	}
	for i, o := range c.ops {
		op := porcupine.Operation{ClientId: i, Input: o, Call: int64(o.call), Output: o, Return: int64(o.ret)}
		switch {
		case o.region() != "Str" || byHand[o.key()]:
			continue
		case o.Verb == "update" && o.version == 0, o.Verb != "update" && (!o.done || o.err != nil || !o.found):
			continue // it changed nothing, or learned nothing
		case o.Verb == "update" && (!o.done || o.err != nil):
			op.Return = math.MaxInt64 // after a failed update, the old version may still be served
		}
		histories[o.key()] = append(histories[o.key()], op)
	}
	for key, h := range histories {
		if err := checkLinearizable(register, h, maxSearch); err != nil {
			said := ""
			for _, op := range h {
				said += fmt.Sprintf("\n    %s", op.Input)
			}
			c.reportViolationLocked("strict: what was served of %s: %v:%s", key, err, said)
		}
	}
}

// register holds the version of one key.
var register = porcupine.Model{
	Init: func() any { return uint64(0) },
	Step: func(state, _, output any) (bool, any) {
		o := output.(*Op)
		if o.Verb == "update" {
			return true, o.version
		}
		return state.(uint64) == o.version, state
	},
	DescribeOperation: func(input, _ any) string { return input.(*Op).String() },
}
