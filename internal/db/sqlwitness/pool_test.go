// SPDX-License-Identifier: Apache-2.0

package sqlwitness

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// A fakeServer numbers the logins of a pool from 1. It runs in virtual time.
type fakeServer struct {
	*testing.T
	pool *pool

	mu                 sync.Mutex
	logins             []*connection
	loginErr, probeErr error
	loginTime          time.Duration
}

// idleDriver lets a connection hold a sql.Conn without a server.
type idleDriver struct {
	driver.Connector
	driver.Conn
}

func (d idleDriver) Connect(context.Context) (driver.Conn, error) { return d, nil }
func (idleDriver) Close() error                                   { return nil }

func withFakeServer(t *testing.T, test func(*fakeServer)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fakeServer{T: t}
		f.pool = newPool(f.logIn, func(session) (err error) { f.with(func() { err = f.probeErr }); return err })
		defer f.pool.close()
		test(f)
	})
}

func (f *fakeServer) with(do func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do()
}

func (f *fakeServer) logIn(c *connection) (err error) {
	var wait time.Duration
	f.with(func() { err, wait = f.loginErr, f.loginTime })
	select {
	case <-time.After(wait):
	case <-c.lifetime.Done():
		return c.lifetime.Err()
	}
	if err != nil {
		return err
	}
	pipe, _ := net.Pipe()
	c.db, c.socket = sql.OpenDB(idleDriver{}), &socket{Conn: pipe}
	c.conn, err = c.db.Conn(c.lifetime)
	f.with(func() { f.logins = append(f.logins, c); c.sessionID = uint32(len(f.logins)) })
	return err
}

// run makes a call that takes the given time, and returns the number of its connection. The caller waits for a second.
func (f *fakeServer) run(takes time.Duration, result error) (uint32, error) {
	ctx, cancel := context.WithTimeout(f.Context(), time.Second)
	defer cancel()
	defer synctest.Wait()
	return call(ctx, f.pool, func(s session) (uint32, error) {
		select {
		case <-time.After(takes):
			return s.sessionID, result
		case <-s.lifetime.Done():
			return 0, s.lifetime.Err()
		}
	})
}

func (f *fakeServer) expectCallOn(want uint32) {
	f.Helper()
	if got, err := f.run(0, nil); got != want || err != nil {
		f.Fatalf("a call ran on connection %d with the error %v, want connection %d", got, err, want)
	}
}

// abandon makes a call that is answered only after its caller has stopped waiting.
func (f *fakeServer) abandon(takes time.Duration) {
	f.Helper()
	if _, err := f.run(takes, nil); err == nil {
		f.Fatal("a call has succeeded, want a timeout")
	}
}

func (f *fakeServer) expectOpen(want ...uint32) {
	f.Helper()
	var open []uint32
	f.with(func() {
		for _, c := range f.logins {
			if !c.isBroken() {
				open = append(open, c.sessionID)
			}
		}
	})
	if !slices.Equal(open, want) {
		f.Fatalf("open connections = %v, want %v", open, want)
	}
}

var errFull = errors.New("too many connections")

func TestSlowConnectionIsKeptWhileTheServerIsFull(t *testing.T) {
	withFakeServer(t, func(f *fakeServer) {
		f.expectCallOn(1)
		f.with(func() { f.loginErr = errFull })
		f.abandon(time.Minute)
		for range 50 {
			if _, err := f.run(0, nil); !errors.Is(err, errFull) {
				f.Fatalf("a call fails with %v, want %v", err, errFull)
			}
		}
		time.Sleep(10 * time.Second)
		f.expectCallOn(1)
	})
}

// A pooler in session mode accepts a login, but runs its statements only when it has a free connection.
func TestLoginAloneDoesNotReplaceTheConnection(t *testing.T) {
	withFakeServer(t, func(f *fakeServer) {
		f.expectCallOn(1)
		f.abandon(time.Minute)
		for range 20 {
			f.abandon(time.Hour)
		}
		f.expectOpen(1, 21)
		time.Sleep(time.Minute)
		f.expectCallOn(1)
	})
}

func TestDeadConnectionIsClosedOnceAnotherWorks(t *testing.T) {
	withFakeServer(t, func(f *fakeServer) {
		f.expectCallOn(1)
		f.abandon(time.Hour)
		f.expectOpen(1)
		f.expectCallOn(2)
		f.expectOpen(2)
	})
}

// A call without a timeout keeps its connection, and so its place in a pooler's queue, while other calls come and go.
func TestWaitingCallKeepsItsConnection(t *testing.T) {
	withFakeServer(t, func(f *fakeServer) {
		result := make(chan error)
		go func() {
			_, err := call(f.Context(), f.pool, func(s session) (int, error) { time.Sleep(time.Minute); return 0, s.lifetime.Err() })
			result <- err
		}()
		synctest.Wait()
		for range 30 {
			f.abandon(time.Hour)
		}
		f.expectCallOn(32)
		if err := <-result; err != nil {
			f.Errorf("the waiting call fails with %v, want success", err)
		}
	})
}

func TestLoginOutlivesItsCaller(t *testing.T) {
	withFakeServer(t, func(f *fakeServer) {
		f.with(func() { f.loginTime = 10 * time.Second })
		f.abandon(0)
		time.Sleep(10 * time.Second)
		f.expectCallOn(1)
	})
}

func TestRenewalReportsWhatAnOldConnectionHides(t *testing.T) {
	withFakeServer(t, func(f *fakeServer) {
		f.expectCallOn(1)
		refused := errors.New("refused")
		for _, fault := range []*error{&f.loginErr, &f.probeErr} {
			f.with(func() { f.loginErr, f.probeErr, *fault = nil, nil, refused })
			time.Sleep(time.Minute)
			f.expectCallOn(1)
			f.expectOpen(1)
			if err := f.pool.lastLoginError(); err != refused {
				f.Errorf("error of the last login = %v, want %v", err, refused)
			}
		}
		f.with(func() { f.probeErr = nil })
		if err := errors.Join(f.pool.renew(f.Context()), f.pool.lastLoginError()); err != nil {
			f.Errorf("a renewal after the repair fails with %v", err)
		}
		f.expectCallOn(3)
		f.expectOpen(3)
	})
}

// A demoted server answers with errors, but keeps the connection open. Its name may lead to the new primary.
func TestErrorStartsARenewal(t *testing.T) {
	withFakeServer(t, func(f *fakeServer) {
		f.expectCallOn(1)
		f.run(0, errReadOnly)
		f.expectCallOn(2)
	})
}

func TestUnusedConnectionIsClosed(t *testing.T) {
	withFakeServer(t, func(f *fakeServer) {
		f.expectCallOn(1)
		time.Sleep(maxIdleTime)
		synctest.Wait()
		f.expectOpen()
	})
}
