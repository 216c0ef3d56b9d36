// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"bytes"
	"context"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/cluster/netconn"
	"lateral/internal/cluster/rawsock"
	"lateral/internal/redis/acl"
	"lateral/internal/redis/command"
	"lateral/internal/redis/forward"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp/admin"
	"lateral/internal/redis/resp/pubsub"
	"lateral/internal/redis/resp/stats"
	"lateral/internal/redis/wire"
)

// A client is one connection. Its own goroutine, or its event loop's goroutine, reads requests,
// executes them and replies.
//
// Messages and invalidations wait in a queue until the replies to all requests read so far are
// written. A client therefore never receives the invalidation of a key before the reply with the
// older value. Messages that were queued before a request are sent before its reply, so no message
// arrives after the reply to UNSUBSCRIBE.
type client struct {
	// These fields never change.
	server *Server
	id     uint64
	conn   net.Conn
	// the socket of conn if an event loop can serve it, otherwise nil
	socket  *rawsock.Socket
	ip      netip.Addr
	born    int64              // Server.uptimeSeconds when the client connected
	cancel  context.CancelFunc // cancels the session's context
	trusted bool               // the client needs no password, and is never closed as idle; see Trusted
	renames acl.Renames        // rename-command rules; nil for a trusted client
	bound   boundPath
	relay   relayPath
	partial partialPath
	attempt attemptPath
	commit  commitWait

	onClusterPort bool        // the client has connected to Config.ClusterPort; it never changes
	placement     placement   // used only by returnSubscribers
	usedAsMaster  atomic.Bool // see noteIfMaster

	// Other goroutines read these fields while the client runs.
	access     clientAccess
	lastActive atomic.Int64 // Server.uptimeSeconds at the last request
	// set by CLIENT KILL and similar; the client is no longer listed, but may still be running
	killed     atomic.Bool
	monitoring atomic.Bool // the client is in Server.monitors
	// the client is blocked, paused or waiting for a load, and so is not idle
	waiting atomic.Bool
	// unblock cancels the wait of the current blocking command. It is nil if the client is not
	// blocked.
	unblock atomic.Pointer[context.CancelCauseFunc]
	// the blocking command uses a database, and so depends on the primary; valid while unblock is set
	blocksOnDatabase atomic.Bool

	// These fields do their own locking.
	output      outputQueue
	pubsub      pubsub.Client
	loopHandler loopHandler
	memory      account
	published   publishedState

	restart restartState

	mu sync.Mutex // held from the first request read to the last reply written; guards the fields below

	in wire.Reader
	// requests that arrived during a wait; they are parsed before anything else from conn
	early bytes.Buffer
	// cancelled when the client disconnects; nil unless the connection is being watched
	connected context.Context
	hungUp    bool // the client disconnected while it was blocked; valid after the wait
	batch     requestBatch
	out       wire.Writer   // replies that have not been passed to output yet
	held      *heldRequests // the requests whose replies wait for a commit; nil if there are none
	mutedFrom int           // the offset in out from which dispatchMuted drops the replies

	waitedForDataAt time.Time // when a request last finished waiting for its regions to load

	reading readState
	// measureLimit is the reply size that the running read may reach without reserving memory,
	// because its reply is only being measured. It is 0 outside runRead.
	measureLimit int
	// set while the client reads requests in its own goroutine, where it may block
	mayWait bool
	// mayOverdraw is set once the client has reserved a large buffer. It may then be the one client
	// allowed to exceed the buffer pool, and must give up that right later.
	mayOverdraw bool

	session *keyspace.Session
	runner  command.Runner
	sender  *forward.Sender // forwards commands to other hosts; nil if no region needs that

	protocolOptions
	authenticated bool
	closing       bool // close the connection once the replies are written
	tx            transaction
	refusals      pipelineRefusal
	admin         admin.Client
	// the other hosts' CLIENT LIST lines for the open transaction, keyed by the command's
	// arguments; see prefetchClientList
	peerClientLists map[string]string
	counters        stats.Client
	stopwatch       stopwatch
	waits           waitSampler
}

func newClient(ctx context.Context, s *Server, conn net.Conn, from connectionOrigin) *client {
	id, now := from.id, s.uptimeSeconds.Load()
	c := &client{server: s, id: id, conn: conn, ip: netconn.RemoteIP(conn), born: now - from.age, trusted: from.trusted}
	c.restart.listener = from.listener
	c.onClusterPort = isClusterPort(s.host, conn)
	c.loopHandler.init(c)
	ctx, c.cancel = context.WithCancel(ctx)
	c.session = s.space.NewSession(ctx, uint64(uint32(id)), c)
	c.session.HungUp = func() bool { return rawsock.HungUp(c.conn) }
	// Connect the reader and writer to the memory budget and the size limits.
	c.memory.budget, c.memory.close = &s.budget, c.closeForMemory
	c.in.Room = (*requestRoom)(c)
	c.out = wire.Writer{Room: (*replyRoom)(c)}
	if s.host.Limit != nil {
		c.out.Admit = c.admitReply
	}
	c.in.Extra, c.in.Admit = s.extraRequest, c.admitRequest
	c.adoptLimits()
	c.runner = command.Runner{
		Session:     c.session,
		Table:       s.table,
		Host:        commandHost{c},
		Guard:       scriptGuard{c},
		Scripts:     &s.host.Scripts,
		Libraries:   s.host.Libraries,
		LibraryHost: &c.admin,
		ShareScript: commandHost{c}.ShareScript,
		Logger:      s.log,
	}
	if s.primary != nil {
		c.sender = forward.NewSender(forwardClient{c}, &c.runner, &c.out)
	}
	c.lastActive.Store(now)
	c.labels, c.counters.Server = &noLabels, s.stats
	c.pubsub.Init(s.pubsub, id, pushConn{c}, c.session, &c.out, &c.caching)
	c.admin.Init(s.admin, adminConn{c}, &c.runner, &c.out)
	c.admin.Trusted, c.admin.OnClusterPort = c.trusted, c.onClusterPort
	c.access.client = c
	if !c.trusted {
		c.renames = s.host.Logins.Renames
	}
	_, authenticated := c.access.logInAsDefault()
	c.access.markAuthenticated(authenticated)
	c.stopwatch.init(c)
	c.waits.skip = drawSkip(s.host)
	c.partial.client, c.attempt.client = c, c
	c.bound, c.relay, c.commit = boundPath{c}, relayPath{c}, commitWait{c}
	c.output.init(c)
	c.published.update(c)
	return c
}

// String returns the client's address.
func (c *client) String() string { return addressOf(c.conn) }

func addressOf(conn net.Conn) string {
	if addr := conn.RemoteAddr().String(); addr != "" && addr != "@" {
		return addr
	}
	return localAddressOf(conn)
}

// localAddressOf returns the local address of a connection. A unix socket is formatted as in Redis.
func localAddressOf(conn net.Conn) string {
	addr := conn.LocalAddr()
	if addr.Network() == "unix" {
		return addr.String() + ":0"
	}
	return addr.String()
}

// fail writes an error reply.
func (c *client) fail(err error) { c.runner.Fail(&c.out, err) }

// awaitOutputRoom blocks while too much output is waiting for the client to read it.
func (c *client) awaitOutputRoom() {
	if c.output.full() {
		c.session.MayWait()
		c.output.awaitRoom()
	}
}

// write sends b to the client's socket, and queues what the socket does not accept. If own is true,
// the caller gives up the buffer. write returns false if the connection has failed.
func (c *client) write(b []byte, own bool) bool {
	c.counters.CountOutput(len(b))
	return c.output.add(b, own) == nil
}

// flush sends the buffered replies, once they may be sent. It sets c.closing if the connection has
// failed.
func (c *client) flush() {
	c.settleReplies()
	c.pubsub.SettleEvents()
	c.writeReplies()
}

// flushLast sends the replies after the last of the requests that have arrived. It appends queued
// messages and invalidations, unless a forwarded request is still unanswered, because they would
// overtake its reply.
func (c *client) flushLast() {
	c.settleReplies()
	c.pubsub.SettleEvents()
	large := cap(c.out.B) > wire.MaxKeptBuffer // appending would copy the large buffer
	if !c.sender.Pending() && !c.closing && !large {
		c.out.B = c.pubsub.Pushes.AppendTo(c.out.B)
	}
	c.writeReplies()
}

// settleReplies waits until the commit on which the buffered replies depend is done, and peers have
// confirmed what they must. It also updates the statistics.
func (c *client) settleReplies() {
	c.session.Release()
	c.commit.await()
	if c.pubsub.WaitsForPeers() {
		c.pubsub.AwaitPeers()
	}
	c.counters.Flush(c.session, c.in.Arrived)
	c.published.update(c)
	if !c.sender.Pending() {
		c.waits.answered(c.server)
		if c.published.running.Load() != nil {
			c.published.running.Store(nil)
		}
	}
}

// writeReplies moves the buffered replies to the output.
func (c *client) writeReplies() {
	rest := c.out.Rest
	c.out.Rest = wire.Rest{}
	if len(c.out.B) == 0 {
		return
	}
	c.awaitOutputRoom()
	if rest.At > 0 {
		// A streamed reply belongs in the middle of the buffer: send what precedes it, and then
		// queue the stream.
		c.write(c.out.B[:rest.At], false) // if this write fails, the write below fails too
		c.output.addRest(rest)
		c.out.B = c.out.B[rest.At:]
	}
	// Give a large buffer to the output instead of copying it. A small buffer is reused.
	replies, large := c.out.B, cap(c.out.B) > wire.MaxKeptBuffer
	if large {
		c.out.B = nil
		c.memory.charge(replyBuffer, 0) // the output queue is charged for the buffer instead
	} else {
		c.out.Truncate(0)
	}
	sent := c.write(replies, large)
	// After a failed write, stay open while forwarded commands are pending. A client that
	// disconnects right after sending its commands still has them executed.
	if !sent && !c.sender.Pending() {
		c.closing = true
	}
}

// flushBeforeWait sends the replies to earlier requests before the client blocks. Under CLIENT
// REPLY OFF or SKIP it only waits for their commit, because dispatchMuted relies on its offset into
// c.out to drop the current reply.
func (c *client) flushBeforeWait() {
	wasClosing := c.closing
	if c.replyMode == replyOn {
		c.flush()
	} else {
		c.commit.settle()
	}
	// The earlier replies are lost, for example because a write is in doubt. Do not let the client
	// wait any longer, or take the next reply for one of them.
	if c.closing && !wasClosing {
		closeAtOnce(c.conn)
	}
}

// finishConnection cleans up when the client is no longer served. At a restart it keeps the
// connection open for the next process, if possible. At a shutdown it first lets the client read
// its remaining replies.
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

// kill closes the connection from any goroutine. The client may still be running, but is no longer listed.
func (c *client) kill() {
	c.killed.Store(true)
	closeAtOnce(c.conn)
}

// disconnect closes the connection at once, and releases everything that the client holds.
func (c *client) disconnect() {
	c.conn.Close()
	c.pubsub.Pushes.Close()
	c.output.drain() // returns quickly, because writes to the closed connection fail
	c.cancel()
	c.setWaiting(false)
	c.memory.remove()
	c.server.removeClient(c)
	if c.socket != nil {
		c.socket.Release()
	}
}
