// SPDX-License-Identifier: Apache-2.0

//go:build ci

// Package oneserver checks that a cluster behaves like a single Redis server. Clients on several
// hosts race to use a counter, a pair of counters, a register, a lock and a queue. A History
// records their calls and checks that they are linearizable.
package oneserver

import (
	"context"
	"math/rand/v2"
	"strings"

	"github.com/anishathalye/porcupine"
	"github.com/redis/go-redis/v9"
)

// A Kind is a type of request: a command, a transaction or a script.
type Kind int

const (
	Increment     Kind = iota
	IncrementPair      // increments two keys in one transaction
	Swap               // SET with GET
	Lock
	Unlock // runs as a script
	Push   // runs as a script; does nothing if the queue is full
	Pop
	ReadCounter // this kind and all later kinds are read-only
	ReadPair
	ReadRegister
	ReadLock
	ReadQueue
	Kinds
)

// AnyWrite returns a random Kind that may change a key.
func AnyWrite(rnd *rand.Rand) Kind { return Kind(rnd.IntN(int(ReadCounter))) }

// AnyRead returns a random read-only Kind.
func AnyRead(rnd *rand.Rand) Kind { return ReadCounter + Kind(rnd.IntN(int(Kinds-ReadCounter))) }

// objects maps each Kind to the object that it operates on. The calls to each object are checked
// separately.
var objects = [Kinds]string{
	Increment: "counter", IncrementPair: "pair", Swap: "register", Lock: "lock", Unlock: "lock", Push: "queue", Pop: "queue",
	ReadCounter: "counter", ReadPair: "pair", ReadRegister: "register", ReadLock: "lock", ReadQueue: "queue",
}

// Keys lists all keys that requests use. None of them may exist when a History starts.
var Keys = []string{"counter", "left", "right", "register", "lock", "queue"}

const (
	maxQueued    = 4
	unlockScript = `local owner = redis.call('GET', KEYS[1]); redis.call('DEL', KEYS[1]); return owner`
	pushScript   = `if redis.call('LLEN', KEYS[1]) < tonumber(ARGV[2]) then return redis.call('RPUSH', KEYS[1], ARGV[1]) end`
)

// A Request is one call of a client.
type Request struct {
	Kind        Kind
	Value, Host string // each written value is unique
}

// An answer holds the number or text that a call returned. A null reply is the zero value.
type answer struct {
	number int64
	text   string
}

// send runs the request and returns its reply. If the reply shows that a transaction was not
// atomic, send returns an error from Wrong.
func (w Request) send(ctx context.Context, c *redis.Client) (reply answer, err error) {
	key := objects[w.Kind]
	switch w.Kind {
	case Increment:
		reply.number, err = c.Incr(ctx, key).Result()
	case IncrementPair:
		tx := c.TxPipeline()
		left, right := tx.Incr(ctx, "left"), tx.Incr(ctx, "right")
		_, err = tx.Exec(ctx)
		reply.number = left.Val()
		if err == nil && left.Val() != right.Val() {
			err = Wrong("a transaction has counted to %d and %d", left.Val(), right.Val())
		}
	case Swap:
		reply.text, err = c.Do(ctx, "SET", key, w.Value, "GET").Text()
	case Lock:
		reply.text, err = c.Do(ctx, "SET", key, w.Value, "NX").Text()
	case Unlock:
		reply.text, err = c.Eval(ctx, unlockScript, []string{key}).Text()
	case Push:
		reply.number, err = c.Eval(ctx, pushScript, []string{key}, w.Value, maxQueued).Int64()
	case Pop:
		reply.text, err = c.LPop(ctx, key).Result()
	case ReadCounter:
		reply.number, err = c.Get(ctx, key).Int64()
	case ReadPair:
		var pair struct {
			Left  int64 `redis:"left"`
			Right int64 `redis:"right"`
		}
		err = c.MGet(ctx, "left", "right").Scan(&pair)
		reply.number = pair.Left
		if pair.Left != pair.Right {
			err = Wrong("it reads half a transaction: %+v", pair)
		}
	case ReadRegister, ReadLock:
		reply.text, err = c.Get(ctx, key).Result()
	case ReadQueue:
		items := c.LRange(ctx, key, 0, -1)
		reply.text, err = strings.Join(append(items.Val(), ""), " "), items.Err()
	}
	if err == redis.Nil {
		return answer{}, nil
	}
	return reply, err
}

// An objectState is the state of one object in the model. Counters use count. The register and the
// lock keep their value in text, and the queue keeps its items there, each followed by a space.
type objectState struct {
	count int64
	text  string
}

// apply returns the next state and the reply that a single Redis server would produce for the
// request.
func (w Request) apply(s objectState) (objectState, answer) {
	switch w.Kind {
	case Increment, IncrementPair:
		return objectState{count: s.count + 1}, answer{number: s.count + 1}
	case Swap:
		return objectState{text: w.Value}, answer{text: s.text}
	case Lock:
		if s.text == "" {
			return objectState{text: w.Value}, answer{text: "OK"}
		}
	case Unlock:
		return objectState{}, answer{text: s.text}
	case Push:
		if n := strings.Count(s.text, " "); n < maxQueued {
			return objectState{text: s.text + w.Value + " "}, answer{number: int64(n + 1)}
		}
	case Pop:
		first, rest, _ := strings.Cut(s.text, " ")
		return objectState{text: rest}, answer{text: first}
	default:
		return s, answer{number: s.count, text: s.text}
	}
	return s, answer{}
}

// model is the Porcupine model of one object. A write whose outcome is unknown has a nil output,
// and the model allows both that it ran and that it did not.
var model = (&porcupine.NondeterministicModel{
	Init: func() []any { return []any{objectState{}} },
	Step: func(state, input, output any) []any {
		next, reply := input.(Request).apply(state.(objectState))
		switch output {
		case nil:
			return []any{state, next}
		case reply:
			return []any{next}
		}
		return nil
	},
}).ToModel()
