// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"lateral/internal/base/cache"
)

// Limits on a feed of changes.
const (
	maxFollowed    = 64  // regions per feed
	watchQueueSize = 512 // events of a region that may be queued
	maxBatch       = 200 // events in a batch; earlier ones are only counted
	maxFeedKey     = 200 // bytes of a key that are shown
)

// A FeedEvent is a change in a region, without the value.
type FeedEvent struct {
	At     time.Time `json:"at"` // when this service received the event
	Region string    `json:"region"`
	Kind   string    `json:"kind"` // written, removed, expired, evicted, missed
	Op     string    `json:"op,omitempty"`
	Name   Name      `json:"name"`
	Peer   bool      `json:"peer"`           // the change was made on another node
	Node   string    `json:"node,omitempty"` // the ID of the node that made the change
	Bytes  int       `json:"bytes,omitempty"`
	Stamp  string    `json:"stamp,omitempty"`
}

// A Batch is a list of feed events, oldest first.
type Batch struct {
	Events []FeedEvent `json:"events"`
	Missed int         `json:"missed,omitempty"` // the number of events before Events that did not fit
}

// feedRegions returns up to maxFollowed of the requested regions, and the number that were left
// out. The name "" requests all regions.
func (b *dashboardHandler) feedRegions(asked []string) (names []string, more int, err error) {
	if !slices.Contains(asked, "") {
		for _, name := range asked {
			if err := b.front.checkRegionExists(name); err != nil {
				return nil, 0, err
			}
		}
		names = slices.Compact(slices.Sorted(slices.Values(asked)))
	} else {
		for _, s := range b.front.Status().Regions {
			names = append(names, s.Region)
		}
	}
	n := min(len(names), maxFollowed)
	return names[:n], len(names) - n, nil
}

// A changeFeed collects the events of the regions that one stream follows, until the stream takes
// them.
type changeFeed struct {
	regions int
	wg      sync.WaitGroup
	mu      sync.Mutex
	batch   Batch
}

func newFeed() *changeFeed { return &changeFeed{batch: Batch{Events: []FeedEvent{}}} }

// follow starts a goroutine that adds a region's events to the feed until ctx is done.
func (f *changeFeed) follow(ctx context.Context, watch func(string, int) (cache.Watcher, error), region string) error {
	w, err := watch(region, watchQueueSize)
	if err != nil {
		return err
	}
	f.regions++
	f.wg.Go(func() {
		defer w.Close()
		for {
			events, err := w.Next(ctx)
			if err != nil {
				return
			}
			f.add(region, events)
		}
	})
	return nil
}

// wait waits for the goroutines that follow has started.
func (f *changeFeed) wait() { f.wg.Wait() }

func (f *changeFeed) add(region string, events []cache.Event) {
	f.mu.Lock()
	defer f.mu.Unlock()
	now := time.Now().UTC()
	// Keep the newest events. The excess comes from the batch first, and then from the start of events.
	excess := max(len(f.batch.Events)+len(events)-maxBatch, 0)
	older := min(excess, len(f.batch.Events))
	f.batch.Events, f.batch.Missed = slices.Delete(f.batch.Events, 0, older), f.batch.Missed+excess
	for i := excess - older; i < len(events); i++ {
		f.batch.Events = append(f.batch.Events, feedEvent(now, region, &events[i]))
	}
}

// take returns and clears the events that were collected since the last call.
func (f *changeFeed) take() Batch {
	f.mu.Lock()
	defer f.mu.Unlock()
	b := f.batch
	f.batch = Batch{Events: []FeedEvent{}}
	return b
}

func feedEvent(now time.Time, region string, e *cache.Event) FeedEvent {
	v := FeedEvent{At: now, Region: region, Kind: e.Kind.String(), Peer: e.Origin == cache.FromLateral || e.Origin == cache.FromSync}
	switch e.Kind {
	case cache.Missed:
		return v
	case cache.Removed:
		v.Op = e.Op.String()
	case cache.Written:
		v.Bytes = e.Element.Value.Size()
	}
	v.Stamp = e.Element.Stamp.String()
	v.Node = e.Element.Stamp.Node.String()
	v.Name = nameOf(e.Element.Key, maxFeedKey)
	return v
}

// String formats the event for error messages in tests.
func (e FeedEvent) String() string {
	return fmt.Sprintf("%s %s %s/%s peer:%v", e.Region, e.Kind, e.Name.Group, e.Name.Text, e.Peer)
}
