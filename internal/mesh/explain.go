// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"sync"

	"lateral/cache"
)

// askKnown asks a peer what it knows of the keys, with as many keys per frame as fit.
func (l *Link) askKnown(ctx context.Context, region string, keys []string) (map[string]cache.Known, error) {
	out := make(map[string]cache.Known, len(keys))
	for len(keys) > 0 {
		q, room := inspectRequest{Kind: lookKeys, Region: region}, maxLookBytes
		for _, k := range keys {
			if room -= len(k); len(q.Keys) > 0 && room < 0 || len(q.Keys) == maxLookKeys {
				break
			}
			q.Keys = append(q.Keys, []byte(k))
		}
		a, err := l.inspect(ctx, q)
		if err != nil {
			return nil, err
		}
		if len(a.Known) != len(q.Keys) {
			return nil, ProtocolErrorf("%d answers to a request for %d keys", len(a.Known), len(q.Keys))
		}
		for i, k := range a.Known {
			out[keys[i]] = k
		}
		keys = keys[len(q.Keys):]
	}
	return out, nil
}

// Explain asks all linked peers that have the region, in any mode, what they know of a key.
// The first result is this node's own.
func (m *Mesh) Explain(ctx context.Context, region, key string) []cache.Holding {
	own := cache.Holding{Member: m.Name(), Own: true, Known: cache.Known{State: cache.KnownAbsent}}
	if k, knows := m.Held(region).(Knower); knows {
		own.Known = k.Known(m.c.Now().UnixMilli(), key)
	}
	out := []cache.Holding{own}
	var links []*Link
	for _, p := range m.roster.Linked() {
		if l := p.Link(); l != nil && p.sharedRegions()[region] != "" {
			links = append(links, l)
			out = append(out, cache.Holding{Member: p.Name(), Known: cache.Known{State: cache.KnownAbsent}})
		}
	}
	var all sync.WaitGroup
	for i, l := range links {
		all.Go(func() {
			of, err := l.askKnown(ctx, region, []string{key})
			if err != nil {
				out[1+i].Err = err.Error()
				return
			}
			out[1+i].Known = of[key]
		})
	}
	all.Wait()
	for i := range out {
		out[i].Writer = m.roster.WriterName(out[i].Stamp.Node)
	}
	return out
}
