// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"lateral/cache"
)

// watchers watch the regions once WatchEvents has been called. Before that, they cost writers nothing.
//
// As in Redis, the events of a session's write are handled before its reply is sent
// (Session.SettleEvents). The goroutine of each region therefore only handles the events of peers,
// of other APIs and of expiry.
type watchers struct {
	all       atomic.Pointer[[]*regionWatcher] // by Region.Number; nil: no region is watched
	unstarted chan *regionWatcher              // for Run; has room for every region
}

// A regionWatcher has the events of one region.
type regionWatcher struct {
	region *Region
	events watcher
	mu     sync.Mutex // held while events are taken and handled, which keeps them in order
}

// A watcher is a cache.Watcher on which one goroutine may wait for events while others take them.
type watcher interface {
	cache.Watcher
	Wait(ctx context.Context) error
}

// watcherRoom is how many events of a region may be queued. More become one event of the kind Missed.
const watcherRoom = 1 << 16

// WatchingEvents reports whether WatchEvents has succeeded.
func (k *Keyspace) WatchingEvents() bool { return k.watchers.all.Load() != nil }

// WatchEvents starts to watch all regions. Every change that begins after it returns is reported.
func (k *Keyspace) WatchEvents() error {
	if k.WatchingEvents() {
		return nil
	}
	home := k.home
	home.opening.Lock()
	defer home.opening.Unlock()
	return home.watchLocked(home.open.Load().all)
}

// watchLocked watches those of the regions that are not watched yet: all of them, or none.
func (k *Keyspace) watchLocked(regions Regions) error {
	var watched, added []*regionWatcher
	if all := k.watchers.all.Load(); all != nil {
		watched = *all
	}
	for _, r := range regions[len(watched):] {
		w, err := watch(r)
		if err != nil {
			for _, other := range added {
				other.events.Close()
			}
			return err
		}
		added = append(added, w)
	}
	for _, w := range added {
		k.watchers.unstarted <- w
	}
	all := slices.Concat(watched, added)
	k.watchers.all.Store(&all)
	if k.config.Order != nil {
		k.config.Order.ReadNotes(k.readNote)
	}
	return nil
}

func watch(r *Region) (*regionWatcher, error) {
	plain, err := r.Watch(watcherRoom)
	if err != nil {
		return nil, err
	}
	events, ok := plain.(watcher)
	if !ok {
		plain.Close()
		return nil, fmt.Errorf("region %s: its watcher does not support waiting", r.Name())
	}
	return &regionWatcher{region: r, events: events}, nil
}

// Run handles the events of all watched regions, and serves blocked reads, until ctx ends.
func (k *Keyspace) Run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	for {
		select {
		case w := <-k.watchers.unstarted:
			running.Go(func() {
				defer w.events.Close()
				for w.events.Wait(ctx) == nil {
					k.handleEvents(w)
				}
			})
		case <-k.waiters.wake: // a pop that was forwarded has no goroutine of its own
			k.serveWaiters()
		case <-ctx.Done():
			return
		}
	}
}

// Settle returns when all events of a region up to now have been handled.
func (k *Keyspace) Settle(r *Region) {
	if all := k.watchers.all.Load(); all != nil {
		k.handleEvents((*all)[r.Number])
	}
}

// handleEvents handles the queued events. Those that arrive meanwhile belong to changes that began
// later.
func (k *Keyspace) handleEvents(w *regionWatcher) {
	w.mu.Lock()
	defer w.mu.Unlock()
	events, err := w.events.Next(cancelled)
	if err != nil { // there are none
		return
	}
	if k.config.OnEvents != nil {
		k.config.OnEvents(w.region, events)
	}
	k.waiters.noteEvents(w.region, events)
}
