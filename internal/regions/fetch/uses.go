// SPDX-License-Identifier: Apache-2.0

package fetch

import (
	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/cluster/mesh"
	"slices"
)

// frameUses reports which keys were read and how often, for the Redis eviction policies. The number
// is part of the wire protocol.
const frameUses mesh.FrameType = 69

const (
	// maxUsesFrame is large enough for the read counts of all shards, even if each shard's report
	// ends with a key of maximum length.
	maxUsesFrame = 4 << 20
)

// A UseMerger is a region whose eviction policy also considers the reads on its peers.
type UseMerger interface {
	MergeUse(now int64, key string, frequency uint8)
	// Warm prefetches keys into the CPU cache.
	Warm(keys []string)
}

// SendUses tells the peers that replicate a region which keys were read here, and how often. uses
// is a result of store.Table.TakeUses. Peers whose links are busy are skipped.
func (f *Fetcher) SendUses(region string, uses []byte) {
	name := valuecodec.AppendText(nil, region)
	frame := slices.Concat(mesh.AppendHeader(nil, frameUses, len(name)+len(uses)), name, uses)
	for _, l := range f.memberList.Links() {
		if l.Receives() && l.Member().Mode(region).Replicated() && l.MayHoldReplica(f.mesh.ExistingRegion(region)) {
			l.Out.Offer(frame, maxTouchWait)
		}
	}
}

func (f *Fetcher) receiveUses(_ *mesh.Link, p *mesh.Payload) error {
	r, wants := f.mesh.ExistingRegion(p.TextUpTo(cache.MaxRegion)).(UseMerger)
	now := f.c.Now().UnixMilli()
	// The reported keys are rarely in the CPU cache, so prefetch them in batches.
	const batch = 32
	keys, frequencies := make([]string, 0, batch), make([]uint8, 0, batch)
	for wants && p.Rest != "" {
		keys, frequencies = keys[:0], frequencies[:0]
		for p.Rest != "" && len(keys) < batch {
			keys, frequencies = append(keys, p.TextUpTo(cache.MaxKey)), append(frequencies, p.Byte())
			if err := p.Err(); err != nil {
				return err
			}
		}
		r.Warm(keys)
		for i, key := range keys {
			r.MergeUse(now, key, frequencies[i])
		}
	}
	return nil
}
