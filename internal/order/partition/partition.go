// SPDX-License-Identifier: Apache-2.0

// Package partition reports the times in which the ordered regions had more than one primary, with the keys
// that both sides have written. The regions merge by themselves; nothing here changes data.
//
// When the sides link again, each node watches its ordered regions for such keys. A sync brings a version
// only to the nodes that have an older one, so no node sees all of them. The nodes therefore ask each
// other, and each reports the union.
package partition

import (
	"context"
	"encoding/json"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/zeebo/xxh3"

	"lateral/cache"
	"lateral/internal/sleep"
)

const (
	maxPartitions = 8
	// samePartition is the time within which the nodes of the other side are expected to link.
	samePartition = 5 * time.Second
	// replacedLink is the time within which a link gives way to another if both ends have dialled.
	replacedLink = 100 * time.Millisecond
	// askTime bounds the wait for the findings of peers.
	askTime = 2 * time.Second
	// maxKey bounds the bytes of a key, with its region, that a peer has found.
	maxKey = 400
)

// reviews are the pauses before each exchange of findings. The watch ends with the last one, by
// when even a sync of a large region is over.
var reviews = [...]time.Duration{2 * time.Second, 8 * time.Second, 30 * time.Second, 4 * time.Minute}

// A Node is what the watch of a merge needs. All fields are required.
type Node struct {
	// Watch has collided called, until stop, for the keys that both sides have written within the last time.
	Watch func(lasted time.Duration, collided func(region, key string)) (stop func())
	// Redact returns a key as it may be shown.
	Redact func(key string) string
	// Peers returns those with a link.
	Peers func() []Peer
	// Report is called with the result at first, and whenever it has grown.
	Report func(cache.Partition)
	Logger *slog.Logger
}

// A Peer sends a request to another node.
type Peer func(ctx context.Context, request []byte) ([]byte, error)

// A History has the latest partitions. Its zero value is empty, and its methods may be called concurrently.
type History struct {
	mu     sync.Mutex // guards latest and all that it points to; taken under a shard's lock
	latest []*partition
}

// A partition is one of them with the keys that have collided.
type partition struct {
	with         string
	began, ended time.Time
	ids          map[uint64]bool // hashes of region and key; at most cache.MaxPartitionCollisions
	keys         []string        // sorted; the first cache.MaxPartitionKeys, so that all nodes name the same
}

// findings are a partition as nodes exchange it.
type findings struct {
	Began time.Time `json:"began"`
	Ended time.Time `json:"ended"`
	IDs   []uint64  `json:"ids"`
	Keys  []string  `json:"keys"`
}

// Request goes the way of requests for history. A node that does not know it answers with an
// error, or with nothing.
const Request = `{"partitions":true}`

// Ended records that a partition has ended, and watches the merge for some minutes or until ctx ends.
func (h *History) Ended(ctx context.Context, with string, began time.Time, n Node) {
	p := h.add(with, began)
	if p == nil {
		return
	}
	lasted := p.ended.Sub(began)
	n.Logger.Warn("a partition has ended: each side had a primary of its own, so locks and counters were per side",
		"with", with, "lasted", lasted.Round(time.Millisecond))
	stop := n.Watch(lasted, func(region, key string) { h.collided(p, region, key, n.Redact) })
	go func() {
		defer stop()
		h.review(ctx, p, n)
	}()
}

// add returns nil for a further node of a side that has just linked.
func (h *History) add(with string, began time.Time) *partition {
	now := time.Now()
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.latest) > 0 {
		last := h.latest[len(h.latest)-1]
		overlaps := began.Before(last.ended.Add(replacedLink))
		if overlaps && now.Sub(last.ended) < samePartition {
			return nil
		}
	}
	p := &partition{with: with, began: began, ended: now, ids: map[uint64]bool{}}
	h.latest = append(h.latest, p)
	h.latest = slices.Delete(h.latest, 0, max(0, len(h.latest)-maxPartitions))
	return p
}

func (h *History) collided(p *partition, name, key string, redact func(string) string) {
	id := xxh3.HashStringSeed(key, xxh3.HashString(name))
	h.mu.Lock()
	defer h.mu.Unlock()
	added := p.count(id)
	if added {
		p.name(name + " " + redact(key))
	}
}

// count reports whether a key is new, and there was room for it.
func (p *partition) count(id uint64) bool {
	if p.ids[id] || len(p.ids) >= cache.MaxPartitionCollisions {
		return false
	}
	p.ids[id] = true
	return true
}

func (p *partition) name(key string) {
	if i, found := slices.BinarySearch(p.keys, key); !found && i < cache.MaxPartitionKeys {
		p.keys = slices.Insert(p.keys, i, key)
		p.keys = p.keys[:min(len(p.keys), cache.MaxPartitionKeys)]
	}
}

func (p *partition) status() cache.Partition {
	return cache.Partition{With: p.with, Began: p.began, Ended: p.ended, Collisions: len(p.ids), Keys: slices.Clone(p.keys)}
}

// List returns the partitions, the oldest first.
func (h *History) List() (out []cache.Partition) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, p := range h.latest {
		out = append(out, p.status())
	}
	return out
}

// review adds what peers have found, and reports the result at first and whenever it has grown.
func (h *History) review(ctx context.Context, p *partition, n Node) {
	reported := -1
	for _, pause := range reviews {
		sleep.For(ctx, pause)
		theirs := ask(ctx, n.Peers())
		if ctx.Err() != nil {
			return
		}
		st := h.merge(p, theirs)
		if st.Collisions == reported {
			continue
		}
		reported = st.Collisions
		if st.Collisions == 0 {
			n.Logger.Info("no key was written on both sides of the partition", "with", st.With)
		} else {
			n.Logger.Warn("keys were written on both sides of the partition, and have been merged",
				"with", st.With, "count", st.Collisions, "keys", strings.Join(st.Keys, ", "))
		}
		n.Report(st)
	}
}

// ask returns the findings of the linked peers that answer.
func ask(ctx context.Context, peers []Peer) (all []findings) {
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	answers := make([][]findings, len(peers))
	var asking sync.WaitGroup
	for i, peer := range peers {
		asking.Go(func() {
			data, err := peer(ctx, []byte(Request))
			if err != nil || json.Unmarshal(data, &answers[i]) != nil {
				answers[i] = nil
			}
		})
	}
	asking.Wait()
	return slices.Concat(answers...)
}

// Answer answers Request with the last partition, the only one that is watched.
func (h *History) Answer() ([]byte, error) {
	var own []findings
	h.mu.Lock()
	for _, p := range h.latest[max(0, len(h.latest)-1):] {
		own = append(own, findings{Began: p.began, Ended: p.ended, IDs: slices.Collect(maps.Keys(p.ids)), Keys: slices.Clone(p.keys)})
	}
	h.mu.Unlock()
	return json.Marshal(own)
}

// merge adds the findings that are about the same partition, and returns the result.
func (h *History) merge(p *partition, theirs []findings) cache.Partition {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, f := range theirs {
		if !f.Began.Before(p.ended) || !p.began.Before(f.Ended) {
			continue
		}
		for _, id := range f.IDs {
			p.count(id)
		}
		for _, key := range f.Keys {
			p.name(strings.ToValidUTF8(key[:min(len(key), maxKey)], ""))
		}
	}
	return p.status()
}
