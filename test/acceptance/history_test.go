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

type callKind int

const (
	increment     callKind = iota
	incrementPair          // two keys in a transaction
	swap                   // SET with GET
	lock
	unlock // by a script
	push   // by a script, unless the queue is full
	pop
	readCounter // this and the following change nothing
	readPair
	readRegister
	readLock
	readQueue
	callKinds
)

// objects says which kinds of calls share a state.
var objects = [callKinds]string{
	increment: "counter", incrementPair: "pair", swap: "register", lock: "lock", unlock: "lock", push: "queue", pop: "queue",
	readCounter: "counter", readPair: "pair", readRegister: "register", readLock: "lock", readQueue: "queue",
}

const (
	maxQueued    = 4
	unlockScript = `local owner = redis.call('GET', KEYS[1]); redis.call('DEL', KEYS[1]); return owner`
	pushScript   = `if redis.call('LLEN', KEYS[1]) < tonumber(ARGV[2]) then return redis.call('RPUSH', KEYS[1], ARGV[1]) end`
)

type callRequest struct {
	kind        callKind
	value, host string
}

// A callReply has the number or the text that a call has returned. Null is the zero value.
type callReply struct {
	number int64
	text   string
}

func (w callRequest) send(ctx context.Context, c *redis.Client) (reply callReply, err error) {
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
	case readCounter:
		reply.number, err = c.Get(ctx, key).Int64()
	case readPair:
		var pair struct {
			Left  int64 `redis:"left"`
			Right int64 `redis:"right"`
		}
		err = c.MGet(ctx, "left", "right").Scan(&pair)
		reply.number = pair.Left
		if pair.Left != pair.Right {
			err = wrong("it reads half a transaction: %+v", pair)
		}
	case readRegister, readLock:
		reply.text, err = c.Get(ctx, key).Result()
	case readQueue:
		items := c.LRange(ctx, key, 0, -1)
		reply.text, err = strings.Join(append(items.Val(), ""), " "), items.Err()
	}
	if err == redis.Nil {
		return callReply{}, nil
	}
	return reply, err
}

// An objectState is a count, or a value, or values that each end in a space.
type objectState struct {
	count int64
	text  string
}

// apply does what one Redis server would do.
func (w callRequest) apply(s objectState) (objectState, callReply) {
	switch w.kind {
	case increment, incrementPair:
		return objectState{count: s.count + 1}, callReply{number: s.count + 1}
	case swap:
		return objectState{text: w.value}, callReply{text: s.text}
	case lock:
		if s.text == "" {
			return objectState{text: w.value}, callReply{text: "OK"}
		}
	case unlock:
		return objectState{}, callReply{text: s.text}
	case push:
		if n := strings.Count(s.text, " "); n < maxQueued {
			return objectState{text: s.text + w.value + " "}, callReply{number: int64(n + 1)}
		}
	case pop:
		first, rest, _ := strings.Cut(s.text, " ")
		return objectState{text: rest}, callReply{text: first}
	default:
		return s, callReply{number: s.count, text: s.text}
	}
	return s, callReply{}
}

// oneServer is the model of one object. A write in doubt has no output, and may or may not have run.
var oneServer = (&porcupine.NondeterministicModel{
	Init: func() []any { return []any{objectState{}} },
	Step: func(state, input, output any) []any {
		next, reply := input.(callRequest).apply(state.(objectState))
		switch output {
		case nil:
			return []any{state, next}
		case reply:
			return []any{next}
		}
		return nil
	},
}).ToModel()

// A callHistory has the calls of all clients, by object. They share one monotonic clock.
type callHistory struct {
	began time.Time

	mu      sync.Mutex
	calls   map[string][]porcupine.Operation
	inDoubt int
}

func newCallHistory() *callHistory {
	return &callHistory{began: time.Now(), calls: map[string][]porcupine.Operation{}}
}

func (h *callHistory) add(w callRequest, began time.Time, reply callReply) {
	op := porcupine.Operation{Input: w, Output: reply, Call: int64(began.Sub(h.began)), Return: int64(time.Since(h.began))}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.calls[objects[w.kind]] = append(h.calls[objects[w.kind]], op)
}

// addInDoubt adds a write that may take effect until the next call of endDoubts.
func (h *callHistory) addInDoubt(w callRequest, began time.Time) {
	op := porcupine.Operation{Input: w, Call: int64(began.Sub(h.began)), Return: math.MaxInt64}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.calls[objects[w.kind]] = append(h.calls[objects[w.kind]], op)
	h.inDoubt++
}

// endDoubts is called when the cluster has recovered. A write in doubt must not run after that.
func (h *callHistory) endDoubts() {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := int64(time.Since(h.began))
	for _, calls := range h.calls {
		for i := range calls {
			calls[i].Return = min(calls[i].Return, now)
		}
	}
}

// check may be called when all clients have ended.
func (h *callHistory) check(t *testing.T) {
	t.Helper()
	total := 0
	for object, calls := range h.calls {
		total += len(calls)
		slices.SortFunc(calls, func(a, b porcupine.Operation) int { return cmp.Compare(a.Call, b.Call) })
		result, info := porcupine.CheckOperationsVerbose(oneServer, calls, 5*time.Minute)
		if result != porcupine.Ok {
			t.Errorf("the calls to the %s are not linearizable (%s) near these:\n%s", object, result, h.nearConflict(calls, info))
		}
	}
	t.Logf("%d calls, of which %d are in doubt", total, h.inDoubt)
}

// nearConflict lists the calls around the end of the longest order that the checker has found.
func (h *callHistory) nearConflict(calls []porcupine.Operation, info porcupine.LinearizationInfo) string {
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

func TestModelOfOneServer(t *testing.T) {
	type step struct {
		kind  callKind
		reply any
	}
	number := func(n int64) any { return callReply{number: n} }
	text := func(s string) any { return callReply{text: s} }
	for name, x := range map[string]struct {
		steps []step // in turn; each writes its index
		legal bool
	}{
		"a number given twice":          {[]step{{increment, number(1)}, {increment, number(1)}}, false},
		"an increment run twice":        {[]step{{increment, number(1)}, {increment, number(3)}}, false},
		"an increment in doubt has run": {[]step{{increment, nil}, {increment, number(2)}}, true},
		"an increment in doubt has not": {[]step{{increment, nil}, {increment, number(1)}}, true},
		"a stale read":                  {[]step{{increment, number(1)}, {readCounter, number(0)}}, false},
		"reads that go backwards":       {[]step{{increment, nil}, {readCounter, number(1)}, {readCounter, number(0)}}, false},
		"a lost value":                  {[]step{{swap, text("")}, {swap, text("0")}, {swap, text("0")}}, false},
		"a lock granted twice":          {[]step{{lock, text("OK")}, {lock, text("OK")}}, false},
		"a lock handed over":            {[]step{{lock, text("OK")}, {unlock, text("0")}, {lock, text("OK")}}, true},
		"a job taken twice":             {[]step{{push, number(1)}, {pop, text("0")}, {pop, text("0")}}, false},
		"a lost job":                    {[]step{{push, number(1)}, {pop, text("")}}, false},
		"jobs in order":                 {[]step{{push, number(1)}, {push, number(2)}, {pop, text("0")}}, true},
	} {
		var calls []porcupine.Operation
		for i, s := range x.steps {
			op := porcupine.Operation{Input: callRequest{kind: s.kind, value: fmt.Sprint(i)}, Output: s.reply, Call: int64(2 * i)}
			op.Return = op.Call + 1
			if s.reply == nil {
				op.Return = math.MaxInt64
			}
			calls = append(calls, op)
		}
		if got := porcupine.CheckOperations(oneServer, calls); got != x.legal {
			t.Errorf("%s: linearizable is %t", name, got)
		}
	}
}
