// SPDX-License-Identifier: Apache-2.0

//go:build linux

package acceptance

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

type writeKind int

const (
	increment     writeKind = iota
	incrementPair           // two keys in a transaction
	swap                    // SET with GET
	lock
	unlock // by a script
	push   // by a script, unless the queue is full
	pop
	writeKinds
)

// objects says which kinds of writes share a state.
var objects = [writeKinds]string{
	increment: "counter", incrementPair: "pair", swap: "register", lock: "lock", unlock: "lock", push: "queue", pop: "queue",
}

const (
	maxQueued    = 4
	unlockScript = `local owner = redis.call('GET', KEYS[1]); redis.call('DEL', KEYS[1]); return owner`
	pushScript   = `if redis.call('LLEN', KEYS[1]) < tonumber(ARGV[2]) then return redis.call('RPUSH', KEYS[1], ARGV[1]) end`
)

type writeRequest struct {
	kind        writeKind
	value, host string
}

// A writeReply has the number or the text that a write has returned. Null is the zero value.
type writeReply struct {
	number int64
	text   string
}

func (w writeRequest) send(ctx context.Context, c *redis.Client) (reply writeReply, err error) {
	key := objects[w.kind]
	switch w.kind {
	case increment:
		reply.number, err = c.Incr(ctx, key).Result()
	case incrementPair:
		tx := c.TxPipeline()
		left, right := tx.Incr(ctx, "left"), tx.Incr(ctx, "right")
		_, err = tx.Exec(ctx)
		reply.number = left.Val()
		if err == nil && left.Val() != right.Val() {
			err = wrong("a transaction has counted to %d and %d", left.Val(), right.Val())
		}
	case swap:
		reply.text, err = c.Do(ctx, "SET", key, w.value, "GET").Text()
	case lock:
		reply.text, err = c.Do(ctx, "SET", key, w.value, "NX").Text()
	case unlock:
		reply.text, err = c.Eval(ctx, unlockScript, []string{key}).Text()
	case push:
		reply.number, err = c.Eval(ctx, pushScript, []string{key}, w.value, maxQueued).Int64()
	case pop:
		reply.text, err = c.LPop(ctx, key).Result()
	}
	if err == redis.Nil {
		return writeReply{}, nil
	}
	return reply, err
}

// An objectState is a count, or a value, or values that each end in a space.
type objectState struct {
	count int64
	text  string
}

// apply does what one Redis server would do.
func (w writeRequest) apply(s objectState) (objectState, writeReply) {
	switch w.kind {
	case increment, incrementPair:
		return objectState{count: s.count + 1}, writeReply{number: s.count + 1}
	case swap:
		return objectState{text: w.value}, writeReply{text: s.text}
	case lock:
		if s.text == "" {
			return objectState{text: w.value}, writeReply{text: "OK"}
		}
	case unlock:
		return objectState{}, writeReply{text: s.text}
	case push:
		if n := strings.Count(s.text, " "); n < maxQueued {
			return objectState{text: s.text + w.value + " "}, writeReply{number: int64(n + 1)}
		}
	case pop:
		first, rest, _ := strings.Cut(s.text, " ")
		return objectState{text: rest}, writeReply{text: first}
	}
	return s, writeReply{}
}

// oneServer is the model of one object. A write in doubt has no output, and may have had any.
var oneServer = porcupine.Model{
	Init: func() any { return objectState{} },
	Step: func(state, input, output any) (bool, any) {
		next, reply := input.(writeRequest).apply(state.(objectState))
		return output == nil || output == reply, next
	},
}

// A writeHistory has the writes of all clients, by object. They share one monotonic clock.
type writeHistory struct {
	began time.Time

	mu      sync.Mutex
	writes  map[string][]porcupine.Operation
	highest [writeKinds]int64 // number in a reply
	inDoubt int
}

func newWriteHistory() *writeHistory {
	return &writeHistory{began: time.Now(), writes: map[string][]porcupine.Operation{}}
}

func (h *writeHistory) add(w writeRequest, began time.Time, reply writeReply) {
	op := porcupine.Operation{Input: w, Output: reply, Call: int64(began.Sub(h.began)), Return: int64(time.Since(h.began))}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.writes[objects[w.kind]] = append(h.writes[objects[w.kind]], op)
	h.highest[w.kind] = max(h.highest[w.kind], reply.number)
}

// addInDoubt adds a write that never returns. To have no effect is to take effect after all others.
func (h *writeHistory) addInDoubt(w writeRequest, began time.Time) {
	op := porcupine.Operation{Input: w, Call: int64(began.Sub(h.began)), Return: math.MaxInt64}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.writes[objects[w.kind]] = append(h.writes[objects[w.kind]], op)
	h.inDoubt++
}

func (h *writeHistory) acknowledged() (counter, pair int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.highest[increment], h.highest[incrementPair]
}

// check may be called when all clients have ended.
func (h *writeHistory) check(t *testing.T) {
	t.Helper()
	total := 0
	for object, writes := range h.writes {
		total += len(writes)
		slices.SortFunc(writes, func(a, b porcupine.Operation) int { return cmp.Compare(a.Call, b.Call) })
		result, info := porcupine.CheckOperationsVerbose(oneServer, writes, 5*time.Minute)
		if result != porcupine.Ok {
			t.Errorf("the writes to the %s are not linearizable (%s) near these:\n%s", object, result, h.nearConflict(writes, info))
		}
	}
	t.Logf("%d writes, of which %d are in doubt", total, h.inDoubt)
}

// nearConflict lists the writes around the end of the longest order that the checker has found.
func (h *writeHistory) nearConflict(writes []porcupine.Operation, info porcupine.LinearizationInfo) string {
	longest := 0
	for _, order := range info.PartialLinearizations()[0] {
		longest = max(longest, len(order))
	}
	var list strings.Builder
	for _, op := range writes[max(longest-15, 0):min(longest+15, len(writes))] {
		began := h.began.Add(time.Duration(op.Call)).UTC().Format("15:04:05.000000")
		fmt.Fprintf(&list, "%s, for %v: %+v: %+v\n", began, time.Duration(op.Return-op.Call), op.Input, op.Output)
	}
	return list.String()
}

func TestModelOfOneServer(t *testing.T) {
	type step struct {
		kind  writeKind
		reply any
	}
	number := func(n int64) any { return writeReply{number: n} }
	text := func(s string) any { return writeReply{text: s} }
	for name, x := range map[string]struct {
		steps []step // in turn; each writes its index
		legal bool
	}{
		"a number given twice":          {[]step{{increment, number(1)}, {increment, number(1)}}, false},
		"an increment run twice":        {[]step{{increment, number(1)}, {increment, number(3)}}, false},
		"an increment in doubt has run": {[]step{{increment, nil}, {increment, number(2)}}, true},
		"an increment in doubt has not": {[]step{{increment, nil}, {increment, number(1)}}, true},
		"a lost value":                  {[]step{{swap, text("")}, {swap, text("0")}, {swap, text("0")}}, false},
		"a lock granted twice":          {[]step{{lock, text("OK")}, {lock, text("OK")}}, false},
		"a lock handed over":            {[]step{{lock, text("OK")}, {unlock, text("0")}, {lock, text("OK")}}, true},
		"a job taken twice":             {[]step{{push, number(1)}, {pop, text("0")}, {pop, text("0")}}, false},
		"a lost job":                    {[]step{{push, number(1)}, {pop, text("")}}, false},
		"jobs in order":                 {[]step{{push, number(1)}, {push, number(2)}, {pop, text("0")}}, true},
	} {
		var writes []porcupine.Operation
		for i, s := range x.steps {
			op := porcupine.Operation{Input: writeRequest{kind: s.kind, value: fmt.Sprint(i)}, Output: s.reply, Call: int64(2 * i)}
			op.Return = op.Call + 1
			if s.reply == nil {
				op.Return = math.MaxInt64
			}
			writes = append(writes, op)
		}
		if got := porcupine.CheckOperations(oneServer, writes); got != x.legal {
			t.Errorf("%s: linearizable is %t", name, got)
		}
	}
}
