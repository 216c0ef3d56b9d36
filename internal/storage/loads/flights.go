// SPDX-License-Identifier: Apache-2.0

package loads

import (
	"context"
	"runtime/debug"
	"sync"

	"lateral/internal/base/cache"
)

// Flights deduplicates concurrent misses in one region, like singleflight: callers that miss the
// same key share one fetch, called a flight.
//
// A flight's key includes the Ticket, which changes with each invalidation. A caller that
// arrives after an invalidation thus never receives the result of a fetch that started before it.
type Flights struct {
	Failed func(value any, stack []byte) error // converts a loader's panic into the error that callers receive

	mu    sync.Mutex // guards byKey and flight.waiting; acquired before a shard lock
	byKey map[FlightKey]*flight
}

// A FlightKey says which callers may share a flight.
type FlightKey struct {
	Key    string
	Ticket Ticket
	// the flight may load from the data source, not only from peers and tiers
	FromSource bool

	Unique uint64 // a unique number if no other caller may share the flight, else 0
}

// A flight is one fetch in progress. Its result is written before done is closed.
type flight struct {
	done    chan struct{}
	waiting int
	stop    context.CancelFunc

	e        cache.Element
	found    bool
	err      error
	panicked bool // the load panicked, and err describes the panic
}

type loadFunc func(ctx context.Context) (cache.Element, bool, error)

// Join waits for the shared fetch (flight) with key k and returns its result. If there is none, it
// first calls peek, in case a flight has just cached the value. If that finds nothing, it starts a
// flight that runs the load function. A flight continues as long as any caller waits for it. Join
// returns cache.ErrClosed once the channel closed is closed.
func (f *Flights) Join(ctx context.Context, closed <-chan struct{}, k FlightKey, peek func() (cache.Element, bool), do loadFunc) (cache.Element, bool, error) {
	if err := ctx.Err(); err != nil {
		return cache.Element{}, false, err
	}
	f.mu.Lock()
	l := f.byKey[k]
	owner := l == nil
	if owner {
		if e, ok := peek(); ok {
			f.mu.Unlock()
			return e, true, nil
		}
		l = f.startLocked(ctx, k, do)
	}
	l.waiting++
	f.mu.Unlock()
	select {
	case <-l.done:
		// Re-raise a panic only in the caller that started the flight. The others get an error.
		if owner && l.panicked {
			panic(l.err)
		}
		return l.e, l.found, l.err
	case <-ctx.Done():
		f.stopWaiting(k, l)
		return cache.Element{}, false, ctx.Err()
	case <-closed:
		f.stopWaiting(k, l)
		return cache.Element{}, false, cache.ErrClosed
	}
}

func (f *Flights) startLocked(ctx context.Context, k FlightKey, do loadFunc) *flight {
	ctx, stop := context.WithCancel(context.WithoutCancel(ctx))
	l := &flight{done: make(chan struct{}), stop: stop}
	if f.byKey == nil {
		f.byKey = map[FlightKey]*flight{}
	}
	f.byKey[k] = l
	go f.run(ctx, k, l, do)
	return l
}

// run calls the load function and then completes the flight, even if that function panics or exits
// its goroutine.
func (f *Flights) run(ctx context.Context, k FlightKey, l *flight, do loadFunc) {
	returned := false
	defer func() {
		if !returned {
			value := recover()
			l.err, l.panicked = f.Failed(value, debug.Stack()), value != nil
		}
		f.mu.Lock()
		f.forgetLocked(k, l)
		f.mu.Unlock()
		l.stop()
		close(l.done)
	}()
	l.e, l.found, l.err = do(ctx)
	returned = true
}

// stopWaiting removes a caller from a flight. When the last caller leaves, the flight is cancelled,
// and the next miss starts a new one.
func (f *Flights) stopWaiting(k FlightKey, l *flight) {
	f.mu.Lock()
	defer f.mu.Unlock()
	l.waiting--
	if l.waiting == 0 {
		l.stop()
		f.forgetLocked(k, l)
	}
}

func (f *Flights) forgetLocked(k FlightKey, l *flight) {
	if f.byKey[k] == l {
		delete(f.byKey, k)
	}
}

// A Source loads a value from the application's data source. It also returns the source's version
// of the value, or 0 if there is none.
type Source = func(context.Context) (cache.Value, uint64, error)
