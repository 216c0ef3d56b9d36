// SPDX-License-Identifier: Apache-2.0

package fetch

import (
	"lateral/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/cluster/mesh"
	"slices"
)

// frameUses has reads for the eviction policies of Redis. It is a wire number.
const frameUses mesh.FrameType = 69

const (
	usesVersion  = 9
	maxUsesFrame = 4 << 20 // the reports of all shards, each ending with the longest key
)

// A UseMerger is a Region that evicts by the reads of its peers too.
type UseMerger interface {
	MergeUse(now int64, key string, frequency uint8)
}

// SendUses sends a result of store.Table.TakeUses to the peers that replicate a region, unless their links are busy.
func (f *Fetcher) SendUses(region string, uses []byte) {
	name := valuecodec.AppendText(nil, region)
	frame := slices.Concat(mesh.AppendHeader(nil, frameUses, len(name)+len(uses)), name, uses)
	for _, l := range f.memberList.Links() {
		if l.Version() >= usesVersion && l.Receives() && l.Member().Mode(region).Replicated() && l.MayHoldReplica(f.mesh.ExistingRegion(region)) {
			l.Out.Offer(frame, maxTouchWait)
		}
	}
}

func (f *Fetcher) receiveUses(_ *mesh.Link, p *mesh.Payload) error {
	r, wants := f.mesh.ExistingRegion(p.TextUpTo(cache.MaxRegion)).(UseMerger)
	now := f.c.Now().UnixMilli()
	for wants && p.Rest != "" {
		key, frequency := p.TextUpTo(cache.MaxKey), p.Byte()
		if err := p.Err(); err != nil {
			return err
		}
		r.MergeUse(now, key, frequency)
	}
	return nil
}
