// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"lateral/cache"
)

// maxSurveyed bounds each list in a peer's survey.
const maxSurveyed = 4096

var errNoSurvey = errors.New("it takes part in no survey")

// Survey makes every member send, listen and dial at the same time, and returns their results.
// Members without a link to this node are asked through a peer that has one. It takes as long
// as Config.Survey plus some round trips; members that have not answered by then are reported
// as unreached.
func (m *Mesh) Survey(ctx context.Context) cache.Survey {
	out := cache.Survey{Cluster: m.c.Cluster, Group: m.c.Group, At: m.c.Now().UTC()}
	out.Members = append(out.Members, cache.Surveyed{Party: party(m.self, ""), ID: m.ID().String(), Receive: m.c.Receive, Asked: "self"})
	var ask []func() (*cache.Surveyed, error)
	ask = append(ask, func() (*cache.Surveyed, error) { return m.surveyed(ctx, 0) })
	known := map[cache.NodeID]bool{m.ID(): true, 0: true}
	for _, p := range m.roster.Linked() {
		l := p.Link()
		if l == nil {
			continue
		}
		known[p.id] = true
		out.Members = append(out.Members, cache.Surveyed{Party: l.party(), ID: p.id.String(), Receive: l.peerHello.Receive, Asked: "link"})
		ask = append(ask, func() (*cache.Surveyed, error) { return l.survey(ctx, 0) })
	}
	for _, p := range m.c.Directory.Peers() {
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
		relay := m.relayTo(p.ID)
		if relay != nil {
			s.Asked = relay.peer.Name()
		}
		out.Members = append(out.Members, s)
		ask = append(ask, func() (*cache.Surveyed, error) {
			if relay == nil {
				return nil, m.whyNot(p)
			}
			return relay.survey(ctx, p.ID)
		})
	}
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

// relayTo returns a link to a peer whose row contains a member.
func (m *Mesh) relayTo(of cache.NodeID) *Link {
	if of == 0 {
		return nil
	}
	for _, p := range m.roster.Linked() {
		if l := p.Link(); l != nil && slices.Contains(p.matrixRow().Up, of.String()) {
			return l
		}
	}
	return nil
}

// whyNot returns the reason why a member can't be asked.
func (m *Mesh) whyNot(p Peer) error {
	reasons := m.reasons()
	why := reasons[p.ID.String()]
	for _, a := range p.Addrs {
		why = cmp.Or(why, reasons[a])
	}
	return errors.New(cmp.Or(why, "neither this node nor a linked member has a link with it"))
}
