// SPDX-License-Identifier: Apache-2.0

package view

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

const (
	lease = 2 * time.Second
	beat  = lease / 4

	// maxSteps bounds a run, in case the hosts answer each other forever.
	maxSteps = 100_000
)

var settings = Config{Lease: lease, MaxRestartWait: 3 * lease, Prompt: beat * 3 / 2}

// A world is a model of a cluster. Its hosts run the real Machine and Ballot, while the clock, the
// network, the disks and the logs are simulated. A log is a string with one letter per write.
type world struct {
	now      Time
	hosts    []host
	queue    []message
	links    [5][5]linkState
	started  Process
	written  rune
	config   Config
	interval time.Duration // the time between two ticks of the clock

	arbiter arbiterModel

	lights int // the number of light hosts that have started
	leases [maxLights]lightLease

	quiet         bool // clients send no writes
	acknowledged  string
	lossAllowed   bool    // a documented case of data loss has occurred, so the safety checks are off
	history       []event `fingerprint:"-"`
	newest        *View   // the view with the highest number that any host has installed
	reusesNumbers bool    // a primary has lost views that it had not stored, so the highest number need not be the newest
	lostPower     bool    // some host has lost power
	isResizing    bool    // a host is joining or being removed, and may be listed before or after it has a vote
	forbidsLoss   bool    // the safety checks stay on even in the documented cases of data loss
	takeover      EpochID // the epoch that the last takeover by hand has begun
	failure       string
}

// A linkState is the condition of one direction of a link.
type linkState uint8

const (
	open    linkState = iota
	slow              // messages are delivered after those of all open links
	stalled           // messages are held until the link heals
	cut
)

type host struct {
	machine                                               *Machine // nil while the host is down
	witness, ephemeral, paused, stopping, moved, takeover bool
	remove                                                []HostID
	failover                                              Failover
	out                                                   Output
	sent                                                  [5]Heartbeat
	heard                                                 Time // the last contact with a permanent host that holds data
	startedAt                                             Time
	founder, late                                         bool

	waitsUntil [maxLights]Time // on a primary, when each light host's lease expires

	downAfter time.Duration // the host's setting, which survives a restart

	usesArbiter bool // the host's setting, which survives a restart
	client      arbiterClient

	hung *disk  // what the disk had stored when it began to hang, or nil
	full *files // what the data files held when the disk filled up, or nil

	lossy   bool // the host's links count as lossy, although the model delivers all messages
	lingers bool // the disk stores a pending view, but does not confirm the write

	// dismissed means that a takeover has removed the host, and that it has not received a log since.
	dismissed bool

	backup *host // the host's files at an earlier time

	// unaware means that the files lack writes, and that the disk has not recorded this. informed
	// marks the hosts that were running at the time, because only they can know of the missing writes.
	unaware  bool
	informed [5]bool

	record   Record
	log      string
	synced   int  // the length of the log when the host last had to sync it
	lostTail bool // a power loss has shortened the log, and the host has not caught up since
	epoch    EpochID
	acked    map[Process]int // the log length that each replica has acknowledged; shared by clones, so never modified

	// A Ballot cannot be copied, so a clone of the world rebuilds it by replaying steps.
	ballot    *Ballot `fingerprint:"-"`
	ballotOf  ID
	stored    *BallotState
	progress  BallotProgress
	steps     []func(*Ballot) `fingerprint:"-"`
	stepsHash uint64          // represents steps in a fingerprint
	votes     []message       // ballot messages that wait until the vote is on disk
}

type disk struct {
	record Record
	ballot *BallotState
	steps  int
}

type files struct {
	log   string
	epoch EpochID
}

type message struct {
	from, to      int
	sender        Process
	ended         bool
	beat          *Heartbeat
	log           string
	leads, awaits bool
	offers        bool // the primary offers a full sync
	follows       EpochID
	vote          *BallotMessage `fingerprint:"-"`
	encodedVote   []byte         // represents vote in a fingerprint
	of            ID
	call          arbiterCall
}

// newWorld returns a healthy cluster with one host per letter: d holds data, w is a witness, e is
// ephemeral, and v is an ephemeral witness. Host 0 is the primary.
func newWorld(kinds string) *world {
	w := &world{now: time.Second, hosts: make([]host, len(kinds)), config: settings, interval: beat}
	for i, kind := range kinds {
		w.hosts[i].witness, w.hosts[i].ephemeral = kind == 'w' || kind == 'v', kind == 'e' || kind == 'v'
		w.hosts[i].founder = i == 0
		w.start(i)
		w.run(lease)
	}
	return w
}

func (w *world) clone() *world {
	c := *w
	c.hosts, c.queue, c.history = slices.Clone(w.hosts), slices.Clone(w.queue), slices.Clip(w.history)
	for i := range c.hosts {
		h := &c.hosts[i]
		h.ballot, h.steps, h.votes = nil, slices.Clip(h.steps), slices.Clip(h.votes)
		if h.machine != nil {
			h.machine = new(*h.machine)
			h.machine.peers = slices.Clone(h.machine.peers)
		}
	}
	return &c
}

func (w *world) fail(format string, args ...any) {
	if w.failure == "" {
		w.failure = fmt.Sprintf("at %v: ", w.now) + fmt.Sprintf(format, args...) + "\n" + w.String()
	}
}

func (w *world) String() string {
	text := fmt.Sprintln(w.history)
	for i, h := range w.hosts {
		if m := h.machine; m != nil {
			text += fmt.Sprintf("%d: process %d, log %d, behind %v, %+v %+v %+v\n   %s\n", i, m.self.Process, len(h.log), m.Behind, h.out, m.epochState, m.viewState, describe(m.View))
		}
	}
	return text
}

func describe(v *View) string {
	if v == nil {
		return "no view"
	}
	text := fmt.Sprint("view ", v.Number)
	for _, h := range v.Hosts {
		text += fmt.Sprintf(", %s (process %d, current %v, votes %v)", h.Name, h.Process, h.Current, h.Votes)
	}
	for _, e := range v.Epochs {
		text += fmt.Sprintf("; epoch %d of process %d from %d", e.First, e.Process, e.Start.Index)
	}
	return text
}

func address(host int) string { return "abcde"[host : host+1] }

// time reads the clock, which advances by a nanosecond because a Machine needs increasing times.
func (w *world) time() Time {
	w.now++
	return w.now
}

func (w *world) start(i int) {
	h := &w.hosts[i]
	if h.machine != nil {
		w.fail("cannot start host %d: it is already running", i)
	}
	w.started++
	self := Identity{ID: HostID(w.started), Process: w.started, Name: fmt.Sprint("h", i), Witness: h.witness, Ephemeral: h.ephemeral, KnowsLights: true}
	h.startedAt = w.time()
	config := w.config
	config.DownAfter = h.downAfter
	h.machine = New(h.startedAt, config, self, h.record)
	w.step(i, true)
}

// end terminates a host's process, and keeps only what its disk has stored. If proof is true, the other hosts
// are notified of the exit.
func (w *world) end(i int, proof bool) {
	h := &w.hosts[i]
	w.queue = slices.DeleteFunc(w.queue, func(m message) bool { return m.to == i || m.from == i })
	for to := range w.hosts {
		if proof {
			w.send(message{from: i, to: to, ended: true})
		}
	}
	if h.record.Voted {
		h.stored = h.openBallot().State()
	}
	h.record = h.machine.DiskRecord()
	if h.hung != nil {
		w.loseUnstoredViews(h)
		h.record, h.stored, h.ballotOf = h.hung.record, h.hung.ballot, h.hung.record.View.ID()
	}
	h.record.View, h.client = h.record.View.WithoutToken(), arbiterClient{}
	h.progress = h.stored.Progress()
	losesWrites := h.full != nil || h.ephemeral
	if h.full != nil {
		h.log, h.epoch = h.full.log, h.full.epoch
		h.unaware = h.hung != nil && !h.record.Behind
		for other := range w.hosts {
			h.informed[other] = other != i && w.hosts[other].machine != nil
		}
	}
	h.machine, h.ballot, h.steps, h.out, h.paused, h.stopping = nil, nil, nil, Output{}, false, false
	h.hung, h.full, h.votes, h.founder, h.failover, h.lingers = nil, nil, nil, false, Failover{}, false
	h.stepsHash, h.sent, h.acked = 0, [5]Heartbeat{}, nil
	if h.ephemeral {
		*h = host{ephemeral: true}
	}
	w.lossAllowed = w.lossAllowed || (losesWrites && !w.isKept())
}

// isKept reports whether some host has all acknowledged writes. A stopping ephemeral host does not
// count, because its data is about to vanish.
func (w *world) isKept() bool {
	return slices.ContainsFunc(w.hosts, func(h host) bool {
		return strings.HasPrefix(h.log, w.acknowledged) && !(h.ephemeral && h.stopping)
	})
}

func (h *host) openBallot() *Ballot {
	if id := h.machine.View.ID(); id != h.ballotOf {
		h.ballot, h.ballotOf, h.stored, h.steps, h.progress = nil, id, nil, nil, BallotProgress{}
	}
	if h.ballot == nil {
		var voters []uint64
		for _, id := range h.machine.View.Voters() {
			voters = append(voters, uint64(id))
		}
		h.ballot = NewBallot(uint64(h.machine.Host), voters, h.stored)
		for _, step := range h.steps {
			step(h.ballot)
		}
		h.ballot.TakeMessages()
	}
	return h.ballot
}

// stepBallot applies step to host i's voting state, queues the resulting messages, and installs any decided
// membership. input identifies the step in the state's hash.
func (w *world) stepBallot(i int, input []byte, step func(*Ballot)) {
	h := &w.hosts[i]
	b := h.openBallot()
	step(b)
	h.steps, h.stepsHash = append(h.steps, step), mixBytes(h.stepsHash, input)
	for _, m := range b.TakeMessages() {
		for to := range w.hosts {
			if uint64(w.hosts[to].record.Host) == m.To() {
				h.votes = append(h.votes, message{from: i, to: to, vote: &m, encodedVote: m.Encode(), of: h.ballotOf})
			}
		}
	}
	h.progress = b.State().Progress()
	if value := b.Decided(); len(value) > 0 {
		next := new(View)
		json.Unmarshal(value, next)
		h.machine.Decided(w.time(), next)
	}
}

func (w *world) send(m message) {
	m.sender = w.hosts[m.from].machine.self.Process
	retransmitted := m.ended // the kernel retransmits a FIN until the partition heals
	if m.from != m.to && w.hosts[m.to].machine != nil && (retransmitted || w.links[m.from][m.to] != cut) {
		w.queue = append(w.queue, m)
	}
}

func (h *host) position() Position {
	return Position{Epoch: h.epoch, Index: uint64(len(h.log)), Writes: uint64(len(h.log)), Time: uint64(len(h.log))}
}

func (h *host) isUnsaved() bool {
	if h.lingers && h.machine.pending != nil {
		return true
	}
	return h.hung != nil && (h.hung.record != h.machine.DiskRecord() || h.hung.steps != len(h.steps))
}

func (h *host) input() Input {
	in := Input{Position: h.position(), Idle: !h.out.Follows && !h.out.Writes, Stopping: h.stopping, Moved: h.moved,
		Founder: h.founder, Loaded: true, Remove: h.remove, Takeover: h.takeover, Failover: h.failover,
		Behind: h.full != nil, Unsaved: h.isUnsaved()}
	if h.ballotOf == h.machine.View.ID() {
		in.Ballot = h.progress
	}
	in.Drained = in.Idle && h.committed() == len(h.log)
	for p, acked := range h.acked {
		if acked == len(h.log) {
			in.InSync = append(in.InSync, p)
		}
		if acked < 0 {
			in.Late = append(in.Late, p)
		}
	}
	return in
}

func (h *host) committed() int {
	least := len(h.log)
	for _, p := range h.out.Awaited {
		least = min(least, max(h.acked[p], 0))
	}
	return least
}

// step steps a host's Machine until its output is stable, and sends its heartbeats and votes. A periodic
// step also runs a write, and sends heartbeats even if nothing has changed. step reports whether the
// host had a change to announce.
func (w *world) step(i int, periodic bool) (news bool) {
	h := &w.hosts[i]
	m := h.machine
	for again := true; again; {
		was, pending := h.out, m.pending
		in := h.input()
		in.Late = append(in.Late, w.lateReplicas(i)...)
		in.InSync = slices.DeleteFunc(in.InSync, func(p Process) bool { return slices.Contains(in.Late, p) })
		in.Lossy = w.lossyPeers(h)
		w.describeLights(h, &in)
		w.describeArbiter(i, periodic, &in)
		h.out = m.Step(w.time(), in)
		if h.out.Leads && (!was.Leads || h.record.View.Epoch() != m.View.Epoch()) {
			w.inheritLights(h)
		}
		again = h.record != m.Record || pending != m.pending || was.Follows != h.out.Follows || was.Writes != h.out.Writes
		if h.record.View.Epoch() != m.View.Epoch() {
			w.beginEpoch(i)
		}
		if h.out.Campaign {
			w.campaign(i)
		}
		h.record = m.Record
		again = again || in.Unsaved != h.isUnsaved()
	}
	if h.out.Leads && w.lights > 0 {
		w.leaseLights(h)
	}
	if periodic && !w.quiet && h.out.Writes && w.reads(h) && h.committed() == len(h.log) {
		w.written++
		h.log += string('!' + w.written%90)
	}
	if h.out.SoleCopy {
		h.synced = len(h.log)
	}
	w.check(h)
	w.sendClaim(i)
	for to := range w.hosts {
		if to != i && w.hosts[to].machine != nil {
			news = w.announce(i, to, periodic) || news
		}
	}
	if !m.HoldsVotes() {
		for _, vote := range h.votes {
			w.send(vote)
		}
		h.votes = nil
	}
	return news
}

func (w *world) lossyPeers(h *host) (lossy []Process) {
	for _, other := range w.hosts {
		if other.machine != nil && (h.lossy || other.lossy) {
			lossy = append(lossy, other.machine.self.Process)
		}
	}
	return lossy
}

// lateReplicas returns the replicas that delay a primary's writes, even if their heartbeats arrive.
func (w *world) lateReplicas(primary int) (late []Process) {
	m := w.hosts[primary].machine
	for _, p := range m.peers {
		slow := slices.ContainsFunc(w.hosts, func(h host) bool { return h.late && h.record.Host == p.ID })
		if slow || m.now-max(p.heardAt, m.awakeSince) > lease*5/8 {
			late = append(late, p.Process)
		}
	}
	return late
}

func (w *world) campaign(i int) {
	var value []byte
	if p := w.hosts[i].out.Proposal; p != nil {
		value, _ = json.Marshal(p)
	}
	after := w.hosts[i].out.After
	w.stepBallot(i, fmt.Appendf(nil, "%d %s", after, value), func(b *Ballot) { b.Campaign(after, value) })
}

// cannotKnowGap reports whether a host's files lack writes, and it has waited in vain for the hosts
// that know this. It then looks like a host with complete files, which checkProgress requires to serve.
func (w *world) cannotKnowGap(i int) bool {
	h := &w.hosts[i]
	for other, o := range w.hosts {
		reached := o.machine != nil && !o.paused && w.links[other][i] <= slow
		if h.informed[other] && reached {
			return false
		}
	}
	return h.unaware && w.now-h.machine.awakeSince >= settings.MaxRestartWait
}

// beginEpoch updates a host that has learned of a new primary. If the host has become the primary in the
// documented way that can lose writes, beginEpoch turns the safety checks off.
func (w *world) beginEpoch(i int) {
	h := &w.hosts[i]
	h.acked, h.epoch = nil, h.record.View.Earliest(h.position()).Epoch
	v := h.machine.View
	switch {
	case h.takeover && h.machine.TookOver():
		w.confirmLoss(h, v)
	case !w.isGivenUp(h.record.View) && w.isGivenUp(v) && !w.lossAllowed:
		w.fail("host %d has returned to the branch that a takeover has given up", i)
	}
	if h.out.Leads {
		h.epoch = v.Epoch()
		w.lossAllowed = w.lossAllowed || w.cannotKnowGap(i)
		h.unaware, h.lostTail = false, false
	}
	h.takeover = false
}

func (w *world) announce(from, to int, due bool) (news bool) {
	h, receiver := &w.hosts[from], w.hosts[to].machine.self.Process
	b, last := h.machine.Heartbeat(receiver), &h.sent[to]
	news = b.IsNewsAfter(last)
	if news || due || last.Sent == 0 || (b.Position != last.Position && receiver == b.View.Epoch().Process) {
		*last = b
		m := message{from: from, to: to, beat: new(b), log: h.log, leads: h.out.Leads, awaits: slices.Contains(h.out.Awaited, receiver)}
		m.offers = !m.awaits && h.machine.peer(receiver).View.Epoch() == b.View.Epoch()
		if h.out.Follows && !h.witness {
			m.follows = b.View.Epoch()
		}
		w.send(m)
	}
	return news
}

// reads reports whether a host would answer a read from its own memory.
func (w *world) reads(h *host) bool {
	return w.now < h.out.Lease && h.record.View.Contains(h.position())
}

// check verifies the safety properties after a step. It includes paused hosts, because a host that
// resumes may answer a client before its next step.
func (w *world) check(stepped *host) {
	if err := stepped.record.View.Check(); err != nil {
		w.fail("%v", err)
	}
	w.checkVotes(stepped.record.View)
	w.lossAllowed = w.lossAllowed && !w.forbidsLoss
	if w.lossAllowed || w.isGivenUp(stepped.record.View) {
		return
	}
	if done := stepped.log[:stepped.committed()]; stepped.out.Leads && !strings.HasPrefix(w.acknowledged, done) {
		if !strings.HasPrefix(done, w.acknowledged) {
			w.fail("a primary has committed a log that lacks an acknowledged write")
		}
		w.acknowledged = done
	}
	primaries := 0
	for i := range w.hosts {
		h := &w.hosts[i]
		if !w.reads(h) || w.isGivenUp(h.record.View) {
			continue
		}
		primaries += count(h.out.Leads)
		if !strings.HasPrefix(h.log, w.acknowledged) {
			w.fail("host %d answers reads, but lacks an acknowledged write", i)
		}
	}
	if primaries > 1 {
		w.fail("two primaries hold a lease")
	}
	if !w.reusesNumbers {
		w.checkNewestView(stepped.record.View)
	}
}

// checkNewestView checks the newest membership that any host has installed. Its primary and in-sync replicas
// must have all acknowledged writes, and no other process may serve reads.
func (w *world) checkNewestView(installed *View) {
	if installed.ID().Number > w.newest.ID().Number {
		w.newest = installed
	}
	for i := range w.hosts {
		h := &w.hosts[i]
		if h.machine == nil || w.isGivenUp(h.record.View) {
			continue
		}
		process := h.machine.self.Process
		inSync, complete := w.newest.IsInSync(process), strings.HasPrefix(h.log, w.acknowledged)
		switch {
		case process == w.newest.Epoch().Process && !complete:
			w.fail("host %d was elected, but lacks an acknowledged write", i)
		case inSync && !complete:
			w.fail("host %d is listed as in sync, but lacks an acknowledged write", i)
		case !inSync && w.reads(h):
			w.fail("host %d holds a lease, but view %d has dropped it", i, w.newest.Number)
		}
	}
}

func (w *world) deliver(index int) (news bool) {
	m := w.queue[index]
	w.queue = slices.Delete(w.queue, index, index+1)
	h := &w.hosts[m.to]
	switch {
	case m.ended:
		h.machine.Ended(w.time(), m.sender)
	case m.call.claim != "":
		w.deliverArbiterCall(m)
	case m.vote != nil:
		if h.machine.Vote(w.time(), m.sender, m.of, m.vote.IsRequest()) {
			w.stepBallot(m.to, m.encodedVote, func(b *Ballot) { b.Receive(*m.vote) })
		}
	default:
		w.receiveLog(h, &m)
		if h.machine.Receive(w.time(), *m.beat, []string{address(m.from)}) {
			h.sent[m.from].Sent = 0
		}
		if w.now-m.beat.Ack < lease/2 && !m.beat.Ephemeral && !m.beat.Witness {
			h.heard = min(m.beat.Ack, w.now)
		}
	}
	return w.step(m.to, false) || m.beat == nil
}

func (w *world) receiveLog(h *host, m *message) {
	v := h.record.View
	switch {
	case h.out.Leads && m.follows == v.Epoch():
		acked := map[Process]int{}
		maps.Copy(acked, h.acked)
		acked[m.sender], h.acked = len(m.log), acked
		if !v.Contains(m.beat.Position) {
			acked[m.sender] = -1
		}
	case !m.leads || !h.out.Follows || h.witness || m.beat.View.Epoch() != v.Epoch():
	case v.Contains(h.position()) && !strings.HasPrefix(m.log, h.log):
		w.fail("a replica resumes from a log that has diverged from the primary's")
	case h.dismissed && !strings.HasPrefix(m.log, h.log):
		w.fail("a host has returned after a takeover, and discards writes that the cluster lacks")
	case v.Contains(h.position()) || m.offers:
		h.log, h.epoch, h.machine.Discard, h.unaware = m.log, v.Epoch(), nil, false
		h.lostTail, h.dismissed = false, false
	}
}

// next delivers one message, or advances the clock by a heartbeat interval if no message can be delivered. It
// returns false only for a heartbeat that gave its receiver no change to announce.
func (w *world) next() (eventful bool) {
	if i := w.nextMessage(); i >= 0 {
		return w.deliver(i)
	}
	w.tick()
	return true
}

// nextMessage returns the index of the message that is delivered next, or -1.
func (w *world) nextMessage() int {
	for _, kind := range []linkState{open, slow} {
		for i := range w.queue {
			if m := &w.queue[i]; w.links[m.from][m.to] == kind && !w.hosts[m.to].paused {
				return i
			}
		}
	}
	return -1
}

// tick advances the clock, steps all hosts, and lets the stopping hosts exit that are no longer needed.
func (w *world) tick() {
	w.now += w.interval
	for i := range w.hosts {
		if h := &w.hosts[i]; h.machine != nil && !h.paused {
			w.lossAllowed = w.lossAllowed || w.outwaitsLostTail(h)
			w.step(i, true)
		}
	}
	for i, h := range w.hosts {
		if h.out.Spared && !h.paused {
			w.end(i, true)
		}
	}
}

func (w *world) run(d time.Duration) {
	steps := 0
	for end := w.now + d; w.now < end && w.failure == ""; steps++ {
		w.next()
		if steps > maxSteps {
			w.fail("the hosts keep exchanging messages without time passing")
		}
	}
}

// primary returns the host that runs writes, or -1.
func (w *world) primary() int {
	return slices.IndexFunc(w.hosts, func(h host) bool { return h.out.Writes && w.reads(&h) && !w.isGivenUp(h.record.View) })
}
