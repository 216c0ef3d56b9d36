// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"lateral/internal/base/sleep"
)

const (
	// stopExecuteTimeout is how long after the stop the requests that have been read are still carried out.
	stopExecuteTimeout = 2 * time.Second
	// stopDeliverTimeout is how long after the stop a client may take to read its answers.
	stopDeliverTimeout = 10 * time.Second
	// lingerTime is how long a client has to be silent before its socket is closed.
	lingerTime = 200 * time.Millisecond
	// maxLinger bounds that wait for a client that keeps sending.
	maxLinger = 2 * time.Second
)

var errStopping = errors.New("the service is stopping")

// longAgo is a deadline that ends a blocked read at once.
var longAgo = time.Unix(1, 0)

// drain ends or parks all connections, and returns when that is done. No connection is accepted by then.
// Every command that was carried out is answered, unless its client does not read. cancel cancels
// the commands of all clients.
func (s *Server) drain(cancel context.CancelFunc) {
	s.awaitStopGrace()
	overdue := time.AfterFunc(stopExecuteTimeout, func() { s.overdue.Store(true) })
	defer overdue.Stop()
	cutOff := time.AfterFunc(stopDeliverTimeout, func() {
		s.log.Warn("RESP clients closed at the stop: output not read, or commands not finished", "clients", len(s.allClients()), "timeout", stopDeliverTimeout)
		s.closeClients() // first, so that no client is answered with the cancellation
		cancel()
	})
	defer cutOff.Stop()
	s.stop(errStopping)
	defer s.endWaits(errStopping)
	if s.parking.enabled.Load() {
		defer time.AfterFunc(parkedWaitTime, func() { s.endWaits(errStopping) }).Stop()
	} else {
		s.endWaits(errStopping)
	}
	for _, c := range s.allClients() {
		if c.mayPark() {
			c.output.removeLimit()
		}
	}
	s.loops.Close()
	s.served.Wait()
	s.space.SendHeld()
}

// awaitStopGrace serves on for Config.StopGrace, or until no client is left that would be closed. A client that has
// just connected has not sent its request yet, and would take a closed connection for a failure.
func (s *Server) awaitStopGrace() {
	closes := func(c *client) bool { return !c.mayPark() }
	for end := time.Now().Add(s.config.StopGrace); time.Now().Before(end) && slices.ContainsFunc(s.allClients(), closes); {
		sleep.For(context.Background(), 5*time.Millisecond)
	}
}

func (s *Server) stopping() bool { return s.stopped.Err() != nil }

func (s *Server) closeClients() {
	for _, c := range s.allClients() {
		if !c.restart.parked.Load() {
			closeAtOnce(c.conn)
		}
	}
}

// interruptAtStop makes reads from the client fail when the server stops, until done is called.
func (c *client) interruptAtStop() (done func()) {
	interrupted := make(chan struct{})
	cancel := context.AfterFunc(c.server.stopped, func() {
		defer close(interrupted)
		c.conn.SetReadDeadline(longAgo)
	})
	return func() {
		cancelled := cancel()
		if !cancelled {
			<-interrupted
		}
	}
}

// untilStop returns a context that also ends when the server stops, with the cause errStopping.
func (s *Server) untilStop(ctx context.Context) (context.Context, context.CancelCauseFunc) {
	return withStopCause(ctx, s.stopped)
}

// withStopCause is untilStop for a phase of the stop.
func withStopCause(ctx, stop context.Context) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	release := context.AfterFunc(stop, func() { cancel(errStopping) })
	return ctx, func(cause error) {
		release()
		cancel(cause)
	}
}

// linger delivers what is pending and ends the sending side. It then discards requests until the
// client closes or is silent: closing a socket that has unread bytes resets the connection, which
// drops the answers that are still under way.
func (c *client) linger() {
	c.mu.Lock()
	c.pushes.send()
	c.mu.Unlock()
	discarding := make(chan struct{})
	c.conn.SetReadDeadline(time.Time{})
	go func() { // a client may send its whole pipeline before it reads
		defer close(discarding)
		io.Copy(io.Discard, c.conn)
	}()
	c.output.drain()
	c.conn.SetReadDeadline(longAgo)
	<-discarding
	half, ok := c.conn.(interface{ CloseWrite() error })
	if !ok {
		return
	}
	if err := half.CloseWrite(); err != nil {
		return
	}
	buf := make([]byte, 4<<10)
	for end := time.Now().Add(maxLinger); time.Now().Before(end); {
		c.conn.SetReadDeadline(time.Now().Add(lingerTime))
		if _, err := c.conn.Read(buf); err != nil {
			return
		}
	}
}
