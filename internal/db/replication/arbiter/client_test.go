// SPDX-License-Identifier: Apache-2.0

package arbiter

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// A memoryStore is a Store whose calls can be made to hang or fail.
type memoryStore struct {
	mu           sync.Mutex
	row          Row
	reads        int
	hangingReads int           // this many reads wait until their context ends
	queue        time.Duration // each read waits for this long, as in a pooler's queue
	lostAnswers  int           // this many swaps take effect, and then return an error
	beforeSwap   func()        // runs once, between a read and its swap
}

func (s *memoryStore) with(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

func (s *memoryStore) Read(ctx context.Context) (row Row, err error) {
	var queue time.Duration
	s.with(func() { queue = s.queue })
	if queue > 0 {
		select {
		case <-ctx.Done():
		case <-time.After(queue):
		}
	}
	hangs := false
	s.with(func() {
		s.reads++
		row, hangs, s.hangingReads = s.row, s.hangingReads > 0, max(0, s.hangingReads-1)
	})
	if hangs {
		<-ctx.Done()
	}
	return row, ctx.Err()
}

func (s *memoryStore) Swap(_ context.Context, old Row, value string) (swapped bool, err error) {
	s.with(func() {
		if s.beforeSwap != nil {
			s.beforeSwap()
			s.beforeSwap = nil
		}
		if swapped = s.row == old; swapped {
			s.row.Value = value
		}
		if s.lostAnswers > 0 {
			s.lostAnswers--
			swapped, err = false, errors.New("connection reset")
		}
	})
	return swapped, err
}

// startClient returns a running client of host 1 that has checked a new store once, and the request for its token.
func startClient(t *testing.T) (*Client, *memoryStore, Request) {
	c, store := NewClient(func() {}), &memoryStore{row: Row{Server: "a"}}
	r := Request{Host: 1, Process: 11, PeerHost: 2, Peer: Report{Server: store.row.serverHash()}}
	go c.Run(t.Context())
	c.Update(store, r)
	synctest.Wait()
	if r.Claim = c.State().Token; r.Claim == "" {
		t.Fatalf("state after the first check = %+v, want a token", c.State())
	}
	return c, store, r
}

// advanceClock lets virtual time pass, and waits until the client is idle.
func advanceClock(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func TestClaimThatLosesARaceIsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, store, claim := startClient(t)
		store.beforeSwap = func() {
			store.row.Value, _ = State{}.advance(store.row, Request{Host: 2, Process: 12, Claim: claim.Claim}, 1)
		}
		c.Update(store, claim)
		synctest.Wait()
		if got := c.State().OutcomeOf(claim.Claim); got != Lost {
			t.Errorf("outcome = %v, want Lost (%v)", got, Lost)
		}
	})
}

func TestClaimIsRepeatedAfterAnUnknownOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, store, claim := startClient(t)
		store.lostAnswers = 1
		c.Update(store, claim)
		synctest.Wait()
		if got := c.State(); got.OutcomeOf(claim.Claim) != Undecided || got.Problem == "" {
			t.Errorf("state after the lost answer = %+v, want no outcome, and a problem", got)
		}
		advanceClock(claimInterval)
		if got := c.State(); got.OutcomeOf(claim.Claim) != Won || got.Problem != "" {
			t.Errorf("state after the retry = %+v, want the outcome Won, and no problem", got)
		}
	})
}

func TestClaimInterruptsAHangingCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, store, claim := startClient(t)
		store.with(func() { store.hangingReads = 1 })
		advanceClock(CheckInterval)
		c.Update(store, claim)
		synctest.Wait()
		if got := c.State().OutcomeOf(claim.Claim); got != Won {
			t.Errorf("outcome without any wait = %v, want Won (%v)", got, Won)
		}
	})
}

func TestIdleClientChecksAtALowRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, store, _ := startClient(t)
		advanceClock(10 * CheckInterval)
		store.with(func() {
			if store.reads != 11 {
				t.Errorf("reads in ten intervals = %d, want 11 with the first check", store.reads)
			}
		})
	})
}

// A pooler's queue can be longer than any timeout. A claim that started over would never reach the front.
func TestClaimKeepsItsPlaceInAQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, store, claim := startClient(t)
		store.with(func() { store.queue = time.Minute })
		c.Update(store, claim)
		advanceClock(time.Minute - time.Second)
		if got := c.State(); got.OutcomeOf(claim.Claim) != Undecided || got.Problem == "" {
			t.Errorf("state in the queue = %+v, want no outcome, and a problem", got)
		}
		advanceClock(time.Second)
		if got := c.State(); got.OutcomeOf(claim.Claim) != Won || got.Problem != "" {
			t.Errorf("state at the front of the queue = %+v, want the outcome Won, and no problem", got)
		}
	})
}

func TestClaimOnADeadConnectionIsRepeatedInParallel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, store, claim := startClient(t)
		store.with(func() { store.hangingReads = 1 })
		c.Update(store, claim)
		advanceClock(claimInterval)
		if got := c.State(); got.OutcomeOf(claim.Claim) != Won || got.Problem != "" {
			t.Errorf("state after the repetition = %+v, want the outcome Won, and no problem", got)
		}
	})
}

// A claim has no timeout, so the checks would never resume unless its withdrawal ended it.
func TestWithdrawnClaimEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, store, r := startClient(t)
		token := r.Claim
		store.with(func() { store.hangingReads = 1 })
		c.Update(store, r)
		synctest.Wait()
		r.Claim = ""
		c.Update(store, r)
		advanceClock(CheckInterval)
		if got := c.State(); got.Token != token || got.Claimed != "" {
			t.Errorf("state after the withdrawal = %+v, want the unclaimed token %s", got, token)
		}
	})
}
