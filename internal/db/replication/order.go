// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/base/valuecodec"
	"lateral/internal/base/watchdog"
	"lateral/internal/db/replication/partial"
	"lateral/internal/db/replication/replica"
	"lateral/internal/db/replication/view"
)

// An Replicator is one member's part in ordering the writes of a cluster. Its methods may be called
// concurrently. Run must be running.
//
// It hands messages and links to its parts, and reviews them in turn. A part uses the core, and the parts that are declared
// before it. What needs a later part is a method of the Order.
type Replicator struct {
	core
	MemberList  MemberList   // the other members, their links, and which of them is the primary
	session     lightSession // a light host's keys
	Stalls      Stalls       // how promptly this host works
	probes      probes       // the messages that make the kernel repeat a lost packet early
	Ticks       Ticks        // the primary's time in the log
	Reads       Reads        // the lease, and the reads that wait for a commit
	Views       Views        // the rules of package view, their ballots and their record; the operator's requests
	Heartbeats  Heartbeats   // the state that this member announces
	Notes       Notes        // which client has made a change
	Failovers   Failovers    // the handover on request, and that of a slow primary
	Grants      Grants       // the primary's side of the light hosts
	Syncs       Syncs        // how far the disk has the log
	Lead        Lead         // the primary's side: followers, feeds, refills and commits
	Calls       Calls        // the origin's side of requests: attempts, barriers and outcomes
	Scripts     Scripts      // long scripts, and SCRIPT KILL
	Light       Light        // a light host's view and lease
	Executor    Executor     // writers, groups, and the requests that run here
	Following   Following    // the follower's side: the subscription and the acknowledgements
	Comparisons Comparisons  // the comparison of copies by content

	hasOwnValues, peersAreEqual atomic.Bool // see peer_memory.go
}

// New returns an Order that is not running yet. Open must follow.
func New(c Config) *Replicator {
	if c.Atomic == nil {
		c.Atomic = func(bool) {}
	}
	o := &Replicator{core: core{config: c, wakeup: make(chan struct{}, 1)}}
	o.MemberList = MemberList{core: &o.core, members: map[cache.NodeID]*member{}, noPrimarySince: time.Now()}
	o.Stalls = Stalls{core: &o.core, memberList: &o.MemberList}
	o.probes = probes{core: &o.core, awaits: o.awaitsMessage, began: time.Now()}
	o.Ticks = Ticks{core: &o.core, memberList: &o.MemberList}
	o.Reads = Reads{core: &o.core, memberList: &o.MemberList, probes: &o.probes}
	o.Views = Views{core: &o.core, memberList: &o.MemberList, session: &o.session, reads: &o.Reads}
	o.Heartbeats = Heartbeats{core: &o.core, memberList: &o.MemberList, stalls: &o.Stalls, ticks: &o.Ticks, views: &o.Views}
	o.Notes = Notes{core: &o.core, memberList: &o.MemberList, heartbeats: &o.Heartbeats}
	o.Failovers = Failovers{core: &o.core, memberList: &o.MemberList, stalls: &o.Stalls, views: &o.Views}
	o.Grants = Grants{core: &o.core, memberList: &o.MemberList, stalls: &o.Stalls, views: &o.Views}
	o.Syncs = Syncs{core: &o.core, memberList: &o.MemberList, reads: &o.Reads, synced: o.afterSync}
	o.Lead = Lead{core: &o.core, memberList: &o.MemberList, stalls: &o.Stalls, probes: &o.probes, reads: &o.Reads, grants: &o.Grants, syncs: &o.Syncs, lastCopyDelay: MaxLastCopyDelay}
	o.Calls = Calls{core: &o.core, stalls: &o.Stalls, memberList: &o.MemberList, probes: &o.probes, syncs: &o.Syncs, lead: &o.Lead}
	o.Scripts = Scripts{core: &o.core, memberList: &o.MemberList, heartbeats: &o.Heartbeats, calls: &o.Calls}
	o.Light = Light{core: &o.core, memberList: &o.MemberList, session: &o.session, reads: &o.Reads, views: &o.Views, calls: &o.Calls}
	o.Executor = Executor{core: &o.core, memberList: &o.MemberList, ticks: &o.Ticks, reads: &o.Reads, grants: &o.Grants, calls: &o.Calls, lead: &o.Lead}
	o.Following = Following{core: &o.core, memberList: &o.MemberList, probes: &o.probes, ticks: &o.Ticks, reads: &o.Reads, views: &o.Views, notes: &o.Notes, syncs: &o.Syncs, calls: &o.Calls, lead: &o.Lead, executor: &o.Executor}
	o.Comparisons = Comparisons{core: &o.core, ticks: &o.Ticks, reads: &o.Reads, calls: &o.Calls, lead: &o.Lead, executor: &o.Executor, permit: make(chan struct{}, 1)}
	o.queue = jobQueue{executor: &o.Executor, wakeup: make(chan struct{}, 1), parked: map[requestKey]*Request{}}
	o.Executor.Handle(comparison, o.Comparisons.answer)
	o.watchdog = watchdog.Watchdog{Period: c.Silence / beatsPerSilence / 2, Delegate: o.delegate}
	o.Calls.sent = map[uint64]*Call{}
	o.state = State{compatState: ownCompatState}
	o.runCtx, o.cancelRun = context.WithCancel(context.Background())
	return o
}

const (
	// reconcileSoon is the period of reviews while something is waited for.
	reconcileSoon = 20 * time.Millisecond
	// beatsPerSilence is the number of heartbeats in Config.Silence.
	beatsPerSilence = 10
)

// Open gives the order its host, before that reads its files. It is called before Run and Start.
func (o *Replicator) Open(h Host) {
	v := &o.Views
	stored, err := decodeRecord(h.Record)
	if err != nil && h.Record != nil {
		o.config.Logger.Warn("the list of hosts cannot be read, so this host joins as a new one", "error", err)
	}
	o.host, o.log, o.marker.files = h, replica.NewLog(h.Records), h.Files
	o.log.Reset(view.Position{}, true)
	o.loading.Store(true)
	if h.Light != nil {
		o.session.holder, o.state.Light = partial.NewHolder(h.Light), true
	}
	v.core.clock.began = time.Now()
	v.recorder = recordWriter{save: h.Save, beforeSave: o.Syncs.syncBeforeView, saved: o.wake, stored: stored, latest: stored}
	v.stored = stored.Record
	v.newMachine()
	o.self, v.location = v.machine.Host, newLocationState(stored.Place, &h)
	if stored.View != nil {
		v.openBallot(stored.Ballot)
		o.adopt(stored.View)
	}
}

// Run elects, and serves requests, until ctx ends.
func (o *Replicator) Run(ctx context.Context) error {
	var serving sync.WaitGroup
	serving.Go(func() { o.Executor.serve(ctx) })
	serving.Go(func() { o.Stalls.run(ctx) })
	defer o.Views.recorder.close(o.config.LinkTimeout)
	defer o.tasks.Wait()
	defer o.close()
	defer serving.Wait()
	defer o.watchdog.Close()
	timer := time.NewTimer(0)
	defer timer.Stop()
	flusher := flusher{lead: &o.Lead, tasks: &serving}
	var long <-chan struct{}
	if o.host.Records != nil {
		long = o.host.Records.Long()
	}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-long:
			o.Lead.trimLongLog()
			continue
		case <-o.wakeup:
		case <-timer.C:
		}
		timer.Reset(o.reconcile())
		flusher.flush() // evictions have no commit
		o.Views.recorder.store(o.Views.recorder.latest, o.config.Silence/8)
	}
}

// close fails everything that waits.
func (o *Replicator) close() {
	var then callbacks
	o.mu.Lock()
	defer o.unlock(&then)
	o.closed = true
	o.cancelRun()
	o.Lead.endTerm()
	o.session.end()
	if o.HasViews() {
		o.marker.mark(o.log, o.Following.isIdle())
		o.Lead.end()
		o.Following.unsubscribe()
		o.Reads.advance(&then)
	}
	for _, c := range o.Lead.commits {
		then.add(c.abort)
	}
	o.Lead.commits = nil
	o.Calls.failAll(&then)
}

// The kinds of messages.
const (
	stateMessage = iota + 1
	requestMessage
	replyMessage
	withdrawMessage
	voteMessage
	subscribeMessage
	offerMessage
	ackMessage
	peerAckMessage
	confirmMessage
	syncedMessage
	sumMessage
	probeMessage
	pongMessage
	partialMessage
)

var errMessage = errors.New("a malformed message")

// Receive handles a message of a linked member. It does not block. WorkInLoop must follow.
func (o *Replicator) Receive(from cache.NodeID, message string) error {
	if isRequest(message) {
		return o.Executor.receiveRequest(from, message, false)
	}
	var then callbacks
	o.mu.Lock()
	defer o.unlock(&then)
	m := o.MemberList.members[from]
	if m == nil || m.link == nil || !m.replicates {
		return errMessage
	}
	r := valuecodec.Reader{Rest: message}
	switch r.Byte() {
	case stateMessage:
		return o.receiveHeartbeat(m, r.Rest, &then)
	case voteMessage:
		return o.Views.receiveVote(m, r.Rest)
	case subscribeMessage:
		return o.Lead.receiveSubscribe(m, r.Rest)
	case offerMessage:
		o.Following.receiveOffer(m, &r, &then)
	case ackMessage:
		o.Lead.receiveAck(m, &r, &then)
	case peerAckMessage:
		o.Following.receivePeerAck(m, &r, &then)
	case confirmMessage:
		o.ledger.receiveConfirmation(m.process, &r)
	case syncedMessage:
		o.Syncs.receiveSynced(m, &r)
	case sumMessage:
		o.Comparisons.receiveSum(m, &r)
	case probeMessage:
		o.probes.receiveProbe(m, &r)
	case pongMessage:
		o.probes.receivePong(m, &r)
	case partialMessage:
		return o.receivePartial(m, r.Rest, &then)
	case replyMessage:
		o.Calls.handleReply(m, &r, &then)
	case withdrawMessage:
		o.Executor.handleWithdrawal(m, &r)
	default:
		return errMessage
	}
	o.probes.clearIfAnswered(m)
	if r.Bad != "" {
		return errMessage
	}
	return nil
}

// ReceiveLent is Receive for a message that it must not keep.
func (o *Replicator) ReceiveLent(from cache.NodeID, message string) error {
	if refusal := o.AdmitMessage(message, len(message)); refusal != nil {
		return o.ReceiveRefused(from, message, refusal)
	}
	if isRequest(message) {
		return o.Executor.receiveRequest(from, message, true)
	}
	return o.Receive(from, borrow.Join("", message))
}

func (o *Replicator) receivePartial(from *member, message string, then *callbacks) error {
	if o.IsLight() {
		o.Light.receive(from, message, then)
		return nil
	}
	advanced, err := o.Grants.receive(from, message)
	if advanced {
		o.Lead.advanceLocked(then)
	}
	return err
}

// Linked is called before anything is read from a new link. hello is nil if the peer takes no part.
func (o *Replicator) Linked(p Peer, l Link, hello *State) {
	o.mu.Lock()
	defer o.mu.Unlock()
	now := time.Now()
	m := o.MemberList.members[p.ID()]
	if m != nil && m.link != nil { // the end of the link that this one replaces is reported later
		o.unlink(m, now)
	}
	if m == nil || m.peer != p {
		m = &member{id: p.ID(), peer: p, gone: true}
		o.MemberList.members[m.id] = m
	}
	m.link, m.replicates = l, hello != nil
	m.heartbeatSentAt, m.confirmed = time.Time{}, 0
	m.outboundLoss, m.reportsLoss = lossMeter{}, false
	m.synced, m.syncAnswered = syncPoint{}, syncPoint{}
	m.process, m.addrs, m.localIP = p.Node(), l.Addrs(), l.LocalIP()
	m.sent, m.received, m.old = view.Heartbeat{}, view.Heartbeat{}, oldHost{}
	o.MemberList.hasPeers.Store(true)
	if hello != nil {
		o.updateMemberState(m, *hello)
		m.host, m.witness = hello.Host, hello.Witness
	}
	o.passRole(m)
	m.gone = false
	o.wake()
}

// Unlinked is called when nothing more is read from a link.
func (o *Replicator) Unlinked(id cache.NodeID, l Link) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if m := o.MemberList.members[id]; m != nil && m.link == l {
		o.unlink(m, time.Now())
		o.wake()
	}
}

func (o *Replicator) unlink(m *member, now time.Time) {
	o.queue.push(executorJob{abandon: m.link})
	o.Calls.orphanAll(m)
	o.Lead.endFeed(m)
	if o.followed.link == m.link {
		o.Following.unsubscribe()
	}
	if o.session.link == m.link {
		o.session.end()
	}
	m.probing.end()
	m.heardAt = now.Add(-m.link.Silence())
	m.link, m.lostAt, m.watched = nil, now, time.Time{}
}

func (o *Replicator) updateMemberState(m *member, s State) {
	if s == m.state && !m.heartbeatSentAt.IsZero() { // a heartbeat
		return
	}
	m.state = s
	if s.Watches {
		o.Notes.wanted.Store(true)
	}
	o.wake()
}

// isSettled reports whether a heartbeat without news can wait for the next periodic review.
func (o *Replicator) isSettled() bool { return o.Reads.Current() || o.session.link != nil }

func (o *Replicator) receiveHeartbeat(m *member, text string, then *callbacks) error {
	var h heartbeat
	if err := json.Unmarshal([]byte(text), &h); err != nil {
		return errMessage
	}
	o.updateMemberState(m, h.State)
	o.Ticks.receive(m, h.Tick)
	o.Scripts.reconcile(then)
	m.clock, m.clockAt = h.Clock, time.Now()
	m.stall, m.leavesOut, m.reportsLoss = h.Stall, h.LeavesOut, h.Lossy
	m.workRoom = h.WorkRoom
	rules, v := h.Rules, &o.Views
	if rules == nil {
		return nil
	}
	if rules.Process != m.process || rules.ID == 0 || rules.ID > view.MaxHostID || rules.View.Check() != nil {
		return errMessage
	}
	rules.View = cmp.Or(rules.View, m.received.View)
	answer := o.runsRules() && !m.state.Light && v.machine.Receive(v.now(), *rules, m.addrs)
	m.unanswered = m.unanswered || answer
	if answer || isNews(rules, &m.received) || !o.isSettled() {
		o.wake()
	}
	if m.state.Light { // the rules must not take it for a host
		rules.Sent = 0
	}
	m.received, m.host, m.witness = *rules, rules.ID, rules.Witness
	o.passRole(m)
	m.lateSince = cmp.Or(m.lateSince, time.Now())
	if v.core.clock.last-rules.Ack <= o.maxGoodRoundTrip() {
		m.lateSince = time.Time{}
	}
	return nil
}
