// SPDX-License-Identifier: Apache-2.0

package lateral

import (
	"context"
	"iter"

	"lateral/internal/base/cache"
)

// An Event describes a change in a region. [Region.Watch] yields events.
type Event[V any] struct {
	Kind cache.EventKind
	// Key is the key that changed. If Many is set, the event covers many keys, and Key says which:
	// a prefix that ends in ":", the name of a group or tag, or "" for the whole region.
	Key   string
	Many  bool
	Value V    // the new value, if Kind is cache.Written
	Peer  bool // the change came from another node
	Stamp cache.Stamp
}

// watchBufferSize is the number of events by which a loop over Watch may fall behind before it
// misses any.
const watchBufferSize = 4096

// Watch returns an iterator over the changes to the region on this node, whether they are made by
// local callers or arrive from peers. The events for each key are in order.
//
//	for e, err := range users.Watch(ctx) {
//
// Writers never wait for the loop. If it falls more than 4,096 events behind, it gets a
// cache.Missed event in place of the lost events. The first event is always cache.Missed too. After
// that event, anything you know about the region may be stale, so read it again.
//
// An error means that the value of this event cannot be decoded. The loop ends when ctx is done or
// the node stops.
func (r *Region[V]) Watch(ctx context.Context) iter.Seq2[Event[V], error] {
	return func(yield func(Event[V], error) bool) {
		w := r.b.Keys.Table.Watchers().Watch(watchBufferSize)
		defer w.Close()
		// Cancel the wait for events when the node stops. The deferred call below waits for this
		// goroutine to exit.
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			select {
			case <-r.n.Done():
				cancel()
			case <-ctx.Done():
			}
		}()
		defer func() { cancel(); <-ended }()
		// Report Missed only after subscribing, so that a caller that rereads the region in
		// response loses no change.
		if !yield(Event[V]{Kind: cache.Missed}, nil) {
			return
		}
		for {
			events, err := w.Next(ctx)
			if err != nil {
				return
			}
			for i := range events {
				if e, err := r.event(&events[i]); !yield(e, err) {
					return
				}
			}
		}
	}
}

func (r *Region[V]) event(c *cache.Event) (e Event[V], err error) {
	e = Event[V]{Kind: c.Kind, Key: cache.UnescapeKey(c.Element.Key), Stamp: c.Element.Stamp, Peer: c.Origin == cache.FromLateral || c.Origin == cache.FromSync}
	switch {
	case c.Kind == cache.Written:
		e.Value, _, err = r.value(c.Element)
	case c.Kind == cache.Removed:
		e.Many = c.Op != cache.Remove || cache.IsPrefix(c.Element.Key)
	}
	return e, err
}
