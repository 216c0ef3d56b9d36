// SPDX-License-Identifier: Apache-2.0

package order

import (
	"cmp"
	"encoding/json"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/db/order/ballot"
	"lateral/internal/db/order/replica"
	"lateral/internal/db/order/view"
)

// views runs the rules of package view. Order.mu guards all but the atomic fields and the recorder.
type views struct {
	machine  *view.Machine  // nil before Open
	ballot   *ballot.Ballot // nil until it is needed
	ballotOf view.ID
	recorder recorder
	clock    monotonic
	places   places

	// What is in force: the last step whose record has been stored.
	view    atomic.Pointer[view.View]
	self    view.HostID
	out     view.Output
	lease   atomic.Int64 // a view.Time
	relays  atomic.Bool
	served  atomic.Bool   // since the start, and it has not been removed
	changed chan struct{} // closed at the next review; may be nil

	drained  bool // the end of the last term's writes has caused a review
	stopping bool
	removals []view.HostID
	takeover bool
}

// monotonic is the clock of the rules. That of Go stands still while a machine is suspended, which shows
// as a step of the wall clock.
type monotonic struct {
	began time.Time
	last  view.Time
	drift atomic.Int64 // of the wall clock, at the last review
}

// maxDrift is the largest step that leaves the leases valid.
const maxDrift = 25 * time.Millisecond

// read may be called concurrently.
func (c *monotonic) read() (now view.Time, step time.Duration) {
	t := time.Now()
	now = t.Sub(c.began)
	return now, time.Duration(t.UnixNano()-c.began.UnixNano()-c.drift.Load()) - now
}

// now returns the next time for the machine.
func (v *views) now() view.Time {
	now, step := v.clock.read()
	if step.Abs() > maxDrift { // the thread may have lost its processor between the two clocks
		now, step = v.clock.read()
	}
	v.clock.last = max(now, v.clock.last+1)
	if step > maxDrift {
		v.lease.Store(0)
		v.machine.Suspended(v.clock.last)
	}
	v.clock.drift.Add(int64(step))
	return v.clock.last
}

// Open gives the order its host, whose files have been read. It is called before Run.
func (o *Order) Open(h Host) {
	v := &o.views
	stored, err := decodeRecord(h.Record)
	if err != nil && h.Record != nil {
		o.config.Logger.Warn("the list of hosts cannot be read, so this host joins as a new one", "error", err)
	}
	o.host, o.log, o.marker.files = h, replica.NewLog(h.Records), h.Files
	position := decodeMark(h.Mark)
	position.Lacking = h.Lacking || h.Damaged
	position.Inexact = position.Inexact || h.Inexact || position.Lacking
	position.Writes = cmp.Or(position.Writes, uint64(h.Copy.Keys()))
	o.log.Reset(position, false)
	o.log.ReadBacklog(h.Backlog)
	o.host.Backlog = ""

	c := view.Config{Lease: o.config.Silence, TakeoverAfter: max(h.TakeoverAfter, 2*o.config.Silence), Patience: h.Patience, Discovery: h.Discovery}
	c.Prompt, c.TakeoverAtStart = o.promptTime(), h.TakeoverAtStart
	if h.TakeoverAfter < 0 {
		c.TakeoverAfter = view.Never
	}
	self := view.Identity{ID: view.HostID(o.config.Node) & view.MaxHostID, Process: o.config.Node, Name: h.Name, Witness: h.Witness, Ephemeral: h.Ephemeral}
	v.clock.began, v.clock.last = time.Now(), 1
	v.machine = view.New(v.clock.last, c, self, stored.Record)
	v.recorder = recorder{save: h.Save, saved: o.wake, stored: stored, latest: stored}
	v.self, v.places = v.machine.Host, newPlaces(stored.Place, &h)
	o.restored = h.Copy.Keys() > 0
	if stored.View != nil {
		v.openBallot(stored.Ballot)
		o.adopt(stored.View)
	}
}

// HasViews reports whether this member has a view. It keeps one from then on.
func (o *Order) HasViews() bool { return o.View() != nil }

// View returns the one in force, or nil.
func (o *Order) View() *view.View { return o.views.view.Load() }

func (v *views) openBallot(stored *ballot.State) {
	var voters []uint64
	for _, id := range v.machine.View.Voters() {
		voters = append(voters, uint64(id))
	}
	v.ballot, v.ballotOf = ballot.New(uint64(v.machine.Host), voters, stored), v.machine.View.ID()
}

func (v *views) hasBallot() bool { return v.ballot != nil && v.ballotOf == v.machine.View.ID() }

func (v *views) ensureBallot() *ballot.Ballot {
	if !v.hasBallot() {
		v.openBallot(nil)
	}
	return v.ballot
}

// A vote is a message of a ballot, as JSON.
type vote struct {
	View view.ID `json:"view"`
	Raft []byte  `json:"raft"`
}

func (o *Order) receiveVote(from *member, text string) error {
	var in vote
	if err := json.Unmarshal([]byte(text), &in); err != nil {
		return errMessage
	}
	message, err := ballot.Decode(in.Raft)
	if err != nil {
		return errMessage
	}
	v := &o.views
	allowed := v.machine.Vote(v.now(), from.process, in.View, message.IsRequest())
	if !allowed {
		return nil
	}
	defer o.wake()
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

func (o *Order) sendVotes() {
	v := &o.views
	if !v.hasBallot() || v.machine.Abstains() {
		return
	}
	for _, message := range v.ballot.TakeMessages() {
		text, _ := json.Marshal(vote{v.ballotOf, message.Encode()})
		for _, m := range o.members {
			if m.link != nil && uint64(m.received.ID) == message.To() {
				m.link.Send(append([]byte{voteMessage}, text...), true)
			}
		}
	}
}

// Ended is given a process that has provably ended.
func (o *Order) Ended(process cache.NodeID) {
	o.ledger.close(process)
	o.mu.Lock()
	defer o.mu.Unlock()
	if v := &o.views; v.machine != nil {
		v.machine.Ended(v.now(), process)
		o.wake()
	}
}

// Refused is given an address at which a process has answered a dial, but no link has come of it.
func (o *Order) Refused(addr string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if v := &o.views; v.machine != nil {
		v.machine.Refused(v.now(), addr)
	}
}

// stepViews applies the rules until their record is stored. It releases Order.mu meanwhile.
func (o *Order) stepViews() view.Output {
	v := &o.views
	for {
		epoch := v.machine.View.Epoch()
		in := o.input()
		out := v.machine.Step(v.now(), in)
		if v.machine.View.Epoch() != epoch {
			v.takeover = false
		}
		if out.Campaign {
			v.campaign(out.After, out.Proposal)
		}
		r := o.record()
		startsEmpty := out.Leads && in.Partial
		if r == v.recorder.latest && !startsEmpty {
			return out
		}
		if o.leading.Load() { // the step relies on it, and a follower may unsubscribe meanwhile
			for _, process := range out.Awaited {
				o.followerOf(process).listed = true
			}
		}
		o.mu.Unlock()
		v.recorder.store(r, o.config.Silence/8)
		if startsEmpty {
			o.config.Logger.Error("all hosts with the data have ended before this one had its copy; the ordered regions start empty")
			o.clearCopy()
			o.log.Reset(view.Position{}, false)
			o.tasks.Go(func() { o.host.Copy.Filled(o.life) })
		}
		o.mu.Lock()
	}
}

func (v *views) campaign(after uint64, proposal *view.View) {
	var value []byte
	if proposal != nil {
		value, _ = json.Marshal(proposal)
	}
	v.ensureBallot().Campaign(after, value)
}

func (o *Order) input() view.Input {
	v := &o.views
	in := view.Input{Damaged: o.host.Damaged, Stopping: v.stopping, Remove: v.removals, Takeover: v.takeover}
	in.Moved, in.Vacated = o.reviewAddresses()
	in.Unsaved = !v.recorder.isSaved()
	if v.hasBallot() {
		in.Ballot = v.ballot.State().Progress()
	}
	in.Behind = o.host.FilesLag != nil && o.host.FilesLag()
	o.syncs.lagging = in.Behind
	in.Preferred = o.queue.handlers[RESP].Load() != nil && o.comparisons.outvoted == ""
	in.Idle = o.isIdle() && !v.out.Follows
	in.Position, in.Partial = o.log.Position() // after Idle, so that it is final then
	if o.leading.Load() {
		in.InSync, in.Late = o.reviewCopies(time.Now())
		in.Drained = len(o.commits) == 0 && o.log.Committed() >= in.Position.Index && in.Idle
	}
	if !o.HasViews() {
		o.describeFounder(&in)
	}
	return in
}

// isIdle reports whether nothing is changing the copy.
func (o *Order) isIdle() bool { return !o.Acts() && o.writers.Load() == 0 && o.following.busy == 0 }

func (o *Order) record() record {
	v := &o.views
	if v.machine.View == nil {
		return v.recorder.latest
	}
	o.reviewPlace()
	r := record{Version: recordVersion, Record: v.machine.Record, Place: v.places.own}
	if v.hasBallot() && r.Voted {
		r.Ballot = v.ballot.State()
	}
	return r
}

// enforce puts the result of a step in force.
func (o *Order) enforce(out view.Output) {
	v := &o.views
	next, wasIdle := v.machine.View, !o.Acts() && !v.out.Follows
	if next != o.View() {
		o.adopt(next)
	}
	if out.Apart && !v.out.Apart {
		o.config.Logger.Error(apartText)
	}
	v.self, v.out = v.machine.Host, out
	if out.Leads && !o.leading.Load() {
		o.beginLead()
	}
	if !out.Leads && o.leading.Load() {
		o.endLead()
	}
	if out.Leads {
		o.awaitCopies(out.Awaited)
	}
	if out.Leads && o.host.Leads != nil {
		o.host.Leads(len(next.Hosts) > 1)
	}
	if !out.Writes {
		o.endTerm()
	} else if !o.Acts() {
		o.beginTerm()
	}
	o.choosePrimary()
	o.reviewSubscription()

	position, _ := o.log.Position()
	if !next.Contains(position) {
		out.Lease = 0
	}
	v.lease.Store(int64(out.Lease))
	v.relays.Store(o.primaryActs() && next.Host(v.self).ID != 0 && !o.host.Witness)
	serves := v.relays.Load() || o.Current()
	v.served.Store((serves || v.served.Load()) && !next.HasRemoved(v.self) && !out.Apart)
	if !wasIdle && !out.Writes && !out.Follows {
		o.wake()
	}
}

// adopt makes a view the one in force.
func (o *Order) adopt(next *view.View) {
	was := o.View()
	if was == nil {
		o.state.InView = true
		o.config.ViewsBegin()
	}
	if was.Epoch() != next.Epoch() {
		o.endLead()
		o.unsubscribe()
		o.log.Rename(was)
	}
	o.views.view.Store(next)
	o.logView(was, next)
}

func (o *Order) logView(was, next *view.View) {
	log := o.config.Logger.With("view", next.Number)
	if was.Epoch() != next.Epoch() && (was != nil || next.Epoch().Process == o.config.Node) {
		log.Info("primary of the ordered regions", "node", next.Host(next.Primary).Name)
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

// choosePrimary finds the member to which calls go. What an earlier one answers no longer counts.
func (o *Order) choosePrimary() {
	v := o.View()
	next := o.linkedMember(v.Epoch().Process)
	if v.HasRemoved(o.views.self) {
		next = nil
	}
	if was := o.primary; was != next && was != nil && was.link != nil {
		o.orphanCalls(was)
	}
	o.primary = next
	if next != nil && next.clock != 0 {
		o.host.PrimaryClock(next.clock + time.Since(next.clockAt).Milliseconds())
		next.clock = 0
	}
	if o.primaryName() != "" {
		o.vacant = time.Time{}
	} else if o.vacant.IsZero() {
		o.vacant = time.Now()
	}
}

func (o *Order) linkedMember(process cache.NodeID) *member {
	for _, m := range o.members {
		if m.link != nil && m.process == process {
			return m
		}
	}
	return nil
}
