// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"strings"
	"time"

	"lateral/internal/redis/acl"
	"lateral/internal/redis/command"
	"lateral/internal/redis/forward"
)

// How the rules of its user apply to a client. Its own host checks each request, also one that runs elsewhere. Only
// the commands of a script are checked where that runs (forward/guard.go).

// checkACL refuses a request that the user may not make. EXEC is checked with its commands, as the rules may have changed.
func (c *clientAccess) checkACL(cmd *command.Command, args [][]byte) error {
	u := c.currentUser()
	if !u.Restricted {
		return nil
	}
	d := u.Check(cmd, args)
	executes := cmd.Has(command.Executes) && c.client.tx.open
	for i := 0; executes && d == nil && i < len(c.client.tx.queued); i++ {
		d = u.Check(c.client.tx.queued[i].Command, c.client.tx.queued[i].Args)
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

// recheckACL follows a wait, in which the rules may have changed. After false the request has been answered, or the
// connection is closing.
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
	c.client.server.users.denials.Add(time.Now(), *d, context, strings.TrimSuffix(describeClient(c.client, true), "\n"))
}

func (c *clientAccess) mayMonitor() bool {
	request := [][]byte{[]byte("MONITOR")}
	return c.currentUser().Check(c.client.server.table.Lookup(request[0]), request) == nil
}

// scriptGuard is the command.Guard of a client.
type scriptGuard struct{ c *client }

func (g scriptGuard) Resolve(args [][]byte) *command.Command {
	return g.c.renames.Resolve(g.c.server.table, args)
}

func (g scriptGuard) Allows(cmd *command.Command, args [][]byte) bool {
	return g.c.access.currentUser().Check(cmd, args) == nil
}

func (g scriptGuard) Admit(cmd *command.Command, args [][]byte) error {
	d := g.c.access.currentUser().Check(cmd, args)
	if d == nil {
		return nil
	}
	g.c.access.logDenial(d, "lua")
	return d.ScriptReply()
}

// Restrictions leaves out those of the built-in reader, which only has EVAL_RO. So its scripts also run on a host of c582e3b.
func (f forwardClient) Restrictions() (*acl.User, acl.Renames) {
	u := f.c.access.currentUser()
	if u.Restricted && u.Permissions() == builtIn().reader.Permissions() {
		u = builtIn().unrestricted
	}
	return u, f.c.renames
}

func (f forwardClient) Denied(d *acl.Denial) { f.c.access.logDenial(d, "lua") }

// noteBlocked records the request for which a client begins to wait, for sweepClients.
func (c *clientAccess) noteBlocked(args [][]byte) {
	c.blockedBy.Store(&command.Request{Command: c.client.server.table.Lookup(args[0]), Args: forward.CloneArgs(args)})
}

// sweepClients ends what the rules no longer allow: the connections of deleted users, subscriptions, monitors and blocked reads.
func (s *Server) sweepClients() {
	for _, c := range s.allClients() {
		if c.access.login.Load().deleted.Load() || (c.monitoring.Load() && !c.access.mayMonitor()) {
			c.access.closeRevoked()
			continue
		}
		unblock, q := c.unblock.Load(), c.access.blockedBy.Load()
		if unblock == nil || q == nil {
			continue
		}
		if d := c.access.currentUser().Check(q.Command, q.Args); d != nil {
			(*unblock)(d.Reply())
		}
	}
	for _, c := range s.subscribers.unpermitted() {
		c.access.closeRevoked()
	}
}

func (s *subscribers) unpermitted() (found []*client) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for kind, names := range s.names {
		for name, clients := range names {
			for c := range clients {
				if !c.access.currentUser().MayReceive(name, kind == int(byPattern)) {
					found = append(found, c)
				}
			}
		}
	}
	return found
}

// logOutStale follows changes of which this host has learned late. It may have let clients in that the cluster would not have.
func (s *Server) logOutStale(before acl.Users) {
	for _, c := range s.allClients() {
		l := c.access.login.Load()
		u := l.user.Load()
		if was := before[u.Name]; was != nil && was.Admits(l.password) && !u.Admits(l.password) {
			c.access.closeRevoked()
		}
	}
}

// closeRevoked closes a connection. A client that is changing the users itself gets its reply first.
func (c *clientAccess) closeRevoked() {
	c.client.killed.Store(true)
	if !c.editsUsers.Load() {
		closeAtOnce(c.client.conn)
	}
}
