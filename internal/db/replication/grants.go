// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"cmp"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/db/replication/partial"
	"lateral/internal/db/replication/view"
)

// Grants is the primary's side of the light hosts: their leases, and the directory of the keys that they hold.
type Grants struct {
	core       *core
	memberList *MemberList
	stalls     *Stalls
	views      *Views

	directory partial.Directory
	terms     partial.Terms
	linked    []cache.NodeID // the light hosts that the last step was told of
}

func (g *Grants) begin() {
	g.terms, g.linked = partial.Terms{}, nil
	inherited := g.core.View().Lights
	if g.views.out.LeasesEnded {
		inherited = nil
	}
	g.directory.Begin(g.now, g.core.config.Silence, inherited)
}

func (g *Grants) now() view.Time { return time.Since(g.core.clock.began) }

// addLightHostInput completes the input of a step. A primary that has just been elected has no directory yet.
func (g *Grants) addLightHostInput(in *view.Input) {
	if !g.core.leading.Load() {
		return
	}
	for _, m := range g.memberList.members {
		if m.link != nil && m.state.Light && !m.received.Stopping {
			in.LinkedLights = append(in.LinkedLights, m.process)
			g.reconcilePace(m)
		}
	}
	g.terms.Listed = slices.DeleteFunc(g.terms.Listed, func(p cache.NodeID) bool { return !slices.Contains(in.LinkedLights, p) })
	in.KnowsLeases, in.LeasedLights = true, g.reconcileDirectory(in.LinkedLights)
	g.linked = in.LinkedLights
}

// reconcilePace judges a light host as a copy is judged. Its recalls take the place of acknowledgements.
func (g *Grants) reconcilePace(m *member) {
	waited, measured := g.directory.TakeWait(m.process)
	if now := time.Now(); measured || now.Sub(m.waits.began) >= paceWindow {
		m.waits.add(now, max(waited-g.stalls.late, 0))
	}
	m.outpaced = m.pace().slow && (m.outpaced || pace{delay: g.stalls.late}.outpaces(m.pace()))
}

// applyStep follows a step on the primary.
func (g *Grants) applyStep(out view.Output) {
	g.terms = partial.Terms{Lease: g.core.config.Silence, Entries: directoryEntries(g.core.host.Room().Bytes)}
	g.core.state.Announces = g.core.host.MayGrant == nil || g.core.host.MayGrant()
	if out.Writes && g.core.state.Announces {
		g.terms.Until = out.Lease
		slow := g.memberList.leftOut()
		g.terms.Listed = slices.DeleteFunc(slices.Clone(out.Lights), func(p cache.NodeID) bool { return !slices.Contains(g.linked, p) || slices.Contains(slow, p) })
	}
	g.reconcileDirectory(g.linked)
}

func (g *Grants) reconcileDirectory(linked []cache.NodeID) (leased []cache.NodeID) {
	isLinked := func(p cache.NodeID) bool { return slices.Contains(linked, p) }
	return g.directory.Reconcile(g.now(), g.terms, isLinked, g.views.machine.HasEnded)
}

// directoryEntries bounds the directory to about a thirty-second of the room for data.
func directoryEntries(room int64) int {
	const bytesPerEntry, share, withoutLimit = 32, 32, 16 << 20
	if room == 0 {
		return withoutLimit
	}
	return int(room / share / bytesPerEntry)
}

// receive reports whether commits may have become possible.
func (g *Grants) receive(from *member, message string) (advanced bool, err error) {
	before := g.directory.Barrier()
	err = g.directory.Receive(g.now(), g.core.config.Now().UnixMilli(), from.process, partialLink{from.link}, message)
	return g.directory.Barrier() != before, err
}

// changing precedes the record of a change.
func (g *Grants) changing(c *cache.Change) {
	switch key := c.Element.Key; {
	case !g.directory.Active():
	case c.Op == cache.Put || (c.Op == cache.Remove && !cache.IsPrefix(key)):
		g.directory.Changing(c.Region, key, g.core.log.Index())
	default:
		g.directory.ChangingMany(g.core.log.Index())
	}
}

// Announce follows each change of a key, also one that the log does not show. note may be "".
func (g *Grants) Announce(region, key, note string) { g.directory.Announce(region, key, note) }

// RevokeGrants follows a change of the keys that the log does not show. The caller holds the exclusive gate.
func (g *Grants) RevokeGrants() { g.directory.ChangingMany(g.core.log.Index()) }

// HasGrants reports whether this member is the primary, and a light host may hold or track a key.
func (g *Grants) HasGrants() bool { return g.directory.Active() }

// IsGranted reports whether a light host may hold a key.
func (g *Grants) IsGranted(region, key string) bool { return g.directory.IsHeld(region, key) }

// WantsKey reports whether the origin is a light host that would be granted a key.
func (r *Request) WantsKey(region, key string) bool {
	return r.light && r.executor.grants.directory.Wants(r.node, region, key)
}

// FromLight reports whether the origin is a light host.
func (r *Request) FromLight() bool { return r.light }

// MaxGranted is the size up to which a light host is granted a value.
const MaxGranted = partial.MaxValue

// Grant gives the origin a key, unless a change of that is not committed. The caller has locked the key. expires is in ms, or 0.
func (r *Request) Grant(region, key string, expires int64, value []byte) {
	e := r.executor
	endsSoon := expires != 0 && expires < e.core.config.Now().UnixMilli()+2*partial.ExpiryMargin
	if !endsSoon && e.core.log.Uncommitted(key) == 0 {
		e.grants.directory.Grant(r.node, region, key, expires, value)
	}
}

// Invalidate takes a key that the request will write back from the light hosts.
func (r *Request) Invalidate(region, key string) {
	if r.invalidations.Done == nil {
		r.invalidations.Done = func() { r.executor.core.queue.push(executorJob{resume: r}) }
	}
	r.executor.grants.directory.Invalidate(region, key, &r.invalidations)
}

// AwaitsInvalidations reports whether a key of Recall is still held.
func (r *Request) AwaitsInvalidations() bool { return r.invalidations.Pending() }

// Postpone has the handler called again when the recalls have ended. The request has had no effect.
func (r *Request) Postpone() {
	r.postponed, r.withdraw = true, func() {}
	r.executor.core.queue.parked[r.requestKey] = r
}

// Resumed reports whether the request has been postponed before.
func (r *Request) Resumed() bool { return r.resumed }

func (e *Executor) resume(r *Request) {
	if !r.postponed || r.AwaitsInvalidations() || e.core.queue.parked[r.requestKey] != r {
		return
	}
	delete(e.core.queue.parked, r.requestKey)
	r.postponed, r.resumed, r.withdraw = false, true, nil
	e.runRequest(r)
	if r.withdrawn {
		e.withdraw(e.core.queue.parked[r.requestKey])
	}
}

// VanishedLights returns the light members that have had no link for some time.
func (g *Grants) VanishedLights(after time.Duration) (list []cache.NodeID) {
	g.core.mu.Lock()
	defer g.core.mu.Unlock()
	for id, m := range g.memberList.members {
		if m.state.Light && m.link == nil && time.Since(m.lostAt) >= after {
			list = append(list, id)
		}
	}
	slices.Sort(list)
	return list
}

// LinkedLights returns the light members that have a link.
func (g *Grants) LinkedLights() (list []view.Host) {
	g.core.mu.Lock()
	defer g.core.mu.Unlock()
	for _, m := range g.memberList.members {
		if m.link != nil && m.state.Light && m.received.ID != 0 {
			list = append(list, view.Host{Identity: m.received.Identity, Addrs: m.addrs})
		}
	}
	return list
}

// lightHosts returns the linked ones, and this one if it is light.
func (g *Grants) lightHosts() (list []cache.HostStatus) {
	hosts := g.LinkedLights()
	if g.core.IsLight() {
		hosts = append(hosts, view.Host{Identity: g.views.identity(g.core.Self())})
	}
	g.core.mu.Lock()
	defer g.core.mu.Unlock()
	for _, h := range hosts {
		h.Ephemeral, h.Current = true, true
		st := (&HostState{Host: h, Linked: true, Slow: g.memberList.isSlow(h.Process), Self: h.Process == g.core.config.Node}).Status()
		st.Light = true
		list = append(list, st)
	}
	slices.SortFunc(list, func(a, b cache.HostStatus) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID)) })
	return list
}
