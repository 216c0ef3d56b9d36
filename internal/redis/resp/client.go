// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"bytes"
	"context"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"

	"lateral/internal/cluster/netconn"
	"lateral/internal/cluster/rawsock"
	"lateral/internal/redis/acl"
	"lateral/internal/redis/command"
	"lateral/internal/redis/forward"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

// A client is one connection. Its goroutine, or that of its event loop, reads requests, carries them
// out and answers.
//
// Messages and invalidations wait in pushes until the replies to all requests read so far are
// written, so that a client never receives the invalidation of a key before the reply with
// the older value. Messages that were queued before a request are sent before its reply: none
// arrives after the reply to UNSUBSCRIBE.
type client struct {
	// These never change.
	server  *Server
	id      uint64
	conn    net.Conn
	socket  *rawsock.Socket // conn, if an event loop can serve it; else nil
	ip      netip.Addr
	born    int64              // in Server.uptimeSeconds
	cancel  context.CancelFunc // of the session's context
	trusted bool               // it needs no password, and is never closed as idle; see Trusted
	renames acl.Renames        // nil for a trusted client
	bound   boundPath
	relay   relayPath
	partial partialPath
	commit  commitWait

	// Other goroutines read these while the client works.
	access                    clientAccess
	name, libName, libVersion atomicString
	lastActive                atomic.Int64 // Server.uptimeSeconds of the last request
	unauthenticatedSince      atomic.Int64 // Server.uptimeSeconds plus one; 0: it is authenticated
	killed                    atomic.Bool  // by CLIENT KILL; it is no longer listed, though its goroutine may not have ended
	subscribed                atomic.Bool  // it is never closed as idle
	monitoring                atomic.Bool  // it is one of Server.monitors
	waiting                   atomic.Bool  // it is blocked, paused or waits for a load, and so not idle
	// unblock ends the wait of a blocking command; nil if there is none.
	unblock atomic.Pointer[context.CancelCauseFunc]

	// These have locks of their own.
	output      outputQueue
	pushes      pushQueue
	loopHandler loopHandler
	memory      account

	restart restartState

	mu sync.Mutex // held from the first request read to the last reply written; guards the fields below

	in        wire.Reader
	early     bytes.Buffer    // requests that arrived during a wait; they come before those of conn
	connected context.Context // ends when the client hangs up; nil unless the connection is watched
	hungUp    bool            // the connection has ended while it was blocked; valid after the wait
	batch     requestBatch
	out       wire.Writer  // replies that have not been handed to output
	held      *[]heldReply // the parts of out that wait for a commit; nil if there are none

	reading      readState
	measureLimit int  // see runRead; 0 at other times
	mayWait      bool // while it reads requests
	mayOverdraw  bool // it has reserved so much that it may have overdrawn the budget

	session *keyspace.Session
	runner  command.Runner
	sender  *forward.Sender // nil if no region is forwarded or ordered

	authenticated   bool
	closing         bool // the connection ends when the replies are written
	replyMode       replyMode
	tx              transaction
	subscriptions   subscriptions
	track           trackState
	refusals        pipelineRefusal
	sync            syncOptions
	upload          upload
	peers           peerWait
	peerClientLists map[string]string // see prefetchClientList; by the arguments
	counters        clientCounters
	stopwatch       stopwatch
	waits           waitSampler
}

func newClient(ctx context.Context, s *Server, id uint64, conn net.Conn) *client {
	c := &client{server: s, id: id, conn: conn, ip: netconn.RemoteIP(conn), born: s.uptimeSeconds.Load()}
	c.socket, _ = conn.(*rawsock.Socket)
	if c.socket == nil && s.usesLoops() {
		c.socket = rawsock.Take(conn)
	}
	if c.socket != nil {
		c.conn = c.socket
		c.loopHandler.init(c)
	}
	ctx, c.cancel = context.WithCancel(ctx)
	c.session = s.space.NewSession(ctx, uint64(uint32(id)), c)
	c.memory.budget, c.memory.close = &s.budget, c.closeForMemory
	c.in.Room = (*requestRoom)(c)
	c.out = wire.Writer{Failed: s.countError, Room: (*replyRoom)(c)}
	if s.config.Limit != nil {
		c.out.Admit = c.admitReply
	}
	c.in.Extra, c.in.Admit = s.extraRequest, c.admitRequest
	c.adoptLimits()
	c.runner = command.Runner{
		Session:     c.session,
		Table:       s.table,
		Host:        commandHost{c},
		Guard:       scriptGuard{c},
		Scripts:     &s.scripts,
		ShareScript: commandHost{c}.ShareScript,
		Logger:      s.log,
	}
	if s.forwards() {
		c.sender = s.router.NewSender(forwardClient{c}, &c.runner, &c.out)
	}
	c.lastActive.Store(c.born)
	c.access.client = c
	c.renames = s.config.Logins.Renames
	c.access.markAuthenticated(c.access.logInAsDefault())
	c.stopwatch.c = c
	c.waits.skip = drawSkip(&s.config)
	c.partial.client = c
	c.bound, c.relay, c.commit = boundPath{c}, relayPath{c}, commitWait{c}
	c.pushes.init(c)
	c.output.init(c)
	return c
}

// String returns the client's address.
func (c *client) String() string {
	if addr := c.conn.RemoteAddr().String(); addr != "" && addr != "@" {
		return addr
	}
	return c.localAddr()
}

// localAddr is the local address of the connection; a unix socket is written as Redis does.
func (c *client) localAddr() string {
	addr := c.conn.LocalAddr()
	if addr.Network() == "unix" {
		return addr.String() + ":0"
	}
	return addr.String()
}

// fail answers with an error.
func (c *client) fail(err error) { c.runner.Fail(&c.out, err) }

// awaitOutputRoom blocks while more than OutputLimit is pending.
func (c *client) awaitOutputRoom() {
	if c.output.full() {
		c.session.MayWait()
		c.output.awaitRoom()
	}
}

// write hands b to the client's socket, or to the pending output; with own the buffer is no
// longer the caller's. It returns false when the connection has ended.
func (c *client) write(b []byte, own bool) bool {
	c.server.counts.out.Add(int64(len(b)))
	return c.output.add(b, own) == nil
}

// flush sends the replies. If the connection has ended, closing is set.
func (c *client) flush() {
	c.settleReplies()
	c.writeReplies()
}

// flushLast is flush at the end of a turn. Pushes follow the replies if no request is left that they could overtake.
func (c *client) flushLast() {
	c.settleReplies()
	large := cap(c.out.B) > wire.MaxKeptBuffer // growing it would copy it
	if !c.sender.Pending() && !c.closing && !large {
		c.out.B = c.pushes.appendTo(c.out.B)
	}
	c.writeReplies()
}

// settleReplies returns when the replies may leave, and the invalidations of the client's writes are queued.
func (c *client) settleReplies() {
	c.session.Release()
	c.stopwatch.answered()
	c.commit.await()
	if c.peers.pending() {
		c.peers.await(c)
	}
	c.counters.flush(&c.server.counts, c.session, c.in.Arrived)
	c.session.SettleEvents()
	if !c.sender.Pending() {
		c.waits.answered(c.server)
	}
}

func (c *client) writeReplies() {
	rest := c.out.Rest
	c.out.Rest = wire.Rest{}
	if len(c.out.B) == 0 {
		return
	}
	c.awaitOutputRoom()
	if rest.At > 0 {
		c.write(c.out.B[:rest.At], false) // a failure shows below
		c.output.addRest(rest)
		c.out.B = c.out.B[rest.At:]
	}
	replies, large := c.out.B, cap(c.out.B) > wire.MaxKeptBuffer
	if large {
		c.out.B = nil
		c.memory.charge(replyBuffer, 0) // output charges it from here on
	} else {
		c.out.Truncate(0)
	}
	sent := c.write(replies, large)
	if !sent && !c.sender.Pending() { // a client that has closed at once still has its commands carried out
		c.closing = true
	}
}

// flushBeforeWait sends the replies to earlier requests. Under CLIENT REPLY there are none, and out must
// stay as it is, since the reply to the current request is cut off it.
func (c *client) flushBeforeWait() {
	if c.replyMode == replyOn {
		c.flush()
	}
}

// finishConnection cleans up after the connection has ended or is to end. At the stop it parks the client, or waits for it.
func (c *client) finishConnection() {
	parked := c.park()
	if parked {
		return
	}
	if c.server.stopping() {
		c.linger()
	}
	c.disconnect()
}

// disconnect is end without a wait.
func (c *client) disconnect() {
	c.conn.Close()
	c.pushes.close()
	c.output.drain() // fails at once
	c.cancel()
	c.setWaiting(false)
	c.memory.remove()
	c.server.removeClient(c)
	if c.socket != nil {
		c.socket.Release()
	}
}

// A atomicString is text about a client that others may read while it works.
type atomicString struct{ p atomic.Pointer[string] }

func (l *atomicString) set(s string) { l.p.Store(&s) }

func (l *atomicString) String() string {
	if p := l.p.Load(); p != nil {
		return *p
	}
	return ""
}
