// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"lateral/cache"
	"lateral/internal/storage/store"
)

// regionWatchers watch the regions while a client depends on their events. Otherwise they cost writers nothing.
//
// As in Redis, the events of a session's write are handled before its reply is sent
// (Session.SettleEvents). The goroutine of each region therefore only handles the events of peers,
// of other APIs and of expiry.
type regionWatchers struct {
	wanted   store.Interest // by the server; guarded by Keyspace.opening
	blocking bool           // a read has blocked on a region without Memory, and learns of writes by its events; likewise
	writes   atomic.Bool    // writes to some region are watched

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
	Take() []cache.Event
	SetInterest(store.Interest)
}

// watcherQueueSize is how many events of a region may be queued. More become one event of the kind Missed.
const watcherQueueSize = 1 << 16

// WatchingEvents reports whether the writes of a session have events to settle.
func (k *Keyspace) WatchingEvents() bool { return k.watchers.writes.Load() }

// An Interest says which events the clients of a server depend on.
type Interest struct {
	Losses  bool // keys that expire or are evicted
	Writes  bool // and all other changes
	Names   bool // with the results of Events
	Callers bool // with what Session.Caused needs
}

// WatchEvents has Config.OnEvents called for every change of an interest that begins after it returns, until the next call.
func (k *Keyspace) WatchEvents(i Interest) error {
	home := k.home
	home.opening.Lock()
	defer home.opening.Unlock()
	k.watchers.wanted = store.None
	if i.Writes {
		k.watchers.wanted = store.Keys
	} else if i.Losses {
		k.watchers.wanted = store.Losses
	}
	k.events.enabled.Store(i.Names)
	if o := k.config.Replicator; o != nil && (i.Names || i.Callers) {
		o.Notes.ReadNotes(home.ReadNote)
	} else if o != nil {
		o.Notes.ReadNotes(nil)
	}
	return home.watchLocked(home.open.Load().all)
}

// watchForBlockedReads watches the regions without Memory for good.
func (k *Keyspace) watchForBlockedReads() error {
	home := k.home
	home.opening.Lock()
	defer home.opening.Unlock()
	if k.watchers.blocking {
		return nil
	}
	k.watchers.blocking = true
	return home.watchLocked(home.open.Load().all)
}

// watchLocked gives the regions watchers, unless none is needed yet: all of them, or none.
func (k *Keyspace) watchLocked(regions Regions) error {
	var watched, added []*regionWatcher
	if all := k.watchers.all.Load(); all != nil {
		watched = *all
	} else if k.watchers.wanted == store.None && !k.watchers.blocking {
		return nil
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
	k.watchers.writes.Store(k.watchers.wanted == store.Keys || k.watchers.blocking)
	for _, w := range all {
		if k.watchers.blocking && w.region.memory == nil {
			w.events.SetInterest(store.Keys)
		} else {
			w.events.SetInterest(k.watchers.wanted)
		}
	}
	return nil
}

func watch(r *Region) (*regionWatcher, error) {
	plain, err := r.Watch(watcherQueueSize)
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
	events := w.events.Take()
	if len(events) == 0 {
		return
	}
	if k.config.OnEvents != nil {
		k.config.OnEvents(w.region, events)
	}
	k.waiters.noteEvents(w.region, events)
}
