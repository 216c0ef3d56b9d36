// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/anishathalye/porcupine"
)

// notRun is the value of call.place for a write that is absent from the final ledger.
const notRun = -1

// isModelled reports whether a call is part of the history that is checked against redisObject.
func (o *call) isModelled() bool {
	switch {
	case o.refused(), o.kind == finish, o.kind == read && o.err != nil, o.place == notRun:
		return false
	}
	return o.isPage() || slices.Contains([]string{"count", "go", "ledger", "lock", "queue", "session", "bank", "jobs"}, o.object)
}

// operation converts the call for porcupine. An unanswered call may take effect at any later time,
// including after all other calls, which is the same as never.
func (o *call) operation() porcupine.Operation {
	op := porcupine.Operation{Input: o, Call: int64(o.began), Return: int64(o.ended)}
	if o.err != nil {
		op.Return = math.MaxInt64
	}
	return op
}

// redisObject models one key on a single Redis server. Its state is the value as text, or "" if the
// key does not exist.
var redisObject = porcupine.Model{
	Init: func() any { return "" },
	Step: func(state, input, _ any) (bool, any) {
		o := input.(*call)
		reply, next := o.applyTo(state.(string))
		if o.place > 0 {
			return countOf(reply) == o.place, next
		}
		return o.err != nil || o.result() == reply, next
	},
}

// result returns the part of the reply that the model predicts. For a read, that is the model's
// state.
func (o *call) result() string {
	reply := strings.TrimPrefix(strings.TrimPrefix(o.reply, "c:queue "), "OK ")
	if o.object != "queue" {
		reply, _, _ = strings.Cut(reply, " ")
	}
	if o.kind == read && (reply == "nil" || reply == "0") {
		return ""
	}
	return reply
}

// applyTo returns what a server would answer, and its next state.
func (o *call) applyTo(state string) (reply, next string) {
	gaveUp := o.reply == "nil" && o.mayGiveUp
	switch o.kind {
	case increment, incrementFrom:
		if o.kind == incrementFrom && (gaveUp || countOf(state) != countOf(o.seen)) {
			return "nil", state
		}
		next = strconv.Itoa(countOf(state) + 1)
		return next, next
	case withdraw:
		next = strconv.Itoa(countOf(state) - countOf(o.arg))
		return next, next
	case cachePage:
		return strconv.Itoa(pageSize + 1), o.arg
	case read:
		if o.isPage() && o.reply == "" {
			return "", ""
		}
	case create:
		return "OK", "1"
	case remove:
		return cmp.Or(state, "0"), ""
	case acquire:
		if state != "" {
			return "nil", state
		}
		return "OK", o.arg
	case release:
		if state != o.arg {
			return "0", state
		}
		return "1", ""
	case push:
		next = strings.TrimSpace(state + " " + o.arg)
		return strconv.Itoa(1 + strings.Count(next, " ")), next
	case steal, pop, blockingPop, claim:
		if state == "" || (o.waits > 0 && gaveUp) {
			return "nil", state
		}
		reply, next, _ = strings.Cut(state, " ")
		return reply, next
	}
	return state, state
}
