// SPDX-License-Identifier: Apache-2.0

package order

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/base/invariant"
	"lateral/internal/base/valuecodec"
	"lateral/internal/db/gate"
	"lateral/internal/db/order/replica"
	"lateral/internal/db/order/view"
)

// An Order is one member's part in ordering the writes of a cluster. Its methods may be called
// concurrently. Run must be running.
type Order struct {
	config Config
	poke   chan struct{} // a review is due

	host   Host
	log    *replica.Log // nil before Open
	marker marker
	life   context.Context // of tasks; it ends with Run
	end    context.CancelFunc
	tasks  sync.WaitGroup

	gate   gate.Gate
	group  group
	queue  queue
	notes  notes
	ticks  ticks
	ledger ledger

	term    atomic.Pointer[Term] // nil unless this member acts
	writers atomic.Int64         // between Enter and Leave
	doubts  atomic.Uint64        // how often the copy has been given up, with the writes under way
	company atomic.Bool          // a member has a link, or has not been given up yet
	loaded  atomic.Bool          // see SetLoaded
	busy    atomic.Bool          // see PrimaryBusy

	settlement atomic.Pointer[settlement] // the latest, or nil

	leading     atomic.Bool   // it is the primary of the view
	alone       atomic.Bool   // and has neither followers nor files
	lastCommit  atomic.Uint64 // the number of the last commit
	transferred atomic.Uint64
	minReplicas atomic.Int64

	mu      sync.Mutex // guards the fields below, and those of members and calls
	closed  bool
	state   State
	members map[cache.NodeID]*member
	primary *member // the one that this member follows; nil: none, or itself
	kills   []*kill
	commits []commit // by position
	calls   calls
	reads   []read

	views         views
	restored      bool // the copy has begun with keys from files
	following     following
	syncs         syncs
	comparisons   comparisons
	followers     map[cache.NodeID]*follower // by process; nil unless it leads
	allPresent    time.Time                  // when no host was absent last
	flushed       uint64                     // the end of the log that is in the files, and may be sent
	writtenCommit uint64                     // the last commit whose changes are in the files

	announced State
	reviewed  time.Time // zero while reviews are not periodic
	resumed   time.Time // the end of the last pause of this process
	vacant    time.Time // since when no primary acts; zero while one does
}

// New returns an Order that is not running yet. Open must follow.
func New(c Config) *Order {
	o := &Order{config: c, poke: make(chan struct{}, 1), members: map[cache.NodeID]*member{}}
	o.queue.poke = make(chan struct{}, 1)
	o.queue.parked = map[requestKey]*Request{}
	o.comparisons.turn = make(chan struct{}, 1)
	o.calls.sent = map[uint64]*Call{}
	o.state.compatState, o.state.Outcomes, o.state.Compares = ownCompatState, true, true
	o.life, o.end = context.WithCancel(context.Background())
	o.vacant = time.Now()
	return o
}

func (o *Order) wake() {
	select {
	case o.poke <- struct{}{}:
	default:
	}
}

const (
	// reviewSoon is the period of reviews while something is waited for.
	reviewSoon = 20 * time.Millisecond
	// beatsPerSilence is the number of heartbeats in Config.Silence.
	beatsPerSilence = 10
)

// Run elects, and serves requests, until ctx ends.
func (o *Order) Run(ctx context.Context) error {
	var serving sync.WaitGroup
	serving.Go(func() { o.serve(ctx) })
	defer o.views.recorder.close(o.config.LinkTimeout)
	defer o.tasks.Wait()
	defer o.close()
	defer serving.Wait()
	timer := time.NewTimer(0)
	defer timer.Stop()
	flusher := flusher{order: o, tasks: &serving}
	var long <-chan struct{}
	if o.host.Records != nil {
		long = o.host.Records.Long()
	}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-long:
			o.trimLongLog()
			continue
		case <-o.poke:
		case <-timer.C:
		}
		timer.Reset(o.review())
		flusher.flush() // evictions have no commit
		o.views.recorder.store(o.views.recorder.latest, o.config.Silence/8)
	}
}

// review returns the time until the next is due.
func (o *Order) review() (next time.Duration) {
	var then callbacks
	defer then.run()
	o.mu.Lock()
	defer o.mu.Unlock()
	now := time.Now()
	if !o.reviewed.IsZero() && now.Sub(o.reviewed) > o.grace() {
		o.resumed = now
	}
	unsettled := o.reviewMembers(now, &then)
	o.reviewNotes()
	o.reviewScripts(&then)
	o.reviewRole()
	now = time.Now() // the disk may have taken its time
	o.reviewTick()
	o.reviewSyncs(&then)
	o.announce(now, true)
	o.sendVotes()
	o.advanceLocked(&then)
	o.reviewSettlement(now)
	o.reviewCalls(now, &then)
	o.reviewOutcomes(now)
	o.reviewComparisons(now)
	if invariant.Enabled {
		o.checkRole()
	}

	o.reviewed = now
	if changed := o.views.changed; changed != nil {
		close(changed)
		o.views.changed = nil
	}
	return o.nextReview(unsettled)
}

func (o *Order) reviewRole() {
	out := o.stepViews()
	if o.views.machine.View == nil {
		return
	}
	o.enforce(out)
	room := o.host.Room()
	o.state.Limit, o.state.TooSmall = room.Bytes, room.TooSmall
	o.trimLog()
	if o.Acts() && time.Since(o.ticks.takenAt) >= o.config.Silence/4 { // there is no heartbeat
		o.renewTick(time.Now())
	}
}

func (o *Order) nextReview(unsettled bool) time.Duration {
	electing := !o.vacant.IsZero() && o.hasClaimant()
	switch {
	case unsettled, electing, o.primaryName() != "" && len(o.calls.waiting)+len(o.calls.orphans) > 0:
		return reviewSoon
	case o.company.Load(), len(o.commits) > 0, !o.Acts(), view.Time(o.views.lease.Load()) != view.Never:
		return o.config.Silence / beatsPerSilence / 2
	}
	o.reviewed = time.Time{}
	return o.config.Silence / 2
}

// hasClaimant reports whether a member leads a view, and so is about to act.
func (o *Order) hasClaimant() bool {
	return o.state.Claim != 0 || o.find(func(m *member) bool { return m.votes() && m.state.Claim != 0 }) != nil
}

// callbacks are collected under Order.mu, and called after it is released.
type callbacks []func()

func (c *callbacks) add(f func()) { *c = append(*c, f) }

func (c *callbacks) run() {
	for _, f := range *c {
		f()
	}
}

// close fails everything that waits.
func (o *Order) close() {
	var then callbacks
	defer then.run()
	o.mu.Lock()
	defer o.mu.Unlock()
	o.closed = true
	o.end()
	o.endTerm()
	if o.HasViews() {
		o.marker.mark(o.log, o.isIdle())
		o.endLead()
		o.unsubscribe()
		o.advanceReads(&then)
	}
	for _, c := range o.commits {
		then.add(func() { c.done(errClosedInDoubt) })
	}
	o.commits = nil
	o.failCalls(&then)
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
)

var errMessage = errors.New("a malformed message")

// Receive handles a message of a linked member. It does not block.
func (o *Order) Receive(from cache.NodeID, message string) error {
	var then callbacks
	defer then.run()
	o.mu.Lock()
	defer o.mu.Unlock()
	m := o.members[from]
	if m == nil || m.link == nil || !m.ordered {
		return errMessage
	}
	r := valuecodec.Reader{Rest: message}
	switch r.Byte() {
	case stateMessage:
		return o.receiveHeartbeat(m, r.Rest, &then)
	case voteMessage:
		return o.receiveVote(m, r.Rest)
	case subscribeMessage:
		return o.receiveSubscribe(m, r.Rest)
	case offerMessage:
		o.receiveOffer(m, &r, &then)
	case ackMessage:
		o.receiveAck(m, &r, &then)
	case peerAckMessage:
		o.receivePeerAck(m, &r, &then)
	case confirmMessage:
		o.receiveConfirmation(m, &r)
	case syncedMessage:
		o.receiveSynced(m, &r)
	case sumMessage:
		o.receiveSum(m, &r)
	case requestMessage:
		o.takeRequest(m, &r)
	case replyMessage:
		o.takeReply(m, &r, &then)
	case withdrawMessage:
		o.takeWithdrawal(m, &r)
	default:
		return errMessage
	}
	if r.Bad != "" {
		return errMessage
	}
	return nil
}

// Status returns this member's view of the order, without partitions.
func (o *Order) Status() cache.OrderStatus {
	st := o.primaryStatus()
	o.describeHosts(&st)
	return st
}

func (o *Order) primaryStatus() cache.OrderStatus {
	o.mu.Lock()
	defer o.mu.Unlock()
	st := cache.OrderStatus{Primary: o.primaryName(), IsPrimary: o.state.Acting}
	if st.Primary == "" && o.loaded.Load() && !o.vacant.IsZero() && time.Since(o.vacant) > o.config.Silence {
		st.Problem = "no node has been the primary for " + time.Since(o.vacant).Round(time.Second).String() + ", so writes wait"
	}
	st.Problem = cmp.Or(o.awaited(), st.Problem)
	if name := o.busyMember(); name != "" {
		st.Problem = "a script on " + name + " has passed busy-reply-threshold, so commands are refused; SCRIPT KILL ends it"
	}
	return st
}

// primaryName is "" while none acts.
func (o *Order) primaryName() string {
	switch {
	case o.state.Acting:
		return o.config.Name
	case o.primaryActs():
		return o.primary.peer.Name()
	}
	return ""
}

func (o *Order) primaryActs() bool {
	p := o.primary
	if p == nil || p.link == nil || !p.state.Acting {
		return false
	}
	return p.state.Claim == o.View().Epoch().First
}
