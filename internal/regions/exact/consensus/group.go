// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
)

// A Group runs this process's member of a Raft group in real time. It is safe for concurrent use.
type Group struct {
	log       *slog.Logger
	started   time.Time
	clock     atomic.Int64 // the member's groupClock
	awaiting  atomic.Int64 // number of goroutines blocked in await
	status    atomic.Pointer[cache.ExactStatus]
	unready   atomic.Pointer[string]
	progress  atomic.Uint64
	busy      atomic.Pointer[[]message] // the messages that keepAlive sends; replaced at each tick
	wake      chan struct{}
	alarm     *time.Timer   // wakes Run when the wait for a larger batch times out
	left      chan struct{} // closed when Leave may return
	closeLeft func()
	done      chan struct{} // closed when the member has stopped

	// held while the member runs; guards the next four fields; taken before mu
	stepMu sync.Mutex
	m      *member
	events []event // the events that the current step is processing
	out    outbox
	// logged records what has been logged, so that each change is logged once.
	logged struct {
		failure *failure
		disk    string // the last disk problem
		existed bool   // this service has been in a working group before
		group   uint64 // ID of the last working group
	}

	mu      sync.Mutex // guards the fields below
	inbox   []event
	pending int   // bytes of the messages in inbox
	err     error // why the member has stopped
}

const (
	// keepLog is how many bytes of applied entries are kept for members that lag. loggedReads is
	// the size in bytes below which the reply to a follower's read travels in the log entry.
	keepLog     = 4 << 20
	loggedReads = 512
)

// New returns a member that is not in a group yet. The caller must call Run, and must call Open
// first if c.Disk is set.
func New(c Config, t Transport, log *slog.Logger) *Group {
	g := &Group{out: outbox{transport: t}, log: log, started: time.Now(), wake: make(chan struct{}, 1), left: make(chan struct{}), done: make(chan struct{})}
	g.closeLeft = sync.OnceFunc(func() { close(g.left) })
	g.alarm = time.NewTimer(maxBatchDelay)
	g.m = newMember(c, environment{send: g.out.add, sendUrgent: g.out.sendUrgent, keepLog: keepLog, loggedReads: loggedReads,
		offload: g.offload, wakeAfter: func(d time.Duration) { g.alarm.Reset(d) },
		rand:      rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64())),
		monotonic: func() time.Duration { return time.Since(g.started) }})
	g.status.Store(new(g.m.status()))
	g.unready.Store(new(g.m.unready()))
	g.logged.existed = c.Existed
	return g
}

// Open loads the Raft state and the Machine from the files of Config.Disk, if that is set. If Open
// succeeds, the caller must call Close.
func (g *Group) Open() (err error) {
	g.stepMu.Lock()
	defer g.stepMu.Unlock()
	defer func() {
		if v := recover(); v != nil {
			err = fmt.Errorf("the files in %s contradict each other: %v", g.m.Disk.Dir, v)
		}
	}()
	if err := g.m.open(); err != nil {
		return err
	}
	g.clock.Store(int64(g.m.clock))
	g.status.Store(new(g.m.status()))
	g.unready.Store(new(g.m.unready()))
	return nil
}

// Close writes pending updates to disk and closes the files. If Run was called, it must have
// returned.
func (g *Group) Close() {
	g.stepMu.Lock()
	defer g.stepMu.Unlock()
	if err := g.m.closeStore(); err != nil {
		g.log.Warn("exact region could not write its last changes, none of which was acknowledged", "error", err)
	}
}

// offload implements environment.offload. It runs work on a new goroutine, and queues the function
// that work returns as an event.
func (g *Group) offload(work func(context.Context) (then func())) {
	ctx := g.out.ctx
	g.out.streams.Go(func() {
		g.enqueue(0, event{run: work(ctx)})
		g.Drive()
	})
}

// Run drives the member's ticks, timers and slow work until ctx is canceled or the member fails.
func (g *Group) Run(ctx context.Context) {
	defer g.out.streams.Wait()
	g.out.streams.Go(g.keepAlive)
	ticker, held := time.NewTicker(tickInterval), time.NewTimer(holdTime)
	defer ticker.Stop()
	g.stepMu.Lock()
	g.out.ctx, g.out.timer = ctx, held
	g.stepMu.Unlock()
	for {
		tick := false
		select {
		case <-g.done:
			return
		case <-ctx.Done():
		case <-ticker.C:
			tick = true
		case <-held.C:
		case <-g.alarm.C:
		case <-g.wake:
			// Yield, so that clients that are about to submit a request get it into this step.
			runtime.Gosched()
		}
		g.stepMu.Lock()
		if ctx.Err() != nil {
			g.stopLocked(cache.ErrClosed)
		}
		g.stepLocked(false, tick)
		g.stepMu.Unlock()
		g.Drive()
	}
}

// keepAlive sends kindBusy messages in place of heartbeats while the leader is blocked in a slow
// request. Otherwise the request would trigger an election, be retried on the new leader, and
// trigger the next election.
func (g *Group) keepAlive() {
	const every = 2 // ticks
	ticker := time.NewTicker(every * tickInterval)
	defer ticker.Stop()
	var last *[]message
	for stalled := 0; ; stalled += every {
		select {
		case <-g.done:
			return
		case <-ticker.C:
		}
		// Each tick replaces g.busy, so an unchanged pointer means that the member is blocked.
		if now := g.busy.Load(); now != last || now == nil {
			last, stalled = now, 0
		} else if stalled < requestTicks {
			for _, msg := range *now {
				g.out.transport.Send(msg.addr, appendToPacket(nil, &msg))
			}
		}
	}
}

func (m *member) busyMessages() (all []message) {
	for _, p := range m.peers {
		if m.leads() && p.id != m.id {
			all = append(all, message{kind: kindBusy, from: m.process(), to: p.id, group: m.group, addr: p.addr()})
		}
	}
	return all
}

// publishStatus updates the values that Status, Unready and Progress return, and logs what has
// changed.
func (g *Group) publishStatus() {
	st := g.m.status()
	g.unready.Store(new(g.m.unready()))
	g.progress.Store(g.m.progress)
	g.logLosses()
	g.logDisk(st.Disk)
	switch old, waited := g.status.Swap(&st), g.m.ticks-g.m.served; {
	case g.m.leaving:
	case old.Group != "" && old.Group != st.Group:
		g.log.Warn("exact region has left its group", "group", old.Group)
	case st.Problem == "" && (old.Problem != "" || old.Leader != st.Leader):
		g.log.Info("exact region has a leader", "leader", st.Leader, "term", st.Term, "group", st.Group)
	case !st.Joining && (waited == timeoutTicks || waited > timeoutTicks && st.Problem != old.Problem):
		g.log.Warn("exact region refuses commands", "reason", st.Problem)
	}
}

// logDisk logs when a disk problem starts and when it clears.
func (g *Group) logDisk(disk *cache.ExactDisk) {
	if disk == nil || (disk.Problem == "") == (g.logged.disk == "") {
		return
	}
	g.logged.disk = disk.Problem
	if disk.Problem == "" {
		g.log.Info("the disk of an exact region works again", "dir", disk.Dir)
	} else {
		g.log.Error("exact region has a problem with its disk", "problem", disk.Problem, "dir", disk.Dir)
	}
}

// logLosses logs the member's pending notices and any new failure. It also warns when an empty
// group was founded in place of an earlier group, whose data is lost.
func (g *Group) logLosses() {
	m, logged := g.m, &g.logged
	for _, n := range m.notices {
		g.log.Log(context.Background(), n.level, n.text)
	}
	m.notices = nil
	if m.failure != nil && m.failure != logged.failure {
		g.log.Error("exact region failed", "error", m.failure.err)
	}
	logged.failure = m.failure
	if !m.connected() || m.group == logged.group {
		return
	}
	if m.founder && logged.existed {
		g.log.Warn("exact region was formed again and is empty: all members with its data had stopped, so its keys, locks and queues are lost")
	}
	logged.group, logged.existed = m.group, true
}

// Receive handles a packet from another process. It retains packet, so the caller must not reuse
// it. It does not block.
func (g *Group) Receive(from Addr, packet []byte) error {
	var space [8]event
	events, err := decodePacket(space[:0], from, packet)
	g.enqueue(len(packet), events...)
	g.Drive()
	return err
}

// Submit queues a request for the leader without waiting for the reply. The caller must then call
// Drive, once for any number of requests. done is called exactly once, from any goroutine, and must
// not block.
func (g *Group) Submit(request []byte, done func(reply []byte, err error)) {
	if err := g.enqueue(0, event{call: &pendingRequest{request: request, done: done}}); err != nil {
		done(nil, err)
	}
}

// Do executes request on the leader, at most once, and returns the reply after the commit. The
// caller must not modify the request or the reply afterwards. If an error wraps cache.ErrInDoubt,
// the request may have been executed. After any other error it had no effect.
func (g *Group) Do(ctx context.Context, request []byte) ([]byte, error) {
	return g.await(ctx, func(done func([]byte, error)) event {
		return event{call: &pendingRequest{request: request, done: done, canceled: ctx.Done()}}
	})
}

func (g *Group) await(ctx context.Context, begin func(done func([]byte, error)) event) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	type result struct {
		reply []byte
		err   error
	}
	answered := make(chan result, 1)
	g.awaiting.Add(1)
	defer g.awaiting.Add(-1)
	if err := g.enqueue(0, begin(func(reply []byte, err error) { answered <- result{reply, err} })); err != nil {
		return nil, err
	}
	g.wakeRun()
	select {
	case r := <-answered:
		return r.reply, r.err
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: %w", cache.ErrInDoubt, ctx.Err())
	case <-g.done:
		return nil, fmt.Errorf("%w: this member has stopped", cache.ErrInDoubt)
	}
}

// Recover describes what may be lost if the group is restarted from this member's data without a
// majority. If confirm is set, it also performs that recovery.
func (g *Group) Recover(ctx context.Context, confirm bool) (risk string, err error) {
	text, err := g.await(ctx, func(done func([]byte, error)) event {
		return event{run: func() {
			risk, err := g.m.recoverable()
			if err != nil {
				err = fmt.Errorf("%w: %w", cache.ErrNotRecovered, err)
			} else if confirm {
				g.log.Warn("recovering exact region", "risk", risk)
				g.m.recover()
			}
			done([]byte(risk), err)
		}}
	})
	return string(text), err
}

// Prefer marks this member as a preferred leader. The group moves the leadership from other members
// to a preferred member.
func (g *Group) Prefer() {
	g.enqueue(0, event{run: func() { g.m.preferred = true }})
	g.wakeRun()
}

// Forget declares that the unreachable members with the given name (host/service) are permanently
// gone. It returns their IDs.
func (g *Group) Forget(ctx context.Context, name string) ([]uint64, error) {
	var ids []uint64
	_, err := g.await(ctx, func(done func([]byte, error)) event {
		return event{run: func() {
			ids = g.m.forget(name)
			done(nil, nil)
		}}
	})
	if err != nil {
		return nil, err
	}
	return ids, nil
}

// Leave hands this member's data, leadership and vote over to other members, so that the process
// can exit without causing a failure. It waits for as long as a successor makes progress. last
// reports that there was no successor, so the region stops with this member. An error wraps
// cache.ErrNotReplicated.
func (g *Group) Leave() (last bool, err error) {
	g.enqueue(0, event{run: g.m.leave})
	g.wakeRun()
	select {
	case <-g.left:
		return g.m.departure.last, g.m.departure.err
	case <-g.done:
		return false, nil
	}
}

// Unready returns the reason why this member should not be given work, or "" if it is ready. It
// costs one atomic load. A ready member can become unready again.
func (g *Group) Unready() string { return *g.unready.Load() }

// Progress returns a counter that increases while this member is catching up, or while another
// member is catching up from it.
func (g *Group) Progress() uint64 { return g.progress.Load() }

// Now estimates the time on the group's clock, in milliseconds. It returns 0 until the first batch
// has set the clock.
func (g *Group) Now() int64 { return groupClock(g.clock.Load()).at(time.Since(g.started)) }

// Status returns the status as of the last tick or membership change. The caller must not modify
// its slices.
func (g *Group) Status() cache.ExactStatus { return *g.status.Load() }
