// SPDX-License-Identifier: Apache-2.0

//go:build ci

package soak

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// The longest waits that the guide promises on the hosts that keep serving.
const (
	calmWait     = 800 * time.Millisecond // without a fault, or after one host has exited or stopped responding to all others
	afterSilence = 3 * time.Second        // after any other fault
)

// returnLimit bounds the time from the repair of a fault until the host serves again. The guide gives
// no figure, so this allows for systemd's restart delay, a boot and reconnection backoff.
const returnLimit = 10 * time.Second

// A duty tracks whether a host is required to be available, and its clients' highest latency during that time.
type duty struct {
	epoch atomic.Int64 // odd while a fault permits the host to be unavailable

	mu      sync.Mutex
	allowed time.Duration // the current latency limit, if it exceeds calmWait
	longest time.Duration
	call    string // describes the slowest call
}

func (d *duty) isExcused() bool { return d.epoch.Load()%2 == 1 }

// heldSince reports whether the host has been required to be available ever since epoch was read from d.epoch.
func (d *duty) heldSince(epoch int64) bool { return epoch%2 == 0 && d.epoch.Load() == epoch }

func (d *duty) record(client string, wait time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if wait > d.longest {
		d.longest, d.call = wait, fmt.Sprintf("a call of %s that ended at %s", client, stamp())
	}
}

// settle returns the highest recorded latency, with an error if it exceeds the limit. It then resets both the latency and the limit.
func (d *duty) settle() (longest time.Duration, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	longest = d.longest
	if allowed := max(d.allowed, calmWait); longest > allowed {
		err = fmt.Errorf("%s has waited for %v, want at most %v", d.call, longest, allowed)
	}
	d.longest, d.allowed = 0, 0
	return longest, err
}

// allowWait raises the latency limit of all hosts for the current fault or task.
func (s *soak) allowWait(limit time.Duration) {
	for _, h := range s.hosts {
		h.duty.allow(limit)
	}
}

func (d *duty) allow(limit time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.allowed = max(d.allowed, limit)
}

// excuse allows hosts to be unavailable until the next call to awaitReturn.
func (s *soak) excuse(hosts ...*host) {
	for _, h := range hosts {
		if !h.duty.isExcused() {
			h.duty.epoch.Add(1)
			s.traffic.jobs.expectOutage()
		}
	}
}

// repair records the time at which the repair of a fault begins.
func (s *soak) repair() { s.repaired = s.meter.now() }

// awaitReturn waits until all hosts serve clients again, and returns how long that took after the fault's repair began.
func (s *soak) awaitReturn() (took time.Duration) {
	if !s.repaired.at.IsZero() {
		s.within(returnLimit, s.repaired, s.progress(s.hosts, func(c *client) bool { return c.timed }))
		took = s.meter.since(s.repaired)
		s.tally.longestReturn = max(s.tally.longestReturn, took)
	}
	// Let every client replace its broken connection before errors fail the test again.
	s.eventually(s.progress(s.hosts, func(*client) bool { return true }))
	for _, h := range s.hosts {
		if h.duty.isExcused() {
			h.duty.epoch.Add(1)
		}
	}
	return took
}

// awaitProgress waits until every client has completed a new request, except on hosts that are allowed to be unavailable.
func (s *soak) awaitProgress() {
	s.T.Helper()
	s.eventually(s.progress(s.hosts, func(c *client) bool { return !c.host.duty.isExcused() }))
}

// progress returns a check that passes once the selected clients have begun and completed another request.
func (s *soak) progress(hosts []*host, selects func(*client) bool) func() error {
	goals := map[*client]int64{}
	for _, h := range hosts {
		for _, c := range h.allClients() {
			if selects(c) {
				goals[c] = c.successes.Load() + 2
			}
		}
	}
	return func() error {
		for c, goal := range goals {
			if c.successes.Load() < goal {
				return fmt.Errorf("%s on %s makes no progress; its last error was: %v", c.name, c.host.Name, c.lastError.Load())
			}
		}
		return nil
	}
}

func (s *soak) checkWaits() (longest time.Duration) {
	for _, h := range s.hosts {
		wait, err := h.duty.settle()
		if err != nil {
			s.T.Errorf("%s had to serve, but %v", h.Name, err)
		}
		longest = max(longest, wait)
	}
	s.tally.longestWait = max(s.tally.longestWait, longest)
	return longest
}

// within retries check until it passes. It fails the run once limit has elapsed since from, not
// counting CPU starvation.
func (s *soak) within(limit time.Duration, from moment, check func() error) {
	s.T.Helper()
	const utmost = 10 * time.Minute // a wall-clock limit for a permanently starved machine
	for {
		passed := s.meter.since(from)
		err := check()
		s.stopIfFailed()
		if err == nil {
			return
		}
		if passed > limit || time.Since(from.at) > utmost {
			s.T.Fatalf("%s: still failing after %v: %v", stamp(), passed, err)
		}
		time.Sleep(min(max(time.Since(from.at)/5, meterTick), time.Second))
	}
}

// eventually retries check for up to a minute. It is for conditions without a promised time limit.
func (s *soak) eventually(check func() error) {
	s.T.Helper()
	s.within(time.Minute, s.meter.now(), check)
}
