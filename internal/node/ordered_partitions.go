// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/zeebo/xxh3"

	"lateral/cache"
	"lateral/internal/region/merge"
	"lateral/internal/sleep"
)

// When the sides of a partition link again, each node watches its ordered regions for keys that both
// have written. A sync brings a version only to the nodes that have an older one, so no node sees all
// of these keys. The nodes therefore ask each other, and each reports the union.

const (
	maxPartitions = 8
	// samePartition is the time within which the nodes of the other side are expected to link.
	samePartition = 5 * time.Second
	// replacedLink is the time within which a link gives way to another if both ends have dialled.
	replacedLink = 100 * time.Millisecond
	// partitionAskTime bounds the wait for the findings of peers.
	partitionAskTime = 2 * time.Second
	// maxPartitionKey bounds the bytes of a key, with its region, that a peer has found.
	maxPartitionKey = 400
)

// partitionReviews are the pauses before each exchange of findings. The watch ends with the last one, by
// when even a sync of a large region is over.
var partitionReviews = [...]time.Duration{2 * time.Second, 8 * time.Second, 30 * time.Second, 4 * time.Minute}

// partitions are the latest times in which the ordered regions had more than one primary.
type partitions struct {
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

// partitionsRequest goes the way of requests for history. A node that does not know it answers with an
// error, or with nothing.
const partitionsRequest = `{"partitions":true}`

// merging is mesh.Config.Merging.
func (n *Node) merging(with string, began time.Time) {
	p := n.partitions.add(with, began)
	if p == nil {
		return
	}
	lasted := p.ended.Sub(began)
	n.log.Warn("a partition has ended: each side had a primary of its own, so locks and counters were per side",
		"with", with, "lasted", lasted.Round(time.Millisecond))
	now := n.now()
	watch := &merge.PartitionWatch{After: now - lasted.Milliseconds(), Until: now,
		Collided: func(name, key string) { n.partitions.collided(p, name, key) }}
	ordered := slices.DeleteFunc(slices.Clone(n.regions.memories()), func(m *memoryEngine) bool { return m.order == nil })
	for _, m := range ordered {
		m.WatchPartition(watch)
	}
	go func() {
		n.reviewPartition(n.life, p)
		for _, m := range ordered {
			m.EndPartitionWatch(watch)
		}
	}()
}

// add returns nil for a further node of a side that has just linked.
func (ps *partitions) add(with string, began time.Time) *partition {
	now := time.Now()
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if len(ps.latest) > 0 {
		last := ps.latest[len(ps.latest)-1]
		overlaps := began.Before(last.ended.Add(replacedLink))
		if overlaps && now.Sub(last.ended) < samePartition {
			return nil
		}
	}
	p := &partition{with: with, began: began, ended: now, ids: map[uint64]bool{}}
	ps.latest = append(ps.latest, p)
	ps.latest = slices.Delete(ps.latest, 0, max(0, len(ps.latest)-maxPartitions))
	return p
}

func (ps *partitions) collided(p *partition, name, key string) {
	id := xxh3.HashStringSeed(key, xxh3.HashString(name))
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if p.count(id) {
		p.name(name + " " + merge.Redacted(key))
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

func (ps *partitions) list() (out []cache.Partition) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for _, p := range ps.latest {
		out = append(out, p.status())
	}
	return out
}

// reviewPartition adds what peers have found, and reports the result at first and whenever it has grown.
func (n *Node) reviewPartition(ctx context.Context, p *partition) {
	reported := -1
	for _, pause := range partitionReviews {
		sleep.For(ctx, pause)
		theirs := n.askPartitions(ctx)
		if ctx.Err() != nil {
			return
		}
		st := n.partitions.merge(p, theirs)
		if st.Collisions == reported {
			continue
		}
		reported = st.Collisions
		if st.Collisions == 0 {
			n.log.Info("no key was written on both sides of the partition", "with", st.With)
		} else {
			n.log.Warn("keys were written on both sides of the partition, and have been merged",
				"with", st.With, "count", st.Collisions, "keys", strings.Join(st.Keys, ", "))
		}
		if monitor := n.recording.monitor.Load(); monitor != nil {
			monitor.Partition(st)
		}
	}
}

// askPartitions returns the findings of the linked peers that answer.
func (n *Node) askPartitions(ctx context.Context) (all []findings) {
	ctx, cancel := context.WithTimeout(ctx, partitionAskTime)
	defer cancel()
	links := n.orderedEndpoint().mesh.Vitals().Links
	answers := make([][]findings, len(links))
	var asking sync.WaitGroup
	for i, l := range links {
		if l.Down != "" {
			continue
		}
		asking.Go(func() {
			data, err := l.Ask(ctx, []byte(partitionsRequest))
			if err != nil || json.Unmarshal(data, &answers[i]) != nil {
				answers[i] = nil
			}
		})
	}
	asking.Wait()
	return slices.Concat(answers...)
}

// answerPeer is mesh.Config.History. Of the partitions it returns the last, the only one that is watched.
func (n *Node) answerPeer(request []byte) ([]byte, error) {
	if string(request) != partitionsRequest {
		return n.recording.answer(request)
	}
	ps := &n.partitions
	var own []findings
	ps.mu.Lock()
	for _, p := range ps.latest[max(0, len(ps.latest)-1):] {
		own = append(own, findings{Began: p.began, Ended: p.ended, IDs: slices.Collect(maps.Keys(p.ids)), Keys: slices.Clone(p.keys)})
	}
	ps.mu.Unlock()
	return json.Marshal(own)
}

// merge adds the findings that are about the same partition, and returns the result.
func (ps *partitions) merge(p *partition, theirs []findings) cache.Partition {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for _, f := range theirs {
		if !f.Began.Before(p.ended) || !p.began.Before(f.Ended) {
			continue
		}
		for _, id := range f.IDs {
			p.count(id)
		}
		for _, key := range f.Keys {
			p.name(strings.ToValidUTF8(key[:min(len(key), maxPartitionKey)], ""))
		}
	}
	return p.status()
}
