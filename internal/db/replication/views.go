// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"cmp"
	"encoding/json"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/db/replication/arbiter"
	"lateral/internal/db/replication/view"
)

// Views runs the state machine of package view. The machine's view may be ahead of core.view,
// because a step is applied only after its record has been passed to the recordWriter. core.mu
// guards the fields, except recorder and loaded.
type Views struct {
	core       *core
	memberList *MemberList
	session    *lightSession
	reads      *Reads

	machine  *view.Machine // nil before Open
	ballot   *view.Ballot  // nil until it is needed
	ballotOf view.ID
	recorder recordWriter
	location locationState
	brief    struct{ of, view *view.View } // the current view, and a cached copy of it without the light hosts
	out      view.Output                   // the output of the last applied step

	// loaded is true if the mesh has finished looking for other members, and has loaded their data.
	loaded   atomic.Bool
	restored bool        // the host started with keys from its files
	newest   uint64      // the timestamp of the last change in the files at startup
	stored   view.Record // the record that was read at startup
	stopping bool
	removals []view.HostID
	// takeover is the operator's request to replace takeoverEpoch. takeovers counts the requests that were carried out.
	takeover      bool
	takeoverEpoch view.EpochID
	takeovers     int
	// finalWrites and knowsFinalWrites are passed on as the fields of view.Input with those names.
	finalWrites      uint64
	knowsFinalWrites bool
	// loggedOutage is the MemberList.noPrimarySince of the last outage that has been logged.
	loggedOutage     time.Time
	clusterDownAfter time.Duration    // the cluster's setting down-after, or 0
	downAfter        atomic.Int64     // see DownAfter
	falseSuspicions  []falseSuspicion // oldest first

	arbiterStore arbiter.Store   // nil unless the cluster has an arbiter
	arbiter      *arbiter.Client // nil until it is needed
	arbiterState arbiter.State   // the client's state as of the last step
	// tokensDifferSince is the time since which the two hosts have found different tokens, or zero.
	tokensDifferSince time.Time
	takeoverClaim     takeoverClaim
}

// monotonicClock is the clock of the view state machine. Go's monotonic clock stops while the
// machine is suspended, which would extend a lease. So monotonicClock also watches the wall clock,
// where a suspension shows as a forward jump.
type monotonicClock struct {
	began time.Time
	last  view.Time
	// drift is the sum of the wall clock's jumps up to the last Views.now, in ns.
	drift atomic.Int64
}

// maxDrift is the largest forward jump of the wall clock that leaves the leases valid.
const maxDrift = 25 * time.Millisecond

// read returns the monotonic time, and how far the wall clock has jumped since the last Views.now.
// It may be called concurrently.
func (c *monotonicClock) read() (now view.Time, step time.Duration) {
	t := time.Now()
	now = t.Sub(c.began)
	return now, time.Duration(t.UnixNano()-c.began.UnixNano()-c.drift.Load()) - now
}

// now returns a strictly increasing time for the state machine. If the computer may have been
// suspended, it cancels this host's leases.
func (v *Views) now() view.Time {
	now, step := v.core.clock.read()
	// Read again, because the thread may have been preempted between reading the two clocks.
	if step.Abs() > maxDrift {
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

// fixedConfig returns the settings of the view state machine that never change.
func (v *Views) fixedConfig() view.Config {
	return view.Config{Lease: v.core.config.Silence, MaxRestartWait: v.core.host.MaxRestartWait, Discovery: v.core.host.Discovery}
}

// newMachine creates the view state machine from the record that was read at startup.
func (v *Views) newMachine() {
	c := v.fixedConfig()
	c.Prompt, c.DownAfter = v.core.maxGoodRoundTrip(), v.ownDownAfter()
	v.core.clock.last = max(time.Since(v.core.clock.began), v.core.clock.last+1)
	v.machine = view.New(v.core.clock.last, c, v.identity(view.HostID(v.core.config.Node)&view.MaxHostID), v.stored)
}

func (v *Views) identity(id view.HostID) view.Identity {
	return view.Identity{ID: id, Process: v.core.config.Node, Name: v.core.host.Name, Witness: v.core.host.Witness, Ephemeral: v.core.host.Ephemeral, KnowsLights: true}
}

func (v *Views) openBallot(stored *view.BallotState) {
	var voters []uint64
	for _, id := range v.machine.View.Voters() {
		voters = append(voters, uint64(id))
	}
	v.ballot, v.ballotOf = view.NewBallot(uint64(v.machine.Host), voters, stored), v.machine.View.ID()
}

func (v *Views) hasBallot() bool { return v.ballot != nil && v.ballotOf == v.machine.View.ID() }

func (v *Views) ensureBallot() *view.Ballot {
	if !v.hasBallot() {
		v.openBallot(nil)
	}
	return v.ballot
}

// A ballotEnvelope is the JSON body of a vote message: a Raft message, and the view whose ballot it
// belongs to.
type ballotEnvelope struct {
	View view.ID `json:"view"`
	Raft []byte  `json:"raft"`
}

// receiveVote passes a ballot message to the ballot, and installs the next view if the message
// decides it.
func (v *Views) receiveVote(from *member, text string) error {
	var in ballotEnvelope
	if err := json.Unmarshal([]byte(text), &in); err != nil {
		return errMessage
	}
	message, err := view.DecodeBallotMessage(in.Raft)
	if err != nil {
		return errMessage
	}
	// The state machine may reject the message, for example while this host has promised not to
	// elect another primary.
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

// sendVotes sends the ballot's outgoing messages. It holds them back until this host's vote is on disk,
// and while another host answers reads during a stalled election (view/stalled_election.go).
func (v *Views) sendVotes() {
	if !v.core.runsRules() || !v.hasBallot() || v.machine.HoldsVotes() {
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

// Ended reports to the state machine that a process has provably exited.
func (v *Views) Ended(process cache.NodeID) {
	v.core.ledger.close(process)
	v.core.mu.Lock()
	defer v.core.mu.Unlock()
	if v.machine != nil {
		v.machine.Ended(v.now(), process)
		v.core.wake()
	}
}

// Refused reports to the state machine that a process accepted a connection at addr, but did not
// establish a link.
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

// Accepted returns the proposals for the next view that this host has voted for. Any of them may
// already be decided without this host knowing. The fault simulator uses it to check progress.
func (v *Views) Accepted() (ids []view.ID) {
	v.core.mu.Lock()
	defer v.core.mu.Unlock()
	if v.ballot == nil || v.ballot.State() == nil {
		return nil
	}
	for _, entry := range v.ballot.State().Entries {
		var proposal view.View
		if json.Unmarshal(entry.Value, &proposal) == nil && proposal.Check() == nil {
			ids = append(ids, proposal.ID())
		}
	}
	return ids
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
			log.Info("writes continue without a host", "host", h.Name)
		}
	}
	for _, h := range was.Hosts {
		if next.Host(h.ID).ID == 0 {
			log.Info("a host has left", "host", h.Name)
		}
	}
}

// A host without a view serves neither reads nor writes. It either adopts the view of a peer, or
// creates the first view of a new cluster (view/bootstrap.go).

// SetLoaded sets whether the mesh has finished looking for other members, and has loaded the
// regions from the members that run them in another mode.
func (v *Views) SetLoaded(loaded bool) {
	was := v.loaded.Swap(loaded)
	if was != loaded {
		v.core.wake()
	}
}

// addBootstrapInput adds the input that the state machine needs to decide whether this host creates
// the first view.
func (v *Views) addBootstrapInput(in *view.Input) {
	in.Position = view.Position{Writes: uint64(v.core.host.Copy.Keys()), Time: v.newest}
	in.Unshared = v.restored
	in.Loaded = v.loaded.Load() && v.bootstrapBlocker() == "" && v.memberList.find(v.mayBringView) == nil
	// The regions may be switching from another mode, one host after another. A peer that already
	// has a view then also has what this host wrote in the old mode. So this host joins that view
	// instead of founding a cluster.
	joins := v.core.host.Merged && v.memberList.find(func(m *member) bool { return m.received.View != nil }) != nil
	in.Founder = !v.core.host.Witness && v.core.host.MayFound() && !joins && !in.Damaged
}

// bootstrapBlocker returns why this host may not create the first view yet. It returns "" if
// nothing prevents that, or if there is a view.
func (v *Views) bootstrapBlocker() string {
	if v.core.host.Awaits == nil || v.core.HasView() {
		return ""
	}
	return v.core.host.Awaits()
}

// mayBringView reports whether this host should wait for a member's first heartbeat, which may
// contain a view. If the member has announced that it has a view, the wait continues while it has
// no link. That is needed when both hosts dial at once, because the first link then closes before
// the second opens.
func (v *Views) mayBringView(m *member) bool {
	if m.link != nil {
		return m.replicates && m.received.Sent == 0 && !m.state.Light
	}
	return m.state.InView && time.Since(m.lostAt) < max(v.core.host.MaxRestartWait, v.core.config.LinkTimeout)
}

// A hostLocation is the name and IP address that a host had when the view last listed its process.
// A clone of the host has a different location.
type hostLocation struct {
	Name string `json:"name"`
	IP   string `json:"ip,omitempty"` // "" before the host's first link
}

// locationState holds what a host knows about its own location.
type locationState struct {
	own   hostLocation
	moved bool // this process runs at a different location than the stored one
}

func newLocationState(stored hostLocation, h *Host) locationState {
	readdressed := stored.IP != "" && !h.HasIP(stored.IP)
	moved := stored != hostLocation{} && (stored.Name != h.Name || readdressed)
	return locationState{own: stored, moved: moved}
}

// reconcileLocation updates the stored location once the view lists this process. It also clears
// moved if the stored address turns out to be present, as when the network came up after this
// process started.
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
	// The view may already list this host at its new address, if the previous process exited before
	// it could store that address.
	succeeds := p.moved && entry.Name == here.Name && hasIP(entry.Addrs, here.IP) && !hasIP(entry.Addrs, p.own.IP)
	listed := entry.Process == v.core.config.Node || succeeds
	if listed && (here.IP != "" || p.moved || p.own.Name == "") {
		p.own = here
	}
	p.moved = p.moved && here != p.own
}

// mayBeClone reports whether this host has moved, and the original may still be running.
//
// Where one DNS name resolves to all hosts, as for pods, a host that has kept its name and its files is
// no clone if its old address has left that name.
func (v *Views) mayBeClone() bool {
	p := &v.location
	if !p.moved || v.core.host.Resolved == nil || v.machine.View == nil {
		return p.moved
	}
	ips := v.core.host.Resolved()
	// The old address may also belong to another host by now.
	inherited := v.memberList.find(func(m *member) bool {
		return m.link != nil && m.received.ID != 0 && m.received.ID != v.machine.Host && hasIP(m.addrs, p.own.IP)
	})
	succeeds := len(ips) > 0 && p.own.Name == v.core.host.Name && (!slices.Contains(ips, p.own.IP) || inherited != nil)
	return !succeeds
}

func hasIP(addrs []string, ip string) bool {
	return slices.ContainsFunc(addrs, func(addr string) bool {
		host, _, _ := net.SplitHostPort(addr)
		return host == ip
	})
}
