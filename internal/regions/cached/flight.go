// SPDX-License-Identifier: Apache-2.0

package cached

import (
	"context"
	"runtime/debug"
	"sync"

	"lateral/cache"
	"lateral/internal/regions/region"
)

// Flights are the misses of one region that are under way: one per key, for all callers.
//
// They differ by ticket, too: a caller that asks after an invalidation must not get what was
// asked for before it.
type Flights struct {
	Failed func(value any, stack []byte) error // see Config.LoaderFailed

	mu    sync.Mutex // guards what follows, and flight.waiting; taken before an element's lock
	byKey map[flightKey]*flight
}

type flightKey struct {
	key  string
	t    region.Ticket
	load bool // from the source; else from the auxiliaries only

	unique uint64 // a number of its own, where no other caller may join; else 0
}

// A flight is one miss. Its result is written before done is closed.
type flight struct {
	done    chan struct{}
	waiting int
	stop    context.CancelFunc

	e        cache.Element
	found    bool
	err      error
	panicked bool // then err says so
}

type loadFunc func(ctx context.Context) (cache.Element, bool, error)

// join waits for the flight of k, starting it with do if there is none, unless peek finds by
// then what a flight before has left. The work goes on for as long as a caller waits for it;
// closed ends all waiting.
func (f *Flights) join(ctx context.Context, closed <-chan struct{}, k flightKey, peek func() (cache.Element, bool), do loadFunc) (cache.Element, bool, error) {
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

func (f *Flights) startLocked(ctx context.Context, k flightKey, do loadFunc) *flight {
	ctx, stop := context.WithCancel(context.WithoutCancel(ctx))
	l := &flight{done: make(chan struct{}), stop: stop}
	if f.byKey == nil {
		f.byKey = map[flightKey]*flight{}
	}
	f.byKey[k] = l
	go f.run(ctx, k, l, do)
	return l
}

// run does the work, whatever becomes of it.
func (f *Flights) run(ctx context.Context, k flightKey, l *flight, do loadFunc) {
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

// stopWaiting is called when a caller stops waiting. The work is cancelled when the last one does,
// and the next caller starts it again.
func (f *Flights) stopWaiting(k flightKey, l *flight) {
	f.mu.Lock()
	defer f.mu.Unlock()
	l.waiting--
	if l.waiting == 0 {
		l.stop()
		f.forgetLocked(k, l)
	}
}

func (f *Flights) forgetLocked(k flightKey, l *flight) {
	if f.byKey[k] == l {
		delete(f.byKey, k)
	}
}
