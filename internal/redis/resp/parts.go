// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"cmp"
	"context"
	"math"
	"net"
	"sync"
	"time"

	"lateral/internal/redis/acl"
	"lateral/internal/redis/resp/info"
	"lateral/internal/redis/resp/pubsub"
	"lateral/internal/redis/setting"
	"lateral/internal/redis/wire"
)

// This file is the boundary between the connections and the other parts of the server. It implements the interfaces
// that packages pubsub, admin and info use to reach connections.

// connections implements admin.Connections and info.Connections.
type connections struct{ s *Server }

func (all connections) ClientCeiling() int { return all.s.limits.Load().clients }
func (all connections) MaxClients() int    { return all.s.MaxClients() }
func (all connections) Count() int         { return len(all.s.allClients()) }
func (all connections) ResetStats()        { all.s.info.ResetStats() }

// MaxValue is only half of the limit of a request, because RESTORE makes several copies of its argument.
func (all connections) MaxValue() int {
	return min(cmp.Or(all.s.limits.Load().request/2, wire.MaxBulk)+all.s.extraRequest()/2, wire.MaxBulk)
}

func (all connections) ApplySetting(row *setting.Setting, v setting.Value) {
	switch s := all.s; row {
	case setting.MaxMemory:
		s.fitLimits()
		s.info.DropSnapshot() // it may contain the previous limit
	case setting.TrackedKeys:
		s.pubsub.SetTrackingMemory(s.limits.Load().tracking)
	case setting.OutputLimits:
		limits, _ := setting.ClassOutputLimits{}.With(v.Text) // the value has been validated
		s.outputLimits.Store(limits)
	case setting.Notify:
		s.pubsub.SetClasses(v.Text)
	default:
		s.stats.ApplySetting(row, v)
	}
}

func (all connections) DialSelf(ctx context.Context) (_ net.Conn, hangUp func(), err error) {
	near, far := net.Pipe()
	c := all.s.addClient(ctx, far, connectionOrigin{trusted: true})
	if c == nil {
		return nil, nil, wire.Error("ERR max number of clients reached")
	}
	c.counters.Internal = true
	var serving sync.WaitGroup
	serving.Go(func() {
		c.serveInGoroutine(nil)
		c.disconnect()
	})
	return near, func() {
		near.Close()
		serving.Wait()
	}, nil
}

func (all connections) Describe() info.Clients {
	s := all.s
	d := info.Clients{RespStatus: s.stats.Totals(), Port: s.port.Load(), Blocked: s.waiting.Load(), BufferBytes: s.budget.used.Load()}
	d.ShardChannels, d.Prefixes = s.pubsub.Report(d.RespStatus)
	d.MaxClients, d.MaxClientsLoweredBy = s.MaxClients(), s.maxClientsLoweredBy()
	s.mu.Lock()
	defer s.mu.Unlock()
	d.Clients, d.LateLogins, d.LateLoginsFrom = len(s.clients), s.unauthenticated.late, s.unauthenticated.lateFrom
	return d
}

func (all connections) TakeCensus() (census info.Census) {
	s := all.s
	for _, c := range s.allClients() {
		if c.pubsub.IsSubscribed() {
			census.Subscribers++
		}
		if c.published.watching.Load() {
			census.Watchers++
		}
	}
	s.budget.mu.Lock()
	defer s.budget.mu.Unlock()
	for a := range s.budget.holders {
		census.LargestInput = max(census.LargestInput, a.inputLocked())
		census.LargestOutput = max(census.LargestOutput, a.sizes[outputBuffer]+a.sizes[pushBuffer])
	}
	return census
}

// findPubSub returns the pub/sub state of the client with an ID, or nil.
func (s *Server) findPubSub(id uint64) *pubsub.Client {
	if c := s.client(id); c != nil {
		return &c.pubsub
	}
	return nil
}

// A pushConn implements pubsub.Conn.
type pushConn struct{ c *client }

func (p pushConn) Kill() { p.c.kill() }

func (p pushConn) KillAfterOutput() {
	go func() {
		p.c.output.drain()
		p.c.kill()
	}()
}
func (p pushConn) ReleasePushes() { p.c.memory.charge(pushBuffer, 0) }

// AdmitPushes applies the lower of two limits: the hard pubsub limit of client-output-buffer-limit, and the limit
// derived from maxmemory, which does not count the largest message.
func (p pushConn) AdmitPushes(size, largest, capacity int) bool {
	c, s := p.c, p.c.server
	hard := int(min(cmp.Or(s.outputLimits.Load().PubSub.Hard, math.MaxInt), math.MaxInt))
	if limit := min(hard-largest, s.limits.Load().pushes) + largest; size > limit {
		s.stats.Slow.Add(1)
		s.log.Info("RESP client closed: messages not read", "client", c.String(), "limit", limit)
		closeAtOnce(c.conn)
		return false
	}
	c.memory.charge(pushBuffer, capacity)
	return !c.memory.removed.Load()
}

func (p pushConn) SendPushes() (open bool) {
	// Wait for the socket first, so that new pushes stay in the queue and count towards its limit.
	p.c.output.drain()
	p.c.mu.Lock()
	defer p.c.mu.Unlock()
	return p.c.sendPushes()
}

// An adminConn implements admin.Conn.
type adminConn struct{ c *client }

func (a adminConn) String() string   { return a.c.String() }
func (a adminConn) User() *acl.User  { return a.c.access.currentUser() }
func (a adminConn) CloseAfterReply() { a.c.closing = true }
func (a adminConn) Kill()            { a.c.kill() }
func (a adminConn) IsRevoked() bool  { return a.c.killed.Load() }

func (a adminConn) BeginWait() (end func()) {
	a.c.beginWait()
	return a.c.endWait
}

// BeginLongCommand also commits the client's writes, by sending their replies. The command delays no other client,
// and its time is spent on disks and sockets, so that time does not enter the slow log.
func (a adminConn) BeginLongCommand() (end func()) {
	a.c.flushBeforeWait()
	return a.BeginWait()
}

func (a adminConn) Write(b []byte) (int, error) {
	a.c.output.drain()
	if sent := a.c.write(b, false); !sent {
		return 0, net.ErrClosed
	}
	return len(b), nil
}

func (a adminConn) HasHungUp() bool {
	_, stop := a.c.watchForHangUp()
	stop()
	return forwardClient(a).Abandoned()
}

func (a adminConn) WasDelayedWithin(d time.Duration) bool {
	// A host that has just started has had no outage, but its clients may have waited for the first primary.
	return a.c.server.hadOutageWithin(d) || time.Since(a.c.waitedForDataAt) < d
}

func (a adminConn) ChangeUsers(change func() error) error {
	c := a.c
	c.access.editsUsers.Store(true)
	err := change()
	// If the change revoked this client's own access, leave editsUsers set, so that sweepClients
	// does not close the connection before the reply is sent.
	c.access.editsUsers.Store(c.killed.Load())
	c.closing = c.closing || c.killed.Load()
	return err
}
