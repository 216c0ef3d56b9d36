// SPDX-License-Identifier: Apache-2.0

package order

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
	"lateral/internal/db/order/partial"
	"lateral/internal/db/order/replica"
	"lateral/internal/db/order/view"
)

// An Order is one member's part in ordering the writes of a cluster. Its methods may be called
// concurrently. Run must be running.
//
// It hands messages and links to its parts, and reviews them in turn. The parts have all state, and most of the exported methods.
type Order struct {
	core
	roster      // the other members, their links and heartbeats, and which of them is the primary
	views       // the rules of package view, their ballots and their record; the operator's requests
	lead        // the primary's side: followers, feeds, refills and commits
	following   // the follower's side: the subscription and the acknowledgements
	calls       // the origin's side of requests: attempts, barriers and outcomes
	executor    // writers, groups, and the requests that run here
	reads       // the lease, and the reads that wait for a commit
	syncs       // how far the disk has the log
	comparisons // the comparison of copies by content
	ticks       // the primary's time in the log
	scripts     // long scripts, and SCRIPT KILL
	notes       // which client has made a change
	stalls      // how promptly this host works
	failovers   // the handover on request, and that of a slow primary
	probes      // the messages that make the kernel repeat a lost packet early
	grants      // the primary's side of the light hosts
	light       // a light host's side: its view, its lease and its keys

	hasOwnValues, peersAreEqual atomic.Bool // see peer_memory.go
}

// New returns an Order that is not running yet. Open must follow.
func New(c Config) *Order {
	if c.Atomic == nil {
		c.Atomic = func(bool) {}
	}
	o := &Order{core: core{config: c, poke: make(chan struct{}, 1)}}
	o.roster = roster{core: &o.core, views: &o.views, calls: &o.calls, ticks: &o.ticks, stalls: &o.stalls, members: map[cache.NodeID]*member{}, vacant: time.Now()}
	o.views = views{core: &o.core, roster: &o.roster, reads: &o.reads, light: &o.light}
	o.lead = lead{core: &o.core, grants: &o.grants, roster: &o.roster, calls: &o.calls, executor: &o.executor, reads: &o.reads, syncs: &o.syncs, stalls: &o.stalls, probes: &o.probes, lastCopyDelay: MaxLastCopyDelay}
	o.following = following{core: &o.core, roster: &o.roster, views: &o.views, lead: &o.lead, calls: &o.calls, executor: &o.executor, reads: &o.reads, syncs: &o.syncs, ticks: &o.ticks, notes: &o.notes}
	o.calls = calls{core: &o.core, roster: &o.roster, lead: &o.lead, following: &o.following, executor: &o.executor, syncs: &o.syncs, probes: &o.probes}
	o.executor = executor{core: &o.core, grants: &o.grants, lead: &o.lead, calls: &o.calls, comparisons: &o.comparisons, ticks: &o.ticks}
	o.reads = reads{core: &o.core, views: &o.views, lead: &o.lead, roster: &o.roster, probes: &o.probes}
	o.syncs = syncs{core: &o.core, roster: &o.roster, lead: &o.lead, following: &o.following, reads: &o.reads}
	o.comparisons = comparisons{core: &o.core, lead: &o.lead, following: &o.following, calls: &o.calls, executor: &o.executor, reads: &o.reads, ticks: &o.ticks, turn: make(chan struct{}, 1)}
	o.ticks = ticks{core: &o.core, roster: &o.roster, following: &o.following, executor: &o.executor}
	o.scripts = scripts{core: &o.core, roster: &o.roster, calls: &o.calls, executor: &o.executor}
	o.notes = notes{core: &o.core, roster: &o.roster}
	o.stalls = stalls{core: &o.core, roster: &o.roster}
	o.failovers = failovers{core: &o.core, roster: &o.roster, views: &o.views, stalls: &o.stalls}
	o.probes = probes{core: &o.core, roster: &o.roster, lead: &o.lead, calls: &o.calls, reads: &o.reads, began: time.Now()}
	o.grants = grants{core: &o.core, stalls: &o.stalls, roster: &o.roster, views: &o.views}
	o.light = light{core: &o.core, roster: &o.roster, views: &o.views, reads: &o.reads}
	o.executor.queue = queue{poke: make(chan struct{}, 1), parked: map[requestKey]*Request{}}
	o.calls.sent = map[uint64]*Call{}
	o.state = State{compatState: ownCompatState}
	o.life, o.endLife = context.WithCancel(context.Background())
	return o
}

const (
	// reviewSoon is the period of reviews while something is waited for.
	reviewSoon = 20 * time.Millisecond
	// beatsPerSilence is the number of heartbeats in Config.Silence.
	beatsPerSilence = 10
)

// Open gives the order its host, before that reads its files. It is called before Run and Start.
func (o *Order) Open(h Host) {
	v := &o.views
	stored, err := decodeRecord(h.Record)
	if err != nil && h.Record != nil {
		o.config.Logger.Warn("the list of hosts cannot be read, so this host joins as a new one", "error", err)
	}
	o.host, o.log, o.marker.files = h, replica.NewLog(h.Records), h.Files
	o.log.Reset(view.Position{}, true)
	o.loading.Store(true)
	if h.Light != nil {
		o.light.holder, o.state.Light = partial.NewHolder(h.Light), true
	}
	v.clock.began = time.Now()
	v.recorder = recorder{save: h.Save, saved: o.wake, stored: stored, latest: stored}
	v.stored = stored.Record
	v.newMachine()
	o.self, v.places = v.machine.Host, newPlaces(stored.Place, &h)
	if stored.View != nil {
		v.openBallot(stored.Ballot)
		o.adopt(stored.View)
	}
}

// Run elects, and serves requests, until ctx ends.
func (o *Order) Run(ctx context.Context) error {
	var serving sync.WaitGroup
	serving.Go(func() { o.executor.serve(ctx) })
	serving.Go(func() { o.stalls.run(ctx) })
	defer o.views.recorder.close(o.config.LinkTimeout)
	defer o.tasks.Wait()
	defer o.close()
	defer serving.Wait()
	timer := time.NewTimer(0)
	defer timer.Stop()
	flusher := flusher{lead: &o.lead, tasks: &serving}
	var long <-chan struct{}
	if o.host.Records != nil {
		long = o.host.Records.Long()
	}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-long:
			o.lead.trimLongLog()
			continue
		case <-o.poke:
		case <-timer.C:
		}
		timer.Reset(o.review())
		flusher.flush() // evictions have no commit
		o.views.recorder.store(o.views.recorder.latest, o.config.Silence/8)
	}
}

// close fails everything that waits.
func (o *Order) close() {
	var then callbacks
	o.mu.Lock()
	defer o.unlock(&then)
	o.closed = true
	o.endLife()
	o.lead.endTerm()
	o.light.endSession()
	if o.HasViews() {
		o.marker.mark(o.log, o.following.isIdle())
		o.lead.end()
		o.following.unsubscribe()
		o.reads.advance(&then)
	}
	for _, c := range o.lead.commits {
		then.add(func() { c.done(errClosedInDoubt) })
	}
	o.lead.commits = nil
	o.calls.failAll(&then)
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
	echoMessage
	partialMessage
)

var errMessage = errors.New("a malformed message")

// Receive handles a message of a linked member. It does not block.
func (o *Order) Receive(from cache.NodeID, message string) error {
	if isRequest(message) {
		return o.executor.receiveRequest(from, message, false)
	}
	var then callbacks
	o.mu.Lock()
	defer o.unlock(&then)
	m := o.roster.members[from]
	if m == nil || m.link == nil || !m.ordered {
		return errMessage
	}
	r := valuecodec.Reader{Rest: message}
	switch r.Byte() {
	case stateMessage:
		return o.receiveHeartbeat(m, r.Rest, &then)
	case voteMessage:
		return o.views.receiveVote(m, r.Rest)
	case subscribeMessage:
		return o.lead.receiveSubscribe(m, r.Rest)
	case offerMessage:
		o.following.receiveOffer(m, &r, &then)
	case ackMessage:
		o.lead.receiveAck(m, &r, &then)
	case peerAckMessage:
		o.following.receivePeerAck(m, &r, &then)
	case confirmMessage:
		o.ledger.receiveConfirmation(m.process, &r)
	case syncedMessage:
		o.syncs.receiveSynced(m, &r)
	case sumMessage:
		o.comparisons.receiveSum(m, &r)
	case probeMessage:
		o.probes.receiveProbe(m, &r)
	case echoMessage:
		o.probes.receiveEcho(m, &r)
	case partialMessage:
		return o.receivePartial(m, r.Rest, &then)
	case replyMessage:
		o.calls.takeReply(m, &r, &then)
	case withdrawMessage:
		o.executor.takeWithdrawal(m, &r)
	default:
		return errMessage
	}
	if r.Bad != "" {
		return errMessage
	}
	return nil
}

// ReceiveLent is Receive for a message that it must not keep.
func (o *Order) ReceiveLent(from cache.NodeID, message string) error {
	if isRequest(message) {
		return o.executor.receiveRequest(from, message, true)
	}
	return o.Receive(from, borrow.Join("", message))
}

func (o *Order) receivePartial(from *member, message string, then *callbacks) error {
	if o.IsLight() {
		o.light.receive(from, message, then)
		return nil
	}
	advanced, err := o.grants.receive(from, message)
	if advanced {
		o.lead.advanceLocked(then)
	}
	return err
}

// Linked is called before anything is read from a new link. hello is nil if the peer takes no part.
func (o *Order) Linked(p Peer, l Link, hello *State) {
	o.mu.Lock()
	defer o.mu.Unlock()
	now := time.Now()
	m := o.roster.members[p.ID()]
	if m != nil && m.link != nil { // the end of the link that this one replaces is reported later
		o.unlink(m, now)
	}
	if m == nil || m.peer != p {
		m = &member{id: p.ID(), peer: p, gone: true}
		o.roster.members[m.id] = m
	}
	m.link, m.ordered = l, hello != nil
	m.beaten, m.confirmed, m.probing = time.Time{}, 0, probing{}
	m.synced, m.syncAnswered = syncPoint{}, syncPoint{}
	m.process, m.addrs, m.localIP = p.Node(), l.Addrs(), l.LocalIP()
	m.sent, m.received, m.old = view.Heartbeat{}, view.Heartbeat{}, oldHost{}
	o.roster.company.Store(true)
	if hello != nil {
		o.takeState(m, *hello)
		m.host, m.witness = hello.Host, hello.Witness
	}
	o.passRole(m)
	m.gone = false
	o.wake()
}

// Unlinked is called when nothing more is read from a link.
func (o *Order) Unlinked(id cache.NodeID, l Link) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if m := o.roster.members[id]; m != nil && m.link == l {
		o.unlink(m, time.Now())
		o.wake()
	}
}

func (o *Order) unlink(m *member, now time.Time) {
	o.executor.queue.push(job{abandon: m.link})
	o.calls.orphanAll(m)
	o.lead.endFeed(m)
	if o.following.link == m.link {
		o.following.unsubscribe()
	}
	if o.light.session == m.link {
		o.light.endSession()
	}
	m.heardAt = now.Add(-m.link.Silence())
	m.link, m.lostAt, m.watched = nil, now, time.Time{}
}

func (o *Order) takeState(m *member, s State) {
	if s == m.state && !m.beaten.IsZero() { // a heartbeat
		return
	}
	m.state = s
	if s.Watches {
		o.notes.wanted.Store(true)
	}
	o.wake()
}

// isSettled reports whether a heartbeat without news can wait for the next periodic review.
func (o *Order) isSettled() bool { return o.reads.Current() || o.light.session != nil }

func (o *Order) receiveHeartbeat(m *member, text string, then *callbacks) error {
	var h heartbeat
	if err := json.Unmarshal([]byte(text), &h); err != nil {
		return errMessage
	}
	o.takeState(m, h.State)
	o.ticks.receive(m, h.Tick)
	o.scripts.review(then)
	m.clock, m.clockAt = h.Clock, time.Now()
	m.stall, m.leavesOut = h.Stall, h.LeavesOut
	rules, v := h.Rules, &o.views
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
	if v.clock.last-rules.Ack <= o.promptTime() {
		m.lateSince = time.Time{}
	}
	return nil
}
