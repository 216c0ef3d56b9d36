// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"strings"
	"time"

	"lateral/internal/cluster/mesh/bus"
	"lateral/internal/db/settingstore"
	"lateral/internal/redis/acl"
	"lateral/internal/redis/command"
	"lateral/internal/redis/forward"
	"lateral/internal/redis/resp/pubsub"
)

// This file enforces ACL rules. The client's own host checks each request, even if the request runs
// on another host. Only the commands of a script are checked where the script runs
// (forward/acl_guard.go).

// checkACL returns an error if the client's user may not make a request. For EXEC it checks the
// queued commands again, because the rules may have changed since they were queued.
func (c *clientAccess) checkACL(cmd *command.Command, args [][]byte) error {
	u := c.currentUser()
	if !u.Restricted {
		return nil
	}
	database, tx := c.client.session.DatabaseNumber(), &c.client.tx
	d := u.Check(tx.databaseOfNext(database), cmd, args)
	executes := cmd.Has(command.Executes) && tx.open
	if executes {
		tx.each(func(q command.Request) bool {
			if d == nil {
				d = u.Check(database, q.Command, q.Args)
			}
			database = q.Command.DatabaseAfter(database, q.Args)
			return d == nil
		})
	}
	if d == nil {
		return nil
	}
	c.logDenial(d, c.denialContext())
	if executes {
		c.client.tx = transaction{}
		return command.Aborted(d.Reply())
	}
	return d.Reply()
}

// recheckACL checks a request again after a wait, during which the rules may have changed. If it
// returns false, the request has been answered or the connection is closing.
func (c *clientAccess) recheckACL(cmd *command.Command, args [][]byte) bool {
	if c.client.killed.Load() {
		c.client.closing = true
		return false
	}
	err := c.checkACL(cmd, args)
	if err != nil {
		c.client.sender.Flush()
		c.client.refuse(cmd, args, err)
	}
	return err == nil
}

func (c *clientAccess) denialContext() string {
	if c.client.tx.open {
		return "multi"
	}
	return "toplevel"
}

func (c *clientAccess) logDenial(d *acl.Denial, context string) {
	c.client.server.host.Users.Denials.Add(time.Now(), *d, context, strings.TrimSuffix(describeClient(c.client, true), "\n"))
}

func (c *clientAccess) mayMonitor() bool {
	request := [][]byte{[]byte("MONITOR")}
	return c.currentUser().Check(0, c.client.server.table.Lookup(request[0]), request) == nil
}

// scriptGuard implements command.Guard. It applies a client's ACL rules and command renames to the
// commands of its scripts.
type scriptGuard struct{ c *client }

func (g scriptGuard) Resolve(args [][]byte) *command.Command {
	return g.c.renames.Resolve(g.c.server.table, args)
}

func (g scriptGuard) Allows(cmd *command.Command, args [][]byte) bool {
	return g.c.access.currentUser().Check(g.c.session.DatabaseNumber(), cmd, args) == nil
}

func (g scriptGuard) Admit(cmd *command.Command, args [][]byte) error {
	d := g.c.access.currentUser().Check(g.c.session.DatabaseNumber(), cmd, args)
	if d == nil {
		return nil
	}
	if attempt := g.c.session.Attempt(); attempt.Active() { // The primary reports the denial.
		return attempt.Abandon()
	}
	g.c.access.logDenial(d, "lua")
	return d.ScriptReply()
}

// Restrictions returns the rules that another host must apply to the client's scripts.
func (f forwardClient) Restrictions() (*acl.User, acl.Renames) {
	return f.c.access.currentUser(), f.c.renames
}

func (f forwardClient) Denied(d *acl.Denial) { f.c.access.logDenial(d, "lua") }

// noteBlocked records the command in which the client is about to block, so that sweepClients can
// check it against changed rules.
func (c *clientAccess) noteBlocked(args [][]byte) {
	c.blockedIn.Store(int32(c.client.session.DatabaseNumber()))
	c.blockedBy.Store(&command.Request{Command: c.client.server.table.Lookup(args[0]), Args: forward.CloneArgs(args)})
}

// unblockIfDenied fails the command in which the client is blocked, if its user may no longer run
// that command.
func (c *clientAccess) unblockIfDenied() {
	unblock, q := c.client.unblock.Load(), c.blockedBy.Load()
	if unblock == nil || q == nil {
		return
	}
	if d := c.currentUser().Check(int(c.blockedIn.Load()), q.Command, q.Args); d != nil {
		(*unblock)(d.Reply())
	}
}

// followUsers applies a change of the shared settings to the users, and enforces the new rules on connected clients.
func (s *Server) followUsers(change settingstore.Change) {
	changed, outdated := s.host.Users.Follow(change)
	if changed {
		s.logOutStale(outdated)
		s.sweepClients()
		s.unswept.Store(true)
	}
}

// sweepClients enforces changed ACL rules on connected clients. It closes the connections of
// deleted users, and of monitors and subscribers that have lost their permission. It fails blocked
// reads that are no longer allowed.
func (s *Server) sweepClients() {
	for _, c := range s.allClients() {
		if c.access.login.Load().IsDeleted() || (c.monitoring.Load() && !c.access.mayMonitor()) {
			c.access.closeRevoked()
			continue
		}
		c.access.unblockIfDenied()
	}
	denied := func(conn pubsub.Conn, t bus.Topic) bool {
		return !conn.(pushConn).c.access.currentUser().MayReceive(t.Name, t.Kind == bus.Pattern)
	}
	for conn := range s.pubsub.Subscribers(denied) {
		conn.(pushConn).c.access.closeRevoked()
	}
}

// logOutStale disconnects the clients whose password was valid in oldUsers, but no longer is. It is
// called when this host learns of changes late, and so may have accepted logins that the cluster
// would have refused.
func (s *Server) logOutStale(oldUsers acl.Users) {
	for _, c := range s.allClients() {
		l := c.access.login.Load()
		u := l.User()
		if was := oldUsers[u.Name]; was != nil && was.AcceptsPassword(l.Password) && !u.AcceptsPassword(l.Password) {
			c.access.closeRevoked()
		}
	}
}

// closeRevoked closes a connection that has lost its permissions. A client that is making the ACL
// change itself gets its reply first.
func (c *clientAccess) closeRevoked() {
	c.client.killed.Store(true)
	if !c.editsUsers.Load() {
		closeAtOnce(c.client.conn)
	}
}
