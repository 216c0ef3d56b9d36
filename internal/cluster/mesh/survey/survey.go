// SPDX-License-Identifier: Apache-2.0

package survey

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/mesh"
)

// maxSurveyed bounds each list in a peer's survey.
const maxSurveyed = 4096

var errNoSurvey = errors.New("it does not support surveys")

// Survey makes every member run its network probe (Config.Probe) at the same time, and returns the
// results. Members without a link to this node are asked through a peer that has one. Survey takes
// as long as the probe plus a few round trips; members that have not answered by then are reported
// as unreached.
func (in *Inspector) Survey(ctx context.Context) cache.Survey {
	out := cache.Survey{Cluster: in.c.Cluster, Group: in.c.Group, At: in.c.Now().UTC()}
	out.Members = append(out.Members, cache.Surveyed{Party: cache.Party{Host: in.c.Host, Service: in.c.Service, Endpoint: in.c.Endpoint, PID: in.c.PID}, ID: in.mesh.ID().String(), Receive: in.c.Receive, Asked: "self"})
	// ask[i] fetches the result for out.Members[i].
	var ask []func() (*cache.Surveyed, error)
	ask = append(ask, func() (*cache.Surveyed, error) { return in.answerSurvey(ctx, 0) })
	known := map[cache.NodeID]bool{in.mesh.ID(): true, 0: true}
	for _, l := range in.memberList.Links() {
		p := l.Member()
		known[p.ID()] = true
		out.Members = append(out.Members, cache.Surveyed{Party: l.Party(), ID: p.ID().String(), Receive: l.Receives(), Asked: "link"})
		ask = append(ask, func() (*cache.Surveyed, error) { return in.requestSurvey(ctx, l, 0) })
	}
	// Members without a link to this node are asked through a peer that has one, if there is such a
	// peer.
	for _, p := range in.c.Directory.Peers() {
		if known[p.ID] && p.ID != 0 {
			continue
		}
		known[p.ID] = true
		s := cache.Surveyed{Party: cache.Party{Host: p.Host, Service: p.Service, Endpoint: p.Endpoint, PID: p.PID}, Receive: p.Receive}
		if len(p.Addrs) > 0 {
			s.Addr = p.Addrs[0]
		}
		if p.ID != 0 {
			s.ID = p.ID.String()
		}
		relay := in.relayTo(p.ID)
		if relay != nil {
			s.Asked = relay.Member().Name()
		}
		out.Members = append(out.Members, s)
		ask = append(ask, func() (*cache.Surveyed, error) {
			if relay == nil {
				return nil, in.unreachableReason(p)
			}
			return in.requestSurvey(ctx, relay, p.ID)
		})
	}
	// Run all probes concurrently, so that the members can hear each other.
	var all sync.WaitGroup
	for i, f := range ask {
		all.Go(func() { out.Members[i].Take(f()) })
	}
	all.Wait()
	rest := out.Members[1:]
	slices.SortFunc(rest, func(a, b cache.Surveyed) int {
		return cmp.Or(cmp.Compare(a.Host, b.Host), cmp.Compare(a.Service, b.Service), cmp.Compare(a.Endpoint, b.Endpoint), cmp.Compare(a.Addr, b.Addr))
	})
	return out
}

// relayTo returns a link to a peer that is linked with the given member, or nil.
func (in *Inspector) relayTo(target cache.NodeID) *mesh.Link {
	if target == 0 {
		return nil
	}
	for _, p := range in.memberList.Linked() {
		if l := p.Link(); l != nil && p.Reaches(target) {
			return l
		}
	}
	return nil
}

// unreachableReason returns an error that explains why a member cannot be asked.
func (in *Inspector) unreachableReason(p mesh.Peer) error {
	reasons := in.dialer.Failures()
	why := reasons[p.ID.String()]
	for _, a := range p.Addrs {
		why = cmp.Or(why, reasons[a])
	}
	return errors.New(cmp.Or(why, "neither this host nor a linked host has a link with it"))
}

// askKnown asks a peer what it knows of the keys, with as many keys per frame as fit. For committed,
// see request.Committed.
func (in *Inspector) askKnown(ctx context.Context, l *mesh.Link, region string, keys []string, committed bool) (map[string]cache.Known, error) {
	out := make(map[string]cache.Known, len(keys))
	for len(keys) > 0 {
		q, room := request{Kind: kindKeys, Region: region, Committed: committed}, maxRequestBytes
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
			of, err := in.askKnown(ctx, l, region, []string{key}, false)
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
