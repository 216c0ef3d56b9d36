// SPDX-License-Identifier: Apache-2.0

package rawsock

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

// Busy polling keeps a thread awake for a moment while a reply is about to arrive.
//
// Waking an idle processor takes about 30 µs in a virtual machine. A command on an exact region
// takes four network hops, so with few clients, wake-ups account for half of its latency. After
// ExpectAnswer, a goroutine that is about to wait for a socket first polls all sockets that were
// recently waited for. It reads nothing: when a socket is readable, the goroutine waits as usual,
// and Go's scheduler finds that socket's reader before the thread sleeps.
//
// The state is global to the process, like the scheduler's state. Polling is off until
// EnableBusyPoll is called.

var (
	started   = time.Now()
	pollLimit atomic.Int64 // longest duration of one poll, in ns; 0 disables polling
	// Polls may begin until pollDeadline, in ns since started. It is 0 if no reply is expected.
	pollDeadline atomic.Int64

	pollMu        sync.Mutex // held while polling
	processPoller = poller{now: func() time.Duration { return time.Since(started) }, readable: anyReadable}
)

// MaxBusyPoll is the longest duration that may be passed to EnableBusyPoll. A poll that takes
// longer than this was preempted by another process. It counts as failed, because a sleeping thread
// would have been woken sooner.
const MaxBusyPoll = time.Millisecond

// EnableBusyPoll sets how long one poll may last; 0 turns polling off. Polling also stays off with
// a single processor, and on unsupported systems.
func EnableBusyPoll(d time.Duration) {
	if !supported || runtime.GOMAXPROCS(0) < 2 {
		d = 0
	}
	pollLimit.Store(int64(d))
}

// ExpectAnswer announces that a reply or the next request is about to arrive, which allows BusyPoll
// to poll for a moment.
func ExpectAnswer() {
	if d := pollLimit.Load(); d > 0 {
		pollDeadline.Store(int64(time.Since(started)) + d)
	}
}

// BusyPoll briefly polls fd and other recently used descriptors, if a reply is expected. Call it
// just before waiting for fd to become readable.
func BusyPoll(fd int) {
	until := pollDeadline.Load()
	if until == 0 {
		return
	}
	acquired := pollMu.TryLock()
	if !acquired { // one thread that stays awake is enough
		return
	}
	defer pollMu.Unlock()
	if now := processPoller.now(); int64(now) > until {
		pollDeadline.CompareAndSwap(until, 0)
	} else {
		processPoller.poll(fd, now, time.Duration(pollLimit.Load()))
	}
}

// Polling draws on a time budget, so that it stops automatically when peers are too far away,
// clients pause, or other processes need the processor.
const (
	budgetRefillDivisor = 200 // the budget grows by the elapsed time divided by this
	// Each successful poll adds wakeUpCost, the time that it saved, to the budget.
	wakeUpCost = 30 * time.Microsecond
	maxBudget  = 20 * time.Millisecond // enough to outlast a few pauses of the machine or the garbage collector
	// maxCharge is the most that one failed poll costs, since the process may have been stopped
	// during it.
	maxCharge = 5 * time.Millisecond

	maxSockets = 8
	// fdRetention is how long a descriptor stays in the poll set; if it is closed meanwhile, a poll
	// merely ends early.
	fdRetention = 10 * time.Millisecond
)

type poller struct {
	now func() time.Duration
	// readable reports whether any descriptor is readable, and yields the processor if none is.
	readable func(fds []int) bool

	fds      []int
	lastWait [maxSockets]time.Duration // by index in fds
	budget   time.Duration
	refilled time.Duration
}

// poll spins until a recently used descriptor is readable or limit has elapsed. It does nothing
// while the budget is used up.
func (p *poller) poll(fd int, began, limit time.Duration) {
	p.remember(fd, began)
	p.budget = min(p.budget+(began-p.refilled)/budgetRefillDivisor, maxBudget)
	p.refilled = began
	if p.budget <= 0 {
		return
	}
	for {
		ready := p.readable(p.fds)
		switch took := p.now() - began; {
		case ready && took < MaxBusyPoll:
			p.budget += wakeUpCost
			return
		case took >= limit:
			p.budget -= min(took, maxCharge)
			return
		}
	}
}

// remember adds fd to the poll set. It drops descriptors older than fdRetention, and the oldest if
// the set is full.
func (p *poller) remember(fd int, now time.Duration) {
	n := 0
	for i, other := range p.fds {
		if other != fd && now-p.lastWait[i] < fdRetention && len(p.fds)-i < maxSockets {
			p.fds[n], p.lastWait[n] = other, p.lastWait[i]
			n++
		}
	}
	p.fds, p.lastWait[n] = append(p.fds[:n], fd), now
}
