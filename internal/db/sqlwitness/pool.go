// SPDX-License-Identifier: Apache-2.0

package sqlwitness

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

const (
	maxConnections = 2
	// loginTimeout allows for a server that looks up the client's name while its first name server is dead.
	loginTimeout = 15 * time.Second
	// renewalInterval is the time between two fresh logins, and renewalRetry the same after a failure. A fresh login
	// shows a changed password or permission, and follows the server's name to a new address.
	renewalInterval = 50 * time.Second
	renewalRetry    = 10 * time.Second
	// maxMainSilence is how long the main connection may owe an answer before a third connection may take its place.
	maxMainSilence = 10 * time.Second
	// maxIdleTime ends the connection of a host that no longer uses the witness, as after a third voter has joined.
	maxIdleTime = 10 * time.Minute
)

var (
	errClosed       = errors.New("the connection to the SQL server has been closed")
	errLoginTimeout = fmt.Errorf("the server has not answered within %v", loginTimeout)
)

// A pool holds a Store's connections. Its main connection is the last connection on which a call has succeeded. The
// pool gives up the main connection only when a call succeeds on another connection, because the server may have no
// free connection during a failover. A second connection exists only while the main connection is busy or is being renewed.
type pool struct {
	logIn func(*connection) error
	probe func(session) error // proves that a new connection can replace the main connection

	closed    context.Context // done after close
	cancel    context.CancelFunc
	workers   sync.WaitGroup
	idleTimer *time.Timer

	mu        sync.Mutex // guards the fields below, and those of the slots
	slots     []*slot
	main      *slot
	changed   chan struct{} // closed and replaced when a slot changes
	logins    int           // counts the new connections that have worked or failed
	loginErr  error         // why the last of them has failed, or nil
	renewalAt time.Time
}

// A slot is a connection with its state in the pool.
type slot struct {
	*connection
	isBusy      bool      // a login or a call is in progress
	isLoggingIn bool      // for a renewal, this includes the probe
	isReplaced  bool      // a renewal has succeeded during the call in progress
	abandonedAt time.Time // when the caller stopped waiting for the call in progress, or zero
}

func newPool(logIn func(*connection) error, probe func(session) error) *pool {
	p := &pool{logIn: logIn, probe: probe, changed: make(chan struct{})}
	p.closed, p.cancel = context.WithCancel(context.Background())
	p.idleTimer = time.AfterFunc(maxIdleTime, p.dropIdle)
	return p
}

// call runs f on a connection of p. It returns when ctx ends, even if f continues.
func call[T any](ctx context.Context, p *pool, f func(session) (T, error)) (result T, err error) {
	s, err := p.acquire(ctx)
	if err != nil {
		return result, err
	}
	var value T
	finished := make(chan error, 1)
	go func() {
		defer p.workers.Done() // see acquire
		var err error
		value, err = f(session{s.connection, ctx})
		if err != nil && s.isBroken() {
			err = brokenError{err}
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		p.release(s, err, ctx.Err() != nil)
		finished <- err
	}()
	select {
	case err := <-finished:
		return value, err
	case <-ctx.Done():
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(finished) == 0 {
		s.abandonedAt = time.Now()
		p.notify()
	}
	return result, ctx.Err()
}

// A brokenError is the error of a call whose connection has ended.
type brokenError struct{ error }

func (e brokenError) Unwrap() error { return e.error }

// acquire returns the first connection that becomes idle, and adds a worker for it. It starts a login if there is no
// idle connection, and fails if that login fails.
func (p *pool) acquire(ctx context.Context) (*slot, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for logins := p.logins; ; {
		loginHasFailed := p.logins != logins && p.loginErr != nil
		switch s := p.idleSlot(); {
		case p.closed.Err() != nil:
			return nil, errClosed
		case errors.Is(ctx.Err(), context.DeadlineExceeded) && loginHasFailed:
			return nil, p.loginErr
		case ctx.Err() != nil:
			return nil, ctx.Err()
		case s != nil:
			s.isBusy = true
			p.workers.Add(1)
			return s, nil
		case loginHasFailed && p.main == nil:
			return nil, p.loginErr
		// After a failed login, keep waiting for the main connection, but do not flood the server with logins.
		case !loginHasFailed:
			p.startLogin(false)
		}
		p.awaitChange(ctx)
	}
}

func (p *pool) idleSlot() *slot {
	if p.main != nil && !p.main.isBusy {
		return p.main
	}
	return p.find(func(s *slot) bool { return !s.isBusy })
}

func (p *pool) find(matches func(*slot) bool) *slot {
	if i := slices.IndexFunc(p.slots, matches); i >= 0 {
		return p.slots[i]
	}
	return nil
}

// awaitChange releases the mutex until a slot has changed, or ctx is done.
func (p *pool) awaitChange(ctx context.Context) {
	changed := p.changed
	p.mu.Unlock()
	defer p.mu.Lock()
	select {
	case <-changed:
	case <-ctx.Done():
	}
}

func (p *pool) notify() {
	close(p.changed)
	p.changed = make(chan struct{})
}

// startLogin opens a connection in the background, unless a login is in progress or there is no room. The login has its
// own timeout, because a caller's timeout may be too short for any login. A renewal replaces the main connection if
// its probe succeeds.
func (p *pool) startLogin(isRenewal bool) {
	if p.closed.Err() != nil || p.find(func(s *slot) bool { return s.isLoggingIn }) != nil || !p.makeRoom() {
		return
	}
	s := &slot{connection: new(connection), isBusy: true, isLoggingIn: true}
	s.lifetime, s.end = context.WithCancel(p.closed)
	p.slots = append(p.slots, s)
	p.workers.Go(func() {
		deadline := time.AfterFunc(loginTimeout, s.end)
		err := p.logIn(s.connection)
		if err == nil && isRenewal {
			err = p.probe(session{s.connection, s.lifetime})
		}
		if !deadline.Stop() {
			err = errLoginTimeout
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		p.finishLogin(s, err, isRenewal)
	})
}

func (p *pool) finishLogin(s *slot, err error, isRenewal bool) {
	defer p.notify()
	s.isBusy, s.isLoggingIn = false, false
	p.logins, p.loginErr, p.renewalAt = p.logins+1, err, time.Now().Add(renewalInterval)
	switch {
	case err != nil, p.closed.Err() != nil:
		p.renewalAt = time.Now().Add(renewalRetry)
		p.drop(s)
	case isRenewal:
		if p.main != nil {
			p.main.isReplaced = true
		}
		p.promote(s)
	}
}

// makeRoom reports whether the pool may open another connection. It drops a connection that nobody needs if necessary.
func (p *pool) makeRoom() bool {
	if len(p.slots) < maxConnections {
		return true
	}
	victim := p.find(func(s *slot) bool { return s != p.main && s.isSpare() })
	if m := p.main; victim == nil && m != nil && !m.abandonedAt.IsZero() && time.Since(m.abandonedAt) > maxMainSilence {
		victim = m
	}
	if victim != nil {
		p.drop(victim)
	}
	return victim != nil
}

// isSpare reports whether nobody waits for the connection.
func (s *slot) isSpare() bool { return !s.isBusy || !s.abandonedAt.IsZero() }

// release ends a call on a connection.
func (p *pool) release(s *slot, err error, isAbandoned bool) {
	defer p.notify()
	s.isBusy, s.abandonedAt = false, time.Time{}
	p.idleTimer.Reset(maxIdleTime)
	_, isBroken := errors.AsType[brokenError](err)
	switch {
	case isBroken, s.isReplaced, !slices.Contains(p.slots, s):
		p.drop(s)
	case err == nil:
		p.promote(s)
		if time.Now().After(p.renewalAt) {
			p.startLogin(true)
		}
	case isAbandoned:
	case s != p.main && p.main != nil:
		p.drop(s)
	default:
		// The server has answered with an error. It may have been demoted, and its name may lead elsewhere by now.
		p.main = s
		p.startLogin(true)
	}
}

// promote makes a connection the main connection, and drops the other connection. A call in progress on the other
// connection may finish first, unless its caller has stopped waiting.
func (p *pool) promote(s *slot) {
	p.main = s
	if other := p.find(func(o *slot) bool { return o != s && o.isSpare() }); other != nil {
		p.drop(other)
	}
}

// drop removes a connection from the pool. A busy connection is interrupted, and is closed when its call has returned.
func (p *pool) drop(s *slot) {
	p.slots = slices.DeleteFunc(p.slots, func(o *slot) bool { return o == s })
	if p.main == s {
		p.main = nil
	}
	if s.isBusy {
		s.end()
	} else {
		p.workers.Go(s.close)
	}
}

func (p *pool) dropIdle() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for s := p.idleSlot(); s != nil; s = p.idleSlot() {
		p.drop(s)
	}
}

// renew tries a fresh login now, and returns its error.
func (p *pool) renew(ctx context.Context) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	for logins := p.logins; p.logins == logins; p.awaitChange(ctx) {
		switch {
		case p.closed.Err() != nil:
			return errClosed
		case ctx.Err() != nil:
			return ctx.Err()
		}
		p.startLogin(true)
	}
	return p.loginErr
}

// lastLoginError returns why the last new connection has failed, or nil.
func (p *pool) lastLoginError() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.loginErr
}

// close interrupts the calls in progress, disconnects, and makes all later calls fail.
func (p *pool) close() {
	p.mu.Lock()
	p.cancel()
	for _, s := range slices.Clone(p.slots) {
		p.drop(s)
	}
	p.notify()
	p.mu.Unlock()
	p.workers.Wait()
	p.idleTimer.Stop()
}
