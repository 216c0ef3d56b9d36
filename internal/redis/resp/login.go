// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"context"
	"crypto/sha256"
	"log/slog"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"lateral/internal/base/borrow"
	"lateral/internal/cluster/netconn"
	"lateral/internal/cluster/rawsock"
	"lateral/internal/db/replication"
	"lateral/internal/db/settingstore"
	"lateral/internal/redis/acl"
	"lateral/internal/redis/command"
	"lateral/internal/redis/wire"
)

const (
	errPassword  = wire.Error("WRONGPASS invalid username-password pair or user is disabled.")
	errLockedOut = wire.Error("WRONGPASS too many wrong passwords from this address; try again in a minute")
	errProtected = wire.Error("DENIED The user default has no password, so it accepts only clients on this machine. Set a password there, with CONFIG SET requirepass.")
)

// clientAccess logs a client in and enforces its user's ACL rules. Other goroutines also access the
// atomic fields.
type clientAccess struct {
	client      *client
	login       atomic.Pointer[acl.HostLogin]   // never nil
	blockedBy   atomic.Pointer[command.Request] // the blocking command that the client is waiting in, or nil
	blockedIn   atomic.Int32                    // the database of blockedBy
	editsUsers  atomic.Bool                     // set while the client stores a change of users; see closeRevoked
	isAnonymous atomic.Bool                     // the opposite of client.authenticated
}

// currentUser returns the client's user with its current ACL rules.
func (c *clientAccess) currentUser() *acl.User { return c.login.Load().User() }

func (c *client) user() string { return c.access.currentUser().Name }

// logInAsDefault gives the client the identity of a new connection, and returns it. It also reports whether the
// client may run commands without a password.
func (c *clientAccess) logInAsDefault() (l *acl.HostLogin, authenticated bool) {
	s := c.client.server
	l = s.host.Users.Login(acl.Default, acl.Password{})
	if c.client.trusted {
		l = s.host.Users.Owner
	}
	c.login.Store(l)
	return l, l.User().NeedsNoPassword() && !s.isProtectedFrom(c.client.ip, l.User())
}

// SetPasswords replaces the passwords of Config.Logins. Connected clients stay logged in.
func (s *Server) SetPasswords(p Passwords) { s.host.Users.SetPasswords(p) }

// DefaultUser returns the default user that a Server with these logins and shared settings would
// have. It is for a host whose Server has not started, or that runs none.
func DefaultUser(own Logins, settings *settingstore.Store) *acl.User {
	return acl.NewTable(own, builtIn(), settings, nil, slog.New(slog.DiscardHandler)).Named(acl.Default)
}

// DefaultUser returns the default user that is in force.
func (s *Server) DefaultUser() *acl.User { return s.host.Users.Named(acl.Default) }

// HasPassword reports whether a new client must log in.
func (s *Server) HasPassword() bool { return !s.DefaultUser().NeedsNoPassword() }

// isProtectedFrom reports whether Logins.Protected forbids a client with the given address to act as u: the
// client is remote, and u is the default user without a password.
func (s *Server) isProtectedFrom(ip netip.Addr, u *acl.User) bool {
	return s.isProtected(ip) && u.Name == acl.Default && u.NeedsNoPassword()
}

// isProtected reports whether Logins.Protected applies to a client with the given address.
func (s *Server) isProtected(ip netip.Addr) bool {
	return s.host.Logins.Protected && ip.IsValid() && !ip.IsLoopback()
}

func (c *clientAccess) unauthenticatedError() error {
	if c.client.server.isProtectedFrom(c.client.ip, c.currentUser()) {
		return errProtected
	}
	return wire.Error("NOAUTH Authentication required.")
}

func runAuth(c *client, args [][]byte) error {
	user, password := []byte(acl.Default), args[1]
	switch {
	case len(args) > 3:
		return command.ErrSyntax
	case len(args) == 3:
		user, password = args[1], args[2]
	case c.admin.Users().Named(acl.Default).NoPassword:
		return wire.Error("ERR AUTH <password> called without any password configured for the default user. " +
			"Are you sure your configuration is correct?")
	}
	c.out.OK()
	return c.access.authenticate(user, password)
}

func (c *clientAccess) authenticate(name, password []byte) error {
	l, err := c.client.server.checkLogin(c.client.admin.Users(), c.client.conn, string(name), password)
	if err != nil {
		c.logDenial(&acl.Denial{User: borrow.String(name), Reason: acl.Login, Object: "AUTH"}, c.denialContext())
		return err
	}
	c.login.Store(l)
	// Check the password again. The user may have changed since checkLogin, and logOutStale would
	// have missed this client if it ran before the login was stored.
	if !c.currentUser().AcceptsPassword(l.Password) {
		c.client.closing = true
		return errPassword
	}
	if c.client.monitoring.Load() && !c.mayMonitor() {
		c.client.server.monitors.leave(c.client)
	}
	c.setAuthenticated(true)
	return nil
}

// renewLogin replaces a login that a transaction has made against its private draft of the users, so that later
// changes of the user apply to the client. It closes the connection if the user is gone, or if the draft was dropped.
func (c *clientAccess) renewLogin(isDropped bool) {
	drafted := c.login.Load()
	l := c.client.server.host.Users.Login(drafted.User().Name, drafted.Password)
	if l != nil {
		c.login.Store(l)
	}
	if l == nil || isDropped {
		c.client.closing = true
	}
}

// checkLogin returns the identity for a name and a password, or the error for a rejected login. It counts wrong
// passwords, and locks out an address that has tried too many.
func (s *Server) checkLogin(known *acl.Table, conn net.Conn, name string, password []byte) (*acl.HostLogin, error) {
	l := known.Login(name, sha256.Sum256(password))
	switch {
	case l == nil:
		return nil, errPassword
	case s.isProtectedFrom(netconn.RemoteIP(conn), l.User()):
		return nil, errProtected
	case l.User().NeedsNoPassword():
		return l, nil
	}
	switch right, answered := l.Try(conn.RemoteAddr().String()); {
	case !answered:
		if s.lockoutLog.allow(time.Minute) {
			s.log.Warn("an address has tried many different passwords, and cannot log in for up to a minute", "client", addressOf(conn), "user", name)
		}
		return nil, errLockedOut
	case !right:
		return nil, errPassword
	}
	return l, nil
}

// setAuthenticated changes the authentication state of a registered client, and updates the
// server's set of unauthenticated clients.
func (c *clientAccess) setAuthenticated(authenticated bool) {
	s := c.client.server
	if authenticated != c.client.authenticated {
		s.mu.Lock()
		if authenticated {
			s.unauthenticated.Admit(c.client, time.Now())
		} else {
			s.unauthenticated.Add(c.client, c.client.ip, time.Now())
		}
		s.mu.Unlock()
	}
	c.markAuthenticated(authenticated)
}

// markAuthenticated updates only the client's own authentication state, including the reader's
// request limits.
func (c *clientAccess) markAuthenticated(authenticated bool) {
	c.client.authenticated = authenticated
	c.client.in.Unauthenticated = !authenticated
	c.isAnonymous.Store(!authenticated)
}

// A host without a settings file learns the cluster's users from the first peer that it connects
// to. This applies to a light host at every start, and to any host that is new or has lost its
// disk. Until then the host must not reject a valid login, because client libraries treat WRONGPASS
// as permanent and stop reconnecting.

// usersTimeout limits how long a starting host delays its connections while it waits for the
// cluster's users.
const usersTimeout = 3 * time.Second

// awaitUsers delays serving until the host has reached the primary, and so knows the users. It
// waits only on a host that does not persist its settings, and that is light or is resuming
// connections. Without the wait, clients admitted early would be closed when the password arrives,
// and resumed connections would not find their user.
func (s *Server) awaitUsers(ctx context.Context) {
	resumes := s.host.Resumed.State != nil && len(s.host.Resumed.Clients) > 0
	if s.host.Replicator == nil || s.host.Shared.IsPersisted() || !(s.host.IsLight() || resumes) {
		return
	}
	ctx, cancel := context.WithTimeout(replication.WithRelay(ctx), usersTimeout)
	defer cancel()
	s.space.Regions().AwaitLoaded(ctx) // After a timeout, each login waits separately; see loginNeedsPrimary.
}

// loginNeedsPrimary reports whether a request logs in as a user for which this host knows no
// password, although the primary may. The request then waits for the primary, as a read does.
//
// A login as a known user never waits. If it waited only when the password is wrong, the delay
// would tell an attacker the result without the guess being counted.
func (c *clientAccess) loginNeedsPrimary(cmd *command.Command, args [][]byte) bool {
	if !cmd.Has(command.NoAuth) || c.client.server.host.Replicator == nil || c.client.server.host.IsWitness() {
		return false
	}
	name, logsIn := loginName(cmd, args)
	if !logsIn {
		return false
	}
	u := c.client.server.host.Users.Named(name)
	return u == nil || (name == acl.Default && u.NoPassword)
}

// loginName returns the user that an AUTH or HELLO request logs in as. cmd must be a command that
// is allowed before authentication.
func loginName(cmd *command.Command, args [][]byte) (name string, logsIn bool) {
	isAuth := !cmd.Has(command.Negotiates)
	switch {
	case cmd.Has(command.Subscriber): // QUIT and RESET
		return "", false
	case isAuth && len(args) == 3:
		return string(args[1]), true
	case isAuth:
		return acl.Default, true
	}
	for i := 2; i+2 < len(args); i += 2 { // SETNAME, the only other option, has one argument
		if wire.IsWord(args[i], "auth") {
			return string(args[i+1]), true
		}
	}
	return "", false
}

// pendingLogins holds the clients that have not logged in. Server.mu guards it.
//
// Their number is limited only by maxclients, which is fitted to the memory limit. Each holds at most
// 64 KiB of requests (twice wire.UnauthenticatedRequest), and gives up its slot when the server is full.
type pendingLogins struct {
	netconn.Pending[*client]
	late     uint64 // connections of a burst that were closed because they did not log in
	lateFrom string // the address of the latest one
	lateLog  logLimiter
}

// closeLateLogins closes the clients that have not logged in on time. It reports only those of a burst,
// since a single idle connection is usually a health check.
func (s *Server) closeLateLogins() {
	p, closed := &s.unauthenticated, 0
	s.mu.Lock()
	p.Expire(time.Now(), func(c *client, inBurst bool) {
		closeAtOnce(c.conn)
		if inBurst {
			closed++
			p.late, p.lateFrom = p.late+1, c.origin()
		}
	})
	from := p.lateFrom
	s.mu.Unlock()
	if closed > 0 && p.lateLog.allow(time.Minute) {
		s.log.Warn("RESP clients closed: they did not log in", "client", from, "connections", closed, "timeout", netconn.PendingTimeout)
	}
}

// origin returns the client's IP address, or the path of its Unix socket.
func (c *client) origin() string {
	if c.ip.IsValid() {
		return c.ip.String()
	}
	return c.conn.LocalAddr().String()
}

// FreeSlots returns how many more clients fit within maxclients.
func (s *Server) FreeSlots() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.MaxClients() - len(s.clients)
}

// shakeHands completes the handshake of a TLS client, and reports whether the client can be served. A
// handshake that stalls ends with the time for a login, or else when the server stops.
func (c *client) shakeHands() bool {
	conn := rawsock.TLSOf(c.conn)
	if conn == nil {
		return true
	}
	s := c.server
	if s.host.TLS.Handshake(s.host.Stopped, conn) != nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if c.authenticated {
		s.unauthenticated.Admit(c, time.Now())
	} else {
		s.unauthenticated.NoteProgress(c, time.Now())
	}
	return true
}
