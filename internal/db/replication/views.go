// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"cmp"
	"encoding/json"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/db/replication/ballot"
	"lateral/internal/db/replication/view"
)

// Views runs the rules of package view. The machine may be ahead of core.view, since a step is in force only after
// its record has gone to the recorder. core.mu does not guard the recorder.
type Views struct {
	core       *core
	memberList *MemberList
	session    *lightSession
	reads      *Reads

	machine  *view.Machine  // nil before Open
	ballot   *ballot.Ballot // nil until it is needed
	ballotOf view.ID
	recorder recordWriter
	location locationState
	brief    struct{ of, view *view.View } // see withoutLights
	out      view.Output                   // of the step that is in force

	loaded   atomic.Bool // see SetLoaded
	restored bool        // the copy has begun with keys from files
	damaged  bool        // see Restored
	newest   uint64      // likewise
	stored   view.Record // at the start
	stopping bool
	removals []view.HostID
	takeover bool
}

// monotonicClock is the clock of the rules. That of Go stands still while a machine is suspended, which shows
// as a step of the wall clock.
type monotonicClock struct {
	began time.Time
	last  view.Time
	drift atomic.Int64 // of the wall clock, at the last review
}

// maxDrift is the largest step that leaves the leases valid.
const maxDrift = 25 * time.Millisecond

// read may be called concurrently.
func (c *monotonicClock) read() (now view.Time, step time.Duration) {
	t := time.Now()
	now = t.Sub(c.began)
	return now, time.Duration(t.UnixNano()-c.began.UnixNano()-c.drift.Load()) - now
}

// now returns the next time for the machine.
func (v *Views) now() view.Time {
	now, step := v.core.clock.read()
	if step.Abs() > maxDrift { // the thread may have lost its processor between the two clocks
		now, step = v.core.clock.read()
	}
	v.core.clock.last = max(now, v.core.clock.last+1)
	if step > maxDrift {
		v.reads.lease.Store(0)
		v.session.end()
		v.machine.Suspended(v.core.clock.last)
	}
	v.core.clock.drift.Add(int64(step))
	return v.core.clock.last
}

// newMachine starts the rules from the record that the host had at its start.
func (v *Views) newMachine() {
	h := &v.core.host
	c := view.Config{Lease: v.core.config.Silence, TakeoverAfter: max(h.TakeoverAfter, 2*v.core.config.Silence), MaxRestartWait: h.MaxRestartWait, Discovery: h.Discovery}
	c.Prompt, c.TakeoverAtStart = v.core.maxGoodRoundTrip(), h.TakeoverAtStart
	if h.TakeoverAfter < 0 {
		c.TakeoverAfter = view.Never
	}
	v.core.clock.last = max(time.Since(v.core.clock.began), v.core.clock.last+1)
	v.machine = view.New(v.core.clock.last, c, v.identity(view.HostID(v.core.config.Node)&view.MaxHostID), v.stored)
}

func (v *Views) identity(id view.HostID) view.Identity {
	return view.Identity{ID: id, Process: v.core.config.Node, Name: v.core.host.Name, Witness: v.core.host.Witness, Ephemeral: v.core.host.Ephemeral, KnowsLights: true}
}

func (v *Views) openBallot(stored *ballot.State) {
	var voters []uint64
	for _, id := range v.machine.View.Voters() {
		voters = append(voters, uint64(id))
	}
	v.ballot, v.ballotOf = ballot.New(uint64(v.machine.Host), voters, stored), v.machine.View.ID()
}

func (v *Views) hasBallot() bool { return v.ballot != nil && v.ballotOf == v.machine.View.ID() }

func (v *Views) ensureBallot() *ballot.Ballot {
	if !v.hasBallot() {
		v.openBallot(nil)
	}
	return v.ballot
}

// A ballotEnvelope is a message of a ballot, as JSON.
type ballotEnvelope struct {
	View view.ID `json:"view"`
	Raft []byte  `json:"raft"`
}

func (v *Views) receiveVote(from *member, text string) error {
	var in ballotEnvelope
	if err := json.Unmarshal([]byte(text), &in); err != nil {
		return errMessage
	}
	message, err := ballot.Decode(in.Raft)
	if err != nil {
		return errMessage
	}
	allowed := v.core.runsRules() && v.machine.Vote(v.now(), from.process, in.View, message.IsRequest())
	if !allowed {
		return nil
	}
	defer v.core.wake()
	err = v.ensureBallot().Receive(message)
	if err != nil || len(v.ballot.Decided()) == 0 {
		return err
	}
	next := new(view.View)
	if err := cmp.Or(json.Unmarshal(v.ballot.Decided(), next), next.Check()); err != nil {
		return err
	}
	v.machine.Decided(v.now(), next)
	return nil
}

func (v *Views) sendVotes() {
	if !v.core.runsRules() || !v.hasBallot() || v.machine.Abstains() {
		return
	}
	for _, message := range v.ballot.TakeMessages() {
		text, _ := json.Marshal(ballotEnvelope{v.ballotOf, message.Encode()})
		for _, m := range v.memberList.members {
			if m.link != nil && uint64(m.received.ID) == message.To() {
				m.link.Send(append([]byte{voteMessage}, text...), true)
			}
		}
	}
}

// Ended is given a process that has provably ended.
func (v *Views) Ended(process cache.NodeID) {
	v.core.ledger.close(process)
	v.core.mu.Lock()
	defer v.core.mu.Unlock()
	if v.machine != nil {
		v.machine.Ended(v.now(), process)
		v.core.wake()
	}
}

// Refused is given an address at which a process has answered a dial, but no link has come of it.
func (v *Views) Refused(addr string) {
	v.core.mu.Lock()
	defer v.core.mu.Unlock()
	if v.machine != nil {
		v.machine.Refused(v.now(), addr)
	}
}

func (v *Views) campaign(after uint64, proposal *view.View) {
	var value []byte
	if proposal != nil {
		value, _ = json.Marshal(proposal)
	}
	v.ensureBallot().Campaign(after, value)
}

func (v *Views) record() hostRecord {
	if v.machine.View == nil {
		return v.recorder.latest
	}
	v.reconcileLocation()
	r := hostRecord{Version: recordVersion, Record: v.machine.DiskRecord(), Place: v.location.own}
	if v.hasBallot() && r.Voted {
		r.Ballot = v.ballot.State()
	}
	return r
}

func (v *Views) logView(was, next *view.View) {
	log := v.core.config.Logger.With("view", next.Number)
	if was.Epoch() != next.Epoch() && (was != nil || next.Epoch().Process == v.core.config.Node) {
		log.Info("primary of the databases", "node", next.Host(next.Primary).Name)
	}
	if was == nil {
		return
	}
	for _, h := range next.Hosts {
		switch old := was.Host(h.ID); {
		case old.ID == 0:
			log.Info("a host has joined", "host", h.Name)
		case h.Current && !old.Current:
			log.Info("a host is current again", "host", h.Name)
		case old.Current && !h.Current:
			log.Info("writes go on without a host", "host", h.Name)
		}
	}
	for _, h := range was.Hosts {
		if next.Host(h.ID).ID == 0 {
			log.Info("a host has left", "host", h.Name)
		}
	}
}

// A member without a view neither reads nor writes. It takes the view of a peer, or founds the first (view/found.go).

// SetLoaded says whether the mesh has looked for other members, and has loaded the regions from those that have
// them in another mode.
func (v *Views) SetLoaded(loaded bool) {
	was := v.loaded.Swap(loaded)
	if was != loaded {
		v.core.wake()
	}
}

// addBootstrapInput completes the input of a member without a view.
func (v *Views) addBootstrapInput(in *view.Input) {
	in.Position = view.Position{Writes: uint64(v.core.host.Copy.Keys()), Time: v.newest}
	in.Unshared = v.restored
	in.Loaded = v.loaded.Load() && v.bootstrapBlocker() == "" && v.memberList.find(v.mayBringView) == nil
	// While the mode is changed host by host, the view of a peer has what this member wrote in the other mode.
	joins := v.core.host.Merged && v.memberList.find(func(m *member) bool { return m.received.View != nil }) != nil
	in.Founder = !v.core.host.Witness && v.core.host.MayFound() && !joins
}

// bootstrapBlocker says why a member without a view may not found one yet, or returns "".
func (v *Views) bootstrapBlocker() string {
	if v.core.host.Awaits == nil || v.core.HasViews() {
		return ""
	}
	return v.core.host.Awaits()
}

// mayBringView reports whether a member's first heartbeat is still due. If its hello has named a view, that also holds
// between two links: when both hosts dial at once, the first link ends before the second begins.
func (v *Views) mayBringView(m *member) bool {
	if m.link != nil {
		return m.replicates && m.received.Sent == 0 && !m.state.Light
	}
	return m.state.InView && time.Since(m.lostAt) < max(v.core.host.MaxRestartWait, v.core.config.LinkTimeout)
}

// A hostLocation is where a host was when the view last listed its process. A clone has another.
type hostLocation struct {
	Name string `json:"name"`
	IP   string `json:"ip,omitempty"` // "" before its first link
}

// locationState is what a host knows of its own address, and of those of the others.
type locationState struct {
	own      hostLocation
	moved    bool          // this process runs at another place
	resolved []view.HostID // the listed hosts whose address Host.Resolved has had
}

func newLocationState(stored hostLocation, h *Host) locationState {
	readdressed := stored.IP != "" && !h.HasIP(stored.IP)
	return locationState{own: stored, moved: stored != hostLocation{} && (stored.Name != h.Name || readdressed)}
}

// reconcileLocation also covers a network that has come up after this process.
func (v *Views) reconcileLocation() {
	p := &v.location
	here := hostLocation{Name: v.core.host.Name}
	for _, m := range v.memberList.members {
		if m.link != nil && (here.IP != p.own.IP || here.IP == "") {
			here.IP = m.localIP
		}
	}
	machine := v.machine
	entry := machine.View.Host(machine.Host)
	// The view may know of a move that this host's disk has not taken.
	succeeds := p.moved && entry.Name == here.Name && hasIP(entry.Addrs, here.IP) && !hasIP(entry.Addrs, p.own.IP)
	listed := entry.Process == v.core.config.Node || succeeds
	if listed && (here.IP != "" || p.moved || p.own.Name == "") {
		p.own = here
	}
	p.moved = p.moved && here != p.own
}

// reconcileAddresses returns view.Input.Moved and Vacated. Where a DNS name stands for all hosts, as for pods, the
// platform says which addresses exist. A host whose old address is gone from that name has no original that still runs.
func (v *Views) reconcileAddresses() (moved bool, vacated []view.HostID) {
	p, latest := &v.location, v.machine.View
	if v.core.host.Resolved == nil || latest == nil {
		return p.moved, nil
	}
	ips := v.core.host.Resolved()
	if len(ips) == 0 {
		return p.moved, nil
	}
	p.resolved = slices.DeleteFunc(p.resolved, func(id view.HostID) bool { return latest.Host(id).ID == 0 })
	for _, h := range latest.Hosts {
		exists := slices.ContainsFunc(ips, func(ip string) bool { return hasIP(h.Addrs, ip) })
		known := slices.Contains(p.resolved, h.ID)
		switch {
		case exists && !known:
			p.resolved = append(p.resolved, h.ID)
		case known && !exists:
			vacated = append(vacated, h.ID)
		}
	}
	inherited := v.memberList.find(func(m *member) bool {
		return m.link != nil && m.received.ID != 0 && m.received.ID != v.machine.Host && hasIP(m.addrs, p.own.IP)
	})
	succeeds := p.own.Name == v.core.host.Name && (!slices.Contains(ips, p.own.IP) || inherited != nil)
	return p.moved && !succeeds, vacated
}

func hasIP(addrs []string, ip string) bool {
	return slices.ContainsFunc(addrs, func(addr string) bool {
		host, _, _ := net.SplitHostPort(addr)
		return host == ip
	})
}
