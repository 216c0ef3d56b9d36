// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"fmt"
	"math"
	"slices"

	"github.com/anishathalye/porcupine"

	"lateral/internal/base/cache"
)

// checkSessions checks that the history of each session key is linearizable. This is guaranteed
// only for one client per key, without network faults, and if no more nodes terminate than Acks
// allows for. Keys with a single client begin with "s".
func (c *cluster) checkSessions() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.checkTakes()
	if !c.p.hasNoNetworkFaults() || c.ended() > c.p.survives() {
		return
	}
	histories := map[string][]porcupine.Operation{}
	for i, o := range c.ops {
		if !o.session() || o.unserved() {
			continue
		}
		ret := int64(o.ret)
		if !o.done || o.err != nil {
			ret = math.MaxInt64
		}
		histories[o.key()] = append(histories[o.key()], porcupine.Operation{ClientId: i, Input: o, Call: int64(o.call), Output: o, Return: ret})
	}
	for key, h := range histories {
		if err := checkLinearizable(sessionModel, h, maxSearch); err != nil {
			said := ""
			for _, op := range h {
				said += fmt.Sprintf("\n    %s", op.Input)
			}
			c.reportViolationLocked("sessions: what the client of %s was told: %v:%s", key, err, said)
		}
	}
}

// hasNoNetworkFaults reports whether the plan is free of broken links, slow readers and wrong
// clocks.
func (p *Plan) hasNoNetworkFaults() bool {
	return !slices.ContainsFunc(p.Steps, func(s Step) bool {
		switch s.Verb {
		case "part", "block", "reset", "slow", "skew", "hole", "own", "spread": // moving the floating address breaks its connections
			return true
		}
		return false
	})
}

// sessionModel is a register whose state is the list of values that a read may return. An
// unacknowledged write may or may not be visible to each read, until the next acknowledged write.
var sessionModel = porcupine.Model{
	Init: func() any { return "|" },
	Step: func(state, input, output any) (bool, any) {
		may, o := state.(string), output.(*Op)
		switch {
		case o.Verb == "get" && (!o.done || o.err != nil):
			return true, may
		case o.Verb == "get":
			return contains(may, o.value), may
		}
		value := ""
		if o.Verb == "put" {
			value = o.value
		}
		if !o.done || o.err != nil {
			return true, may + value + "|"
		}
		return true, value + "|"
	},
	DescribeOperation: func(input, _ any) string { return input.(*Op).String() },
}

// contains looks for a value in a list of values that each end in "|".
func contains(list, value string) bool {
	for len(list) > 0 {
		i := 0
		for list[i] != '|' {
			i++
		}
		if list[:i] == value {
			return true
		}
		list = list[i+1:]
	}
	return false
}

// ended counts the incarnations that have terminated.
func (c *cluster) ended() (n int) {
	for _, l := range c.lives {
		if l.ended != 0 {
			n++
		}
	}
	return n
}

// survives returns how many node failures an acknowledged write in region Ses must survive.
func (p *Plan) survives() int {
	if a, err := cache.ParseAcks(p.Set.Acks); err == nil && a > 0 {
		return int(a)
	}
	return 1
}

// checkTakes checks that no value was taken twice.
func (c *cluster) checkTakes() {
	by := map[cache.Stamp]*Op{}
	for _, o := range c.ops {
		if o.Verb != "take" || !o.found || o.err != nil {
			continue
		}
		if first := by[o.stamp]; first != nil {
			c.reportViolationLocked("take: two have taken the same: %s, and %s", first, o)
		}
		by[o.stamp] = o
	}
}
