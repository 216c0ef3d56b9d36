// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"lateral/cache"
)

// Limits of a feed.
const (
	maxFollowed    = 64  // regions
	watchQueueSize = 512 // events of a region that may be queued
	maxBatch       = 200 // events in a batch; further ones are only counted
	maxFeedKey     = 200 // bytes of a key that are shown
)

// A FeedEvent is a change in a region, without the value.
type FeedEvent struct {
	At     time.Time `json:"at"` // when this service reported it
	Region string    `json:"region"`
	Kind   string    `json:"kind"` // written, removed, expired, evicted, missed
	Op     string    `json:"op,omitempty"`
	Name   Name      `json:"name"`
	Peer   bool      `json:"peer"`           // it was made on another node
	Node   string    `json:"node,omitempty"` // the id of the node that made it
	Bytes  int       `json:"bytes,omitempty"`
	Stamp  string    `json:"stamp,omitempty"`
}

// A Batch is some events, in order.
type Batch struct {
	Events []FeedEvent `json:"events"`
	Missed int         `json:"missed,omitempty"` // events beyond those in the batch
}

// feedRegions returns the regions that a reader asks for; the name "" selects all.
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

// A changeFeed collects the events of some regions until they are taken.
type changeFeed struct {
	regions int
	wg      sync.WaitGroup
	mu      sync.Mutex
	batch   Batch
}

func newFeed() *changeFeed { return &changeFeed{batch: Batch{Events: []FeedEvent{}}} }

// follow adds the events of a region until ctx ends.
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

// wait returns when follow has returned for all regions.
func (f *changeFeed) wait() { f.wg.Wait() }

func (f *changeFeed) add(region string, events []cache.Event) {
	f.mu.Lock()
	defer f.mu.Unlock()
	now := time.Now().UTC()
	for i := range events {
		if len(f.batch.Events) == maxBatch {
			f.batch.Missed += len(events) - i
			return
		}
		f.batch.Events = append(f.batch.Events, feedEvent(now, region, &events[i]))
	}
}

// take returns the events since the last call.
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

// String is for error messages of tests.
func (e FeedEvent) String() string {
	return fmt.Sprintf("%s %s %s/%s peer:%v", e.Region, e.Kind, e.Name.Group, e.Name.Text, e.Peer)
}
