// SPDX-License-Identifier: Apache-2.0

package arbiter

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/sleep"
)

const (
	// CheckInterval is the time between two checks of the row by one host. A check is one read and one swap.
	CheckInterval = 5 * time.Second
	// claimInterval is the pause after a claim that has failed with an error. It is also how long a claim waits for an
	// answer before it is repeated in parallel.
	claimInterval = 250 * time.Millisecond
	// A repeated claim first gets minTimeout, so that a dead connection is replaced soon. The timeout doubles up to
	// maxTimeout, so that a slow store can answer too. A check always gets maxTimeout.
	minTimeout = 500 * time.Millisecond
	maxTimeout = 4 * time.Second
	// maxConflicts limits how often a check starts over because the row has changed since it was read.
	maxConflicts = 5
)

// A Client checks the row in the background, and claims tokens on request. Its methods may be called concurrently.
type Client struct {
	changed func()
	wakeup  chan struct{}
	swaps   atomic.Uint64 // the swaps so far

	mu        sync.Mutex // guards the fields below
	store     Store
	request   Request
	state     State
	results   uint64             // counts the successful checks and claims
	interrupt context.CancelFunc // ends the check or claim in progress
	// earlyChecks counts the checks that the other host's announcements have caused since the last periodic check.
	earlyChecks int
}

// maxEarlyChecks keeps the hosts from flooding a store that loses every write.
const maxEarlyChecks = 4

// NewClient returns a Client without a store. changed is called after each check or claim, and must not block.
func NewClient(changed func()) *Client {
	return &Client{changed: changed, wakeup: make(chan struct{}, 1), interrupt: func() {}}
}

// State returns what the client has learned so far.
func (c *Client) State() State {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state
}

// Update tells the client what the host needs now. It does not block. A nil store ends the checks.
func (c *Client) Update(store Store, r Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	was := c.request
	c.request = r
	switch {
	case store != c.store:
		// Keep the mark, because the new store may be the same server under another URL.
		c.store, c.state.Report, c.earlyChecks = store, Report{Mark: c.state.Mark}, 0
		c.interrupt()
	case r.Claim != was.Claim && (c.isOpen(r.Claim) || c.isOpen(was.Claim)):
		c.interrupt() // a check or a withdrawn claim may be waiting on a dead connection
	case c.peerHasNews(was.Peer) && c.earlyChecks < maxEarlyChecks:
		c.earlyChecks++
	default:
		return
	}
	sleep.Wake(c.wakeup)
}

// peerHasNews reports whether the other host has just found another token or server, or has reached the store that
// this host could not reach.
func (c *Client) peerHasNews(was Report) bool {
	peer := c.request.Peer
	recovered := was.Problem != "" && peer.Problem == "" && c.state.Problem != ""
	// A host without a token may have been waiting for the other host to reach the same server.
	moved := peer.Server != was.Server && (peer.Server != c.state.Server || c.state.Token == "")
	hasNewToken := peer.Token != "" && peer.Token != was.Token && peer.Token != c.state.Token
	return peer.HasChecked() && (recovered || moved || hasNewToken)
}

// isOpen reports whether a token has been requested, and its claim has not been answered.
func (c *Client) isOpen(claim string) bool { return claim != "" && claim != c.state.Claimed }

// Run uses the store until ctx is done.
func (c *Client) Run(ctx context.Context) {
	var due <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.wakeup:
		case <-due:
			c.mu.Lock()
			c.earlyChecks = 0
			c.mu.Unlock()
		}
		if claimFailed := c.runOnce(ctx); claimFailed {
			due = time.After(claimInterval)
		} else {
			due = time.After(CheckInterval)
		}
	}
}

// runOnce runs the open claim, or else a check.
func (c *Client) runOnce(ctx context.Context) (claimFailed bool) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c.mu.Lock()
	store, claim := c.store, c.request.Claim
	isClaim := c.isOpen(claim)
	c.interrupt = cancel
	c.mu.Unlock()
	switch {
	case store == nil:
		return false
	case isClaim:
		return !c.claim(ctx, store, claim)
	}
	c.attempt(ctx, store, "", maxTimeout)
	return false
}

// claim makes one attempt without a timeout, which therefore keeps its place in a pooler's queue. Its connection may be
// dead, so further attempts run in parallel for as long as it waits. The first answer ends all attempts.
func (c *Client) claim(ctx context.Context, store Store, token string) (answered bool) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	repetitionAnswered := make(chan bool, 1)
	go func() {
		defer cancel()
		repetitionAnswered <- c.repeatClaim(ctx, store, token)
	}()
	answered = c.attempt(ctx, store, token, 0)
	cancel()
	return <-repetitionAnswered || answered
}

// repeatClaim makes attempts with growing timeouts, until an attempt is answered or ctx is done.
func (c *Client) repeatClaim(ctx context.Context, store Store, token string) (answered bool) {
	for timeout := minTimeout; ; timeout = min(2*timeout, maxTimeout) {
		select {
		case <-ctx.Done():
			return false
		case <-time.After(claimInterval):
		}
		if c.attempt(ctx, store, token, timeout) {
			return true
		}
	}
}

// attempt claims a token, or checks the row if claim is "", and publishes the result. A timeout of 0 means none.
func (c *Client) attempt(ctx context.Context, store Store, claim string, timeout time.Duration) (succeeded bool) {
	if timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	c.mu.Lock()
	state, request, results := c.state, c.request, c.results
	c.mu.Unlock()
	request.Claim = claim

	next, err := c.swap(ctx, store, state, request)
	if inspector, ok := store.(Inspector); ok && err == nil {
		route, loginErr := inspector.Inspect()
		next.Route = route
		next.setProblem(loginErr)
	}

	defer c.changed()
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case store != c.store, results != c.results: // the store has been replaced, or a parallel attempt was faster
	case err == nil:
		c.state = next
		c.results++
	case errors.Is(ctx.Err(), context.Canceled):
	case errors.Is(err, ctx.Err()):
		c.state.setProblem(fmt.Errorf("the server has not answered within %v", timeout))
	default:
		c.state.setProblem(err)
	}
	return err == nil
}

// swap reads and replaces the row. A token counts only after the swap, which proves that the row is current and durable.
func (c *Client) swap(ctx context.Context, store Store, state State, r Request) (State, error) {
	for range maxConflicts {
		row, err := store.Read(ctx)
		if err != nil {
			return state, err
		}
		if next, abstains := state.abstain(row, r); abstains {
			return next, nil
		}
		value, next := state.advance(row, r, c.swaps.Add(1))
		if swapped, err := store.Swap(ctx, row, value); swapped || err != nil {
			return next, err
		}
	}
	return state, errors.New("the row keeps changing between a read and a write; a proxy may be sending them to different servers")
}
