// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"lateral/cache"
)

// regionWatchers watch the regions, once a client tracks keys or notifications are on. Before
// that, they cost writers nothing.
//
// Events are handled before the answer is sent, as in Redis: a write by a client reaches the
// clients that track the key, and the subscribers of its events, before the writer gets its
// answer (settle). The goroutine of each region therefore only handles events of peers and of
// expiry.
type regionWatchers struct {
	f    *Front
	open chan *regionWatcher // opened, run has not started their goroutines yet

	all atomic.Pointer[[]*regionWatcher] // by number of the region; nil: no region is watched
}

// A regionWatcher has the events of one region.
type regionWatcher struct {
	r  *region
	w  watcher
	mu sync.Mutex // held while events are taken and handled, which keeps them in order
}

// A watcher is a cache.Watcher on which one goroutine may wait for events while others take
// them.
type watcher interface {
	cache.Watcher
	Wait(ctx context.Context) error
}

// watcherRoom is how many events of a region may be queued. If there are more, clients that track
// keys are told to clear their caches.
const watcherRoom = 1 << 16

func (e *regionWatchers) init(f *Front) {
	e.f, e.open = f, make(chan *regionWatcher, len(f.c.Map)+len(f.c.OnDemand))
}

// listen starts to watch all regions. Every change that begins after it returns is reported.
func (e *regionWatchers) listen() error {
	if e.all.Load() != nil {
		return nil
	}
	e.f.opening.Lock()
	defer e.f.opening.Unlock()
	return e.extend(e.f.regions())
}

// extend watches those of the regions that are not watched yet. Front.opening must be held.
func (e *regionWatchers) extend(regions []*region) error {
	var all []*regionWatcher
	if old := e.all.Load(); old != nil {
		all = slices.Clone(*old)
	}
	watched := len(all)
	for _, r := range regions[watched:] {
		in, err := r.Watch(watcherRoom)
		w, ok := in.(watcher)
		if err == nil && !ok {
			in.Close()
			err = fmt.Errorf("region %s: its watcher does not support waiting", r.Name())
		}
		if err != nil {
			for _, one := range all[watched:] {
				one.w.Close()
			}
			return err
		}
		all = append(all, &regionWatcher{r: r, w: w})
	}
	for _, one := range all[watched:] {
		e.open <- one
	}
	e.all.Store(&all)
	return nil
}

// run handles the events of all regions until ctx ends.
func (e *regionWatchers) run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		for {
			select {
			case one := <-e.open:
				g.Go(func() error {
					defer one.w.Close()
					for one.w.Wait(ctx) == nil {
						e.handOn(one)
					}
					return nil
				})
			case <-ctx.Done():
				return nil
			}
		}
	})
	return g.Wait()
}

// ended is a cancelled context: with it, Next does not block.
var ended = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

// settle returns when all events of a region up to now have been handled.
func (e *regionWatchers) settle(r *region) {
	if all := e.all.Load(); all != nil {
		e.handOn((*all)[r.number])
	}
}

// handOn handles the queued events. Events that arrive meanwhile belong to changes that began
// later.
func (e *regionWatchers) handOn(one *regionWatcher) {
	one.mu.Lock()
	defer one.mu.Unlock()
	events, err := one.w.Next(ended)
	if err != nil {
		return
	}
	e.f.tracking.heard(one.r, events)
	e.f.notify(one.r, events)
	e.f.waiters.heard(one.r, events)
}
