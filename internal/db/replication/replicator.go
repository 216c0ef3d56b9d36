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

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/base/watchdog"
	"lateral/internal/db/replication/partial"
	"lateral/internal/db/replication/replica"
	"lateral/internal/db/replication/view"
)

// A Replicator runs replication on one host. Its methods may be called concurrently, and require
// Run to be running.
//
// It dispatches messages and link events to its components, and reconciles the components in turn.
// Each component uses only the core and the components that are declared before it. Logic that
// needs a later component is a method of the Replicator.
type Replicator struct {
	core
	MemberList MemberList   // the other members, their links, and which of them is the primary
	session    lightSession // a light host's cached keys
	Stalls     Stalls       // whether this host is slow
	probes     probes       // the messages that make the kernel repeat a lost packet early
	Ticks      Ticks        // the primary's time, by which keys expire
	Reads      Reads        // the lease, and the reads that wait for a commit
	Views      Views        // the view state machine, its ballots and its record; operator requests
	Heartbeats Heartbeats   // the state that this host announces
	Notes      Notes        // which client has made a change
	Failovers  Failovers    // handovers, on request or from a slow primary
	Grants     Grants       // the primary's side of the light hosts
	Syncs      Syncs        // how much of the log is synced to disk
	Disks      Disks        // whether the disks can store writes
	Lead       Lead         // the primary's side: replicas, full syncs and commits
	// requests to the primary, and their outcomes
	Calls       Calls
	Scripts     Scripts     // long scripts, and SCRIPT KILL
	Light       Light       // a light host's view and lease
	Executor    Executor    // runs writes and requests while this host is the primary
	Following   Following   // the replica's side: the subscription and the acknowledgements
	Comparisons Comparisons // checksum comparisons of the hosts' data

	// hasOwnValues is true if this host may hold values that bypassed the log. peersAreEqual is
	// true if all other data hosts are linked, and none of them does.
	hasOwnValues, peersAreEqual atomic.Bool
}

// New returns a Replicator that is not running yet. The caller must call Open next.
func New(c Config) *Replicator {
	if c.Atomic == nil {
		c.Atomic = func(bool) {}
	}
	o := &Replicator{core: core{config: c, wakeup: make(chan struct{}, 1)}}
	o.MemberList = MemberList{core: &o.core, members: map[cache.NodeID]*member{}, noPrimarySince: time.Now()}
	o.Stalls = Stalls{core: &o.core, memberList: &o.MemberList, active: make(chan struct{}, 1)}
	o.probes = probes{core: &o.core, awaits: o.awaitsMessage, began: time.Now()}
	o.Ticks = Ticks{core: &o.core, memberList: &o.MemberList}
	o.Reads = Reads{core: &o.core, memberList: &o.MemberList, probes: &o.probes}
	o.Views = Views{core: &o.core, memberList: &o.MemberList, session: &o.session, reads: &o.Reads}
	o.Heartbeats = Heartbeats{core: &o.core, memberList: &o.MemberList, stalls: &o.Stalls, ticks: &o.Ticks, views: &o.Views}
	o.Notes = Notes{core: &o.core, memberList: &o.MemberList, heartbeats: &o.Heartbeats}
	o.Failovers = Failovers{core: &o.core, memberList: &o.MemberList, stalls: &o.Stalls, views: &o.Views}
	o.Grants = Grants{core: &o.core, memberList: &o.MemberList, stalls: &o.Stalls, views: &o.Views}
	o.Syncs = Syncs{core: &o.core, memberList: &o.MemberList, reads: &o.Reads, synced: o.afterSync}
	o.Disks = Disks{core: &o.core, memberList: &o.MemberList, syncs: &o.Syncs, recorder: &o.Views.recorder}
	o.Lead = Lead{core: &o.core, memberList: &o.MemberList, stalls: &o.Stalls, probes: &o.probes, reads: &o.Reads, grants: &o.Grants, syncs: &o.Syncs, lastCopyDelay: MaxLastReplicaDelay}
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
	o.state = State{features: allFeatures}
	o.runCtx, o.cancelRun = context.WithCancel(context.Background())
	return o
}

const (
	// reconcileSoon is the interval between reconcile passes while the host is waiting for
	// something, such as an election.
	reconcileSoon = 20 * time.Millisecond
	// beatsPerSilence is the least number of heartbeats in Config.Silence.
	beatsPerSilence = 10
)

// Open attaches the Replicator to its host, and restores the stored view. It must be called before
// the host loads its files, and before Run and Start.
func (o *Replicator) Open(h Host) {
	v := &o.Views
	stored, err := decodeRecord(h.Record)
	if err != nil && h.Record != nil {
		o.config.Logger.Warn("the list of hosts cannot be read, so this host joins as a new host", "error", err)
	}
	o.host, o.log, o.marker.files = h, replica.NewLog(h.Records), h.Files
	// Until Start, the log is marked as partial, because the position of the data is unknown.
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

// Run runs the reconcile loop, which handles elections and heartbeats, and the executor, which
// serves requests. It returns when ctx is done.
func (o *Replicator) Run(ctx context.Context) error {
	var serving sync.WaitGroup
	serving.Go(func() { o.Executor.serve(ctx) })
	serving.Go(func() { o.Stalls.run(ctx) })
	// Shutdown runs these in reverse order: stop the executor, fail all waiters, wait for the
	// background tasks, and store the record a last time.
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
		long = o.host.Records.NeedsTrim()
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
		next := o.reconcile()
		timer.Reset(next)
		if o.config.Running != nil {
			o.config.Running(next)
		}
		// Flush even if no commit is pending, because evictions are logged without one.
		flusher.flush()
		o.Views.recorder.store(o.Views.recorder.latest, o.config.Silence/8)
		if o.HasView() && len(o.View().Hosts) > 1 {
			o.Views.recorder.rehearse(o.Disks.testInterval(), o.leading.Load())
		}
	}
}

// close gives up this host's role, and fails all pending reads, commits and calls.
func (o *Replicator) close() {
	var then callbacks
	o.mu.Lock()
	defer o.unlock(&then)
	o.closed = true
	o.cancelRun()
	o.Lead.endTerm()
	o.session.end()
	if o.HasView() {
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

var (
	errMessage = errors.New("a malformed message")
	errRejoins = errors.New("the peer has returned after a takeover, and joins as a new host")
)

// Receive handles a message from a linked member, and may retain it. It does not block. The caller
// must call WorkInLoop afterwards.
func (o *Replicator) Receive(from cache.NodeID, message string) error {
	// A request is decoded before core.mu is taken; see executor.go.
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
		o.Calls.withdrawAbandoned()
		o.probes.receiveProbe(m, &r)
	case pongMessage:
		o.Executor.receiveRollCallAnswer(m, o.probes.receivePong(m, &r))
	case partialMessage:
		return o.receivePartial(m, r.Rest, &then)
	case replyMessage:
		o.Calls.handleReply(m, &r, &then)
	case withdrawMessage:
		o.Executor.handleWithdrawal(m, &r)
	default:
		return errMessage
	}
	// The message may be the answer that the probes were waiting for.
	o.probes.clearIfAnswered(m)
	if r.Bad != "" {
		return errMessage
	}
	return nil
}

// ReceiveLent handles a message that is valid only during the call. It checks that the message fits
// into memory, and copies what it needs. The caller must call WorkInLoop afterwards.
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

// Linked registers a new link, and must be called before anything is read from it. hello is nil if
// the peer does not take part in replication.
func (o *Replicator) Linked(p Peer, l Link, hello *State) {
	o.mu.Lock()
	defer o.mu.Unlock()
	now := time.Now()
	m := o.MemberList.members[p.ID()]
	// The new link replaces one whose closing has not been reported yet.
	if m != nil && m.link != nil {
		o.unlink(m, now)
	}
	if m == nil || m.peer != p {
		m = &member{id: p.ID(), peer: p, gone: true}
		o.MemberList.members[m.id] = m
	}
	isReplacement := o.isRelinking(m)
	// Reset everything that describes the previous link.
	m.link, m.replicates = l, hello != nil
	m.heartbeatSentAt, m.confirmed = time.Time{}, 0
	m.outboundLoss, m.reportsLoss = lossMeter{}, false
	m.synced, m.syncAnswered = syncPoint{}, syncPoint{}
	m.process, m.addrs, m.localIP = p.Node(), l.Addrs(), l.LocalIP()
	m.sent, m.received = view.Heartbeat{}, view.Heartbeat{}
	o.MemberList.hasPeers.Store(true)
	if hello != nil {
		state := *hello
		// The hello of a simultaneous dial may be older than the last heartbeat on the link that it replaces.
		if isReplacement {
			state.Contact = m.state.Contact
		}
		o.updateMemberState(m, state)
		m.host, m.witness = hello.Host, hello.Witness
	}
	o.passRole(m)
	m.gone = false
	o.wake()
}

// Unlinked must be called after the last read from a link.
func (o *Replicator) Unlinked(id cache.NodeID, l Link) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if m := o.MemberList.members[id]; m != nil && m.link == l {
		o.unlink(m, time.Now())
		o.wake()
	}
}

// unlink ends everything that depends on a member's link: parked requests, calls in flight,
// subscriptions and the light host session.
func (o *Replicator) unlink(m *member, now time.Time) {
	o.queue.push(executorJob{abandon: m.link})
	o.Executor.endRollCalls(m, len(m.rollCalls))
	m.backlog = backlog{}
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
	// A periodic heartbeat that changes nothing needs no reconcile pass.
	if s == m.state && !m.heartbeatSentAt.IsZero() {
		return
	}
	m.state = s
	if s.Watches {
		o.Notes.wanted.Store(true)
	}
	o.wake()
}

// isSettled reports whether this host has a lease or a light host session. A heartbeat without
// changes can then wait for the next periodic reconcile pass.
func (o *Replicator) isSettled() bool { return o.Reads.HasLease() || o.session.link != nil }

// receiveHeartbeat stores a member's state, and passes its heartbeat to the view state machine.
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
	// The sender omits a view that it has already sent on this link.
	rules.View = cmp.Or(rules.View, m.received.View)
	answer := o.runsRules() && !m.state.Light && v.machine.Receive(v.now(), *rules, m.addrs)
	m.unanswered = m.unanswered || answer
	if answer || rules.IsNewsAfter(&m.received) || !o.isSettled() {
		o.wake()
	}
	// The state machine ignores heartbeats without a send time. Clear the time, so that it never
	// mistakes a light host for a full host.
	if m.state.Light {
		rules.Sent = 0
	}
	// A host that a takeover has removed may return under a new ID. Its link has withheld the cluster's
	// settings, which are sent when a link opens, so it needs a new link.
	if link := m.link; o.View().HasRemoved(m.host) && !o.View().HasRemoved(rules.ID) {
		then.add(func() { link.Abandon(errRejoins) })
	}
	m.received, m.host, m.witness = *rules, rules.ID, rules.Witness
	o.passRole(m)
	// Track since when the member's heartbeats have been late. rules.Ack is the time of the last
	// heartbeat that the member received from this host.
	m.lateSince = cmp.Or(m.lateSince, time.Now())
	if v.core.clock.last-rules.Ack <= o.maxGoodRoundTrip() {
		m.lateSince = time.Time{}
	}
	return nil
}
