// SPDX-License-Identifier: Apache-2.0

package rawsock

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

// Busy polling keeps a thread awake for a moment while an answer is about to arrive.
//
// Waking an idle processor takes some 30 µs in a virtual machine, and a command of an exact region
// has four hops, so with few clients half of its time goes there. After ExpectAnswer, a goroutine that
// is about to wait for a socket first polls the sockets that were waited for lately. It reads
// nothing: when one is readable it waits as usual, and Go's scheduler finds the socket's reader
// before the thread sleeps.
//
// The state is that of the process, like the scheduler's. Nothing polls before EnableBusyPoll.

var (
	started      = time.Now()
	pollLimit    atomic.Int64 // of one poll, in ns
	pollDeadline atomic.Int64 // since started, until which polls may begin; 0: none

	pollMu        sync.Mutex // held while polling
	processPoller = poller{now: func() time.Duration { return time.Since(started) }, readable: anyReadable}
)

// MaxBusyPoll is the largest argument of EnableBusyPoll. A poll that takes longer has lost the processor to another
// process, and counts as failed: a sleeping thread would have been woken sooner.
const MaxBusyPoll = time.Millisecond

// EnableBusyPoll sets how long one poll may last; 0 turns polling off. So does a single processor.
func EnableBusyPoll(d time.Duration) {
	if !supported || runtime.GOMAXPROCS(0) < 2 {
		d = 0
	}
	pollLimit.Store(int64(d))
}

// ExpectAnswer announces that an answer, or the next request, is due.
func ExpectAnswer() {
	if d := pollLimit.Load(); d > 0 {
		pollDeadline.Store(int64(time.Since(started)) + d)
	}
}

// BusyPoll is called before waiting until a descriptor is readable.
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

// Polling is paid from a budget, so that it stops by itself where peers are too far away, clients
// pause, or other processes need the processor.
const (
	budgetRefillDivisor = 200                   // the budget grows by the elapsed time divided by this
	wakeUpCost          = 30 * time.Microsecond // and by this, the cost of a wake-up, for each successful poll
	maxBudget           = 20 * time.Millisecond // outlasts a few pauses of the machine or the collector
	maxCharge           = 5 * time.Millisecond  // of one poll: the process may have been stopped

	maxSockets  = 8
	fdRetention = 10 * time.Millisecond // a descriptor may be closed by then, which only ends a poll
)

type poller struct {
	now      func() time.Duration
	readable func(fds []int) bool // yields the processor if none is

	fds      []int
	lastWait [maxSockets]time.Duration // by index in fds
	budget   time.Duration
	refilled time.Duration
}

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
