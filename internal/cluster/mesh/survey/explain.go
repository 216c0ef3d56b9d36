// SPDX-License-Identifier: Apache-2.0

package survey

import (
	"context"
	"sync"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/mesh"
)

// askKnown asks a peer what it knows of the keys, with as many keys per frame as fit.
func (in *Inspector) askKnown(ctx context.Context, l *mesh.Link, region string, keys []string) (map[string]cache.Known, error) {
	out := make(map[string]cache.Known, len(keys))
	for len(keys) > 0 {
		q, room := request{Kind: kindKeys, Region: region}, maxRequestBytes
		for _, k := range keys {
			room -= len(k)
			if (len(q.Keys) > 0 && room < 0) || len(q.Keys) == maxRequestKeys {
				break
			}
			q.Keys = append(q.Keys, []byte(k))
		}
		a, err := in.inspect(ctx, l, q)
		if err != nil {
			return nil, err
		}
		if len(a.Known) != len(q.Keys) {
			return nil, mesh.ProtocolErrorf("%d answers to a request for %d keys", len(a.Known), len(q.Keys))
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
func (in *Inspector) Explain(ctx context.Context, region, key string) []cache.Holding {
	own := cache.Holding{Member: in.mesh.Name(), Own: true, Known: cache.Known{State: cache.KnownAbsent}}
	if k, knows := in.mesh.ExistingRegion(region).(KeyInspector); knows {
		own.Known = k.Known(in.c.Now().UnixMilli(), key)
	}
	out := []cache.Holding{own}
	var links []*mesh.Link
	for _, p := range in.memberList.Linked() {
		if l := p.Link(); l != nil && p.Mode(region) != "" && !l.Forbids(in.mesh.ExistingRegion(region)) {
			links = append(links, l)
			out = append(out, cache.Holding{Member: p.Name(), Known: cache.Known{State: cache.KnownAbsent}})
		}
	}
	// Ask the peers in parallel. Each goroutine fills in its own element of out.
	var all sync.WaitGroup
	for i, l := range links {
		all.Go(func() {
			of, err := in.askKnown(ctx, l, region, []string{key})
			if err != nil {
				out[1+i].Err = err.Error()
				return
			}
			out[1+i].Known = of[key]
		})
	}
	all.Wait()
	for i := range out {
		out[i].Writer = in.memberList.WriterName(out[i].Stamp.Node)
	}
	return out
}
