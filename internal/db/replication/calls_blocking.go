// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"lateral/internal/base/cache"
)

// This file has the calls whose result a goroutine waits for.

// Do submits a request and waits for the reply. If ctx is done first, Do fails with
// cache.ErrInDoubt, unless the request is known not to run.
func (cs *Calls) Do(ctx context.Context, s Service, payload []byte) ([]byte, error) {
	return cs.Block(ctx, ctx, s, payload)
}

// Reach waits until a primary has answered an empty request.
func (cs *Calls) Reach(ctx context.Context) error {
	err := cs.Barrier(ctx)
	// ErrInDoubt counts as success unless ctx is done. The request wrote nothing, and the error
	// shows that a primary has answered it or has been replaced by another.
	if errors.Is(err, cache.ErrInDoubt) {
		return ctx.Err()
	}
	return err
}

// Attempt submits a request and waits for the reply. If the request cannot be sent within
// maxTryWait, Attempt fails with ErrWithdrawn, and the caller retries with Block. If ctx is done
// first, Attempt fails with cache.ErrInDoubt, unless the request is known not to run.
func (cs *Calls) Attempt(ctx context.Context, s Service, payload []byte) ([]byte, error) {
	return cs.block(ctx, ctx, &Call{service: s, payload: payload, expires: time.Now().Add(maxTryWait)})
}

// Block submits a request and waits for the reply. When wait is done, Block withdraws the request
// and returns ErrWithdrawn, unless the request has been answered meanwhile. If ctx is done before
// the outcome is known, Block fails with cache.ErrInDoubt.
func (cs *Calls) Block(ctx, wait context.Context, s Service, payload []byte) ([]byte, error) {
	return cs.block(ctx, wait, &Call{service: s, payload: payload})
}

func (cs *Calls) block(ctx, wait context.Context, c *Call) ([]byte, error) {
	cs.flushes.enter()
	defer cs.flushes.leave()
	awaited := cs.submitAwaited(c, nil)
	cs.flushShared()
	return awaited.Await(ctx, wait)
}

// Park submits a request that the primary may keep waiting, such as BLPOP, and waits for the reply.
// The contexts have the same meaning as for Block. The time for which the primary keeps the request
// does not count towards maxNoPrimaryWait.
//
// If the request may have written and its outcome is unknown after maxNoPrimaryWait, Park withdraws
// it and calls overdue, which must not block. Park then keeps waiting, because the reply may hold a
// popped item that the caller has to put back.
func (cs *Calls) Park(ctx, wait context.Context, s Service, payload []byte, overdue func()) ([]byte, error) {
	// The caller does not count as a waiter of cs.flushes, because an idle worker will not send
	// anything soon.
	awaited := cs.SubmitParked(s, payload, overdue, nil)
	cs.flushShared()
	return awaited.Await(ctx, wait)
}

// SubmitParked is the first half of Park: it queues the request for the next Flush, and does not
// wait. The result is passed to offer, which may be nil. If offer does not take the result, Await
// returns it. offer may be called on any goroutine, and must not block.
func (cs *Calls) SubmitParked(s Service, payload []byte, overdue func(), offer func(reply []byte, err error) (taken bool)) AwaitedCall {
	return cs.submitAwaited(&Call{service: s, payload: payload, overdue: sync.OnceFunc(overdue)}, offer)
}

func (cs *Calls) flushShared() {
	if cs.flushes.isDue() {
		cs.Flush()
	}
}

// An AwaitedCall is a submitted call whose result a goroutine can wait for.
type AwaitedCall struct {
	calls   *Calls
	call    *Call
	results chan callResult
}

type callResult struct {
	reply []byte
	err   error
}

func (cs *Calls) submitAwaited(c *Call, offer func(reply []byte, err error) (taken bool)) AwaitedCall {
	results := make(chan callResult, 1)
	c.since = time.Now()
	c.done = func(reply []byte, err error) {
		taken := offer != nil && offer(reply, err)
		if !taken {
			results <- callResult{reply, err}
		}
	}
	return AwaitedCall{cs, cs.submit(c), results}
}

// Await waits for the result of the call. When wait is done, it withdraws the request and returns
// ErrWithdrawn, unless the request has been answered meanwhile. If ctx is done before the outcome
// is known, Await fails with cache.ErrInDoubt.
func (a AwaitedCall) Await(ctx, wait context.Context) ([]byte, error) {
	select {
	case r := <-a.results:
		return r.reply, r.err
	case <-wait.Done():
	}
	unsent := a.calls.withdraw(a.call)
	if unsent {
		return nil, fmt.Errorf("%w: %w", ErrWithdrawn, context.Cause(wait))
	}
	// The request is in flight, and only the primary knows whether the withdrawal came in time.
	select {
	case r := <-a.results:
		return r.reply, r.err
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: %w", cache.ErrInDoubt, context.Cause(ctx))
	}
}
