// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"context"
	"net"
	"slices"
	"strings"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/mesh/bus"
	"lateral/internal/cluster/netconn"
	"lateral/internal/cluster/rawsock"
	"lateral/internal/redis/acl"
	"lateral/internal/redis/command"
	"lateral/internal/redis/resp/handover"
	"lateral/internal/redis/wire"
)

// This file resumes the connections that the previous process kept open at a restart
// (restart_park.go). Each client's state is checked against the current users, listeners and
// databases, and a connection that fails the check is closed.

// collectMissedTimeout is how long resumed subscribers wait for the peers to report the messages
// missed during the restart.
const collectMissedTimeout = 5 * time.Second

// resume starts serving the clients of Config.Resumed. It must run before new connections are
// accepted.
func (s *Server) resume(ctx context.Context) {
	h := s.config.Resumed
	s.config.Resumed = Handover{} // drop the reference, because the buffers may be large
	if h.State == nil {
		return
	}
	s.mu.Lock()
	s.lastID = h.LastID
	s.mu.Unlock()
	for _, script := range h.Scripts {
		s.scripts.Apply(command.ScriptChange(script.Change), string(script.Source))
	}
	// Subscribers wait until it is known whether they missed messages. All other clients are served
	// at once.
	var subscribers, others []*client
	for i := range h.Clients {
		var c *client
		s.config.Bus.Inherit(func() { c = s.restoreClient(ctx, &h.Clients[i], h.Conns[i]) })
		switch {
		case c == nil:
		case c.awaitsMessages():
			subscribers = append(subscribers, c)
		default:
			others = append(others, c)
		}
	}
	s.log.Info("RESP clients resumed", "clients", len(subscribers)+len(others), "closed", len(h.Clients)-len(subscribers)-len(others))
	// Clear the clients' caches again. Changes during the restart were not reported, and a BCAST
	// client relies on hearing of each one.
	s.tracking.invalidateAll()
	for _, c := range others {
		c.serveResumed()
	}
	if len(subscribers) > 0 {
		s.served.Go(func() { s.resumeSubscribers(h.State, subscribers) })
	}
}

// restoreClient recreates a client from its saved state. It returns with the client's lock held, so
// that no message is written yet. If the client cannot be restored, it closes the connection and
// returns nil.
func (s *Server) restoreClient(ctx context.Context, state *handover.Client, conn net.Conn) *client {
	addr, listens := s.listenerAddress(state.Listener)
	// Do not resume the blocked pop of a client that has disconnected, because its item would be
	// lost.
	abandoned := state.Blocked && rawsock.HungUp(conn)
	if !listens || abandoned {
		closeConnection(conn)
		return nil
	}
	if plain, ok := conn.(*net.UnixConn); ok {
		conn = &netconn.UnixConn{UnixConn: plain, Local: &net.UnixAddr{Name: addr, Net: "unix"}}
	}
	c := s.addClient(ctx, conn, connectionOrigin{listener: state.Listener, id: state.ID, age: state.Age})
	if c == nil {
		closeConnection(conn)
		return nil
	}
	c.mu.Lock()
	restored := c.restoreLogin(state) && c.restoreSession(state)
	if !restored {
		c.mu.Unlock()
		c.disconnect()
		return nil
	}
	return c
}

func (s *Server) listenerAddress(name string) (addr string, found bool) {
	for addr, has := range s.config.Listeners {
		if has == name {
			return addr, true
		}
	}
	return "", false
}

// restoreLogin logs the client in again. It returns false if the password is no longer valid, or
// the user may no longer monitor or receive the client's subscriptions.
func (c *client) restoreLogin(state *handover.Client) bool {
	if !state.Authenticated {
		return true
	}
	l := &login{c.server.users.principal(string(state.User)), acl.Password(state.Password)}
	if l.principal == nil {
		return false
	}
	// Store the login first, so that a concurrent change of the user finds this client.
	c.access.login.Store(l)
	u := c.access.currentUser()
	if !u.AcceptsPassword(l.password) || c.access.deniedByProtectedMode(u) || (state.Monitors && !c.access.mayMonitor()) {
		return false
	}
	for kind, names := range state.Subscriptions {
		denied := func(name []byte) bool { return !u.MayReceive(string(name), kind == int(byPattern)) }
		if slices.ContainsFunc(names, denied) {
			return false
		}
	}
	c.access.setAuthenticated(true)
	return true
}

// restoreSession restores the connection's state, such as its database, subscriptions and
// transaction, and its buffers. It returns false if that fails.
func (c *client) restoreSession(state *handover.Client) (restored bool) {
	selected := c.session.TrySelect(int64(state.Database))
	if !selected {
		return false
	}
	c.setProtocol(state.RESP3)
	c.name.set(string(state.Name))
	c.libName.set(string(state.LibName))
	c.libVersion.set(string(state.LibVersion))
	c.readsReplicas = state.ReadsReplicas
	c.usedAsMaster.Store(state.UsedAsMaster)
	c.replyMode = map[handover.ReplyMode]replyMode{handover.RepliesOff: replyOff, handover.SkipsNext: replySkipNext}[state.Replies]
	if state.Monitors {
		runMonitor(c, nil) // cannot fail
	}
	for kind, names := range state.Subscriptions {
		if len(names) == 0 {
			continue
		}
		if err := subscriptionKind(kind).subscribe(c, append([][]byte{nil}, names...)); err != nil {
			return false
		}
	}
	// Drop the replies of MONITOR and SUBSCRIBE above; the client has already received them.
	c.out.Truncate(0)
	if err := c.restoreTracking(state.Tracking); err != nil {
		return false
	}
	c.restoreTransaction(state)
	c.restart.resumedDeadline = state.Deadline
	c.early.Write(state.Input)
	c.settleMemory()
	return len(state.Output) == 0 || c.write(state.Output, false)
}

func (c *client) restoreTracking(t *handover.Tracking) error {
	if t == nil {
		return nil
	}
	c.track = trackState{on: true, trackMode: trackMode{t.Broadcast, t.NoLoop, t.Redirect}, optIn: t.OptIn, optOut: t.OptOut, excepted: t.Excepted}
	for _, prefix := range t.Prefixes {
		c.track.prefixes = append(c.track.prefixes, string(prefix))
	}
	return c.server.tracking.add(c, c.track.trackMode, c.track.prefixes)
}

func (c *client) restoreTransaction(state *handover.Client) {
	// Watched keys may have changed during the restart, so the next EXEC must fail.
	if state.Watches {
		c.tx.watched.Fail(c.session.Key(state.WatchedKey))
	}
	if state.Transaction == nil {
		return
	}
	c.tx.open, c.tx.failed = true, state.Transaction.Failed
	for _, args := range state.Transaction.Queued {
		cmd := c.server.table.LookupValid(args)
		// A different release queued a command that this release cannot run in a transaction.
		if cmd == nil || cmd.Has(command.NoQueue|command.NoMulti) {
			c.tx.failed = true
			return
		}
		cmd = cmd.RowFor(args)
		c.tx.queued = append(c.tx.queued, command.Request{Command: cmd, Args: args})
		c.tx.noteQueued(cmd, args)
		c.tx.bytes += requestBytes + wire.Size(args) + sliceHeader*len(args)
	}
}

// serveResumed releases the lock of a restored client, and serves it.
func (c *client) serveResumed() {
	c.published.update(c)
	idle := c.early.Len() == 0
	c.mu.Unlock()
	s := c.server
	if idle {
		s.serveClient(c)
		return
	}
	// The client has saved requests. An event loop would wait for new input, so run them in a
	// goroutine first.
	s.served.Go(func() { s.serveUntilIdle(c) })
}

// awaitsMessages reports whether the client subscribes to anything other than the invalidation
// channel.
func (c *client) awaitsMessages() bool {
	count := c.subscriptions.count
	if c.subscriptions.names[byChannel][invalidationChannel] {
		count--
	}
	return count > 0
}

// resumeSubscribers resumes the subscribers that missed no message during the restart. It closes
// all other subscribers before they can receive a later message.
func (s *Server) resumeSubscribers(state *handover.State, subscribers []*client) {
	var missed []bus.Topic
	known := state.Recorded
	if known {
		var peers []cache.NodeID
		for _, node := range state.Peers {
			peers = append(peers, cache.NodeID(node))
		}
		ctx, cancel := context.WithTimeout(s.stopped, collectMissedTimeout)
		missed, known = s.config.Bus.CollectMissed(ctx, cache.NodeID(state.Node), peers)
		cancel()
	}
	// If keyspace notifications are on, their subscribers have missed some: no process generated
	// them during the restart.
	notifies := strings.ContainsAny(*s.classes.Load(), "KE")
	closed := 0
	for _, c := range subscribers {
		own := &c.subscriptions
		if known && !slices.ContainsFunc(missed, own.receives) && !(notifies && own.mayReceiveNotifications()) {
			c.serveResumed()
			continue
		}
		closed++
		kill(nil, c)
		c.mu.Unlock()
		c.disconnect()
	}
	if closed > 0 {
		s.log.Warn("RESP subscribers closed: they may have missed messages", "from", "the restart", "clients", closed)
	}
}

func (s *subscriptions) receives(t bus.Topic) bool {
	if t.Kind != bus.Channel {
		return s.names[byShardChannel][t.Name]
	}
	for pattern := range s.names[byPattern] {
		if command.MatchGlob(pattern, t.Name) {
			return true
		}
	}
	return s.names[byChannel][t.Name]
}

func (s *subscriptions) mayReceiveNotifications() bool {
	for kind, names := range s.names {
		for name := range names {
			if mayMatchNotification(subscriptionKind(kind).topic(name)) {
				return true
			}
		}
	}
	return false
}
