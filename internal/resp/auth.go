// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"errors"

	"lateral/internal/netconn"
	"lateral/internal/resp/command"
	"lateral/internal/resp/wire"
	"lateral/secret"
)

// The users: one with all permissions, one that may only read.
const (
	userDefault = "default"
	userReader  = "reader"
)

var userOf = map[secret.Rights]string{secret.All: userDefault, secret.Reads: userReader}

const errPassword = wire.Error("WRONGPASS invalid username-password pair or user is disabled.")

func (c *client) user() string {
	if c.readOnly.Load() {
		return userReader
	}
	return userDefault
}

func runAuth(c *client, args [][]byte) error {
	user, password := []byte(userDefault), args[1]
	switch {
	case len(args) > 3:
		return command.ErrSyntax
	case len(args) == 3:
		user, password = args[1], args[2]
	case c.server.config.Authenticator == nil:
		return wire.Error("ERR AUTH <password> called without any password configured for the default user. " +
			"Are you sure your configuration is correct?")
	}
	c.out.OK()
	return c.authenticate(user, password)
}

func (c *client) authenticate(user, password []byte) error {
	authenticator := c.server.config.Authenticator
	if authenticator == nil {
		if string(user) != userDefault {
			return errPassword
		}
		return nil
	}
	rights, err := authenticator.Enter(c.conn.RemoteAddr().String(), string(password))
	if errors.Is(err, secret.ErrGuesses) {
		return wire.Error("WRONGPASS too many wrong passwords from this address; the right one is looked at again in a minute")
	}
	if err != nil || string(user) != userOf[rights] {
		return errPassword
	}
	c.readOnly.Store(rights == secret.Reads)
	if rights == secret.Reads {
		c.server.monitors.leave(c)
	}
	c.setAuthenticated(true)
	return nil
}

// setAuthenticated is markAuthenticated for a client that the server knows already.
func (c *client) setAuthenticated(authenticated bool) {
	s := c.server
	if authenticated != c.authenticated {
		s.mu.Lock()
		if authenticated {
			s.unauthenticated.Remove(c)
		} else {
			s.addUnauthenticatedLocked(c)
		}
		s.mu.Unlock()
	}
	c.markAuthenticated(authenticated)
}

func (c *client) markAuthenticated(authenticated bool) {
	c.authenticated = authenticated
	c.in.Unauthenticated = !authenticated
	if authenticated {
		c.unauthenticatedSince.Store(0)
	} else {
		c.unauthenticatedSince.Store(c.server.second.Load() + 1)
	}
}

// Limits for clients that have not authenticated. A normal client sends its password in its
// first packet, so only connections that do not authenticate compete for these places.
const (
	// maxUnauthenticated is their maximum number; each holds 64 KiB of memory at most
	// (wire.UnauthenticatedRequest, twice). Beyond it the oldest is disconnected.
	maxUnauthenticated = 1024
	// maxUnauthenticatedOfOne is the maximum per address, beyond which its own oldest is
	// disconnected. Connection pools of one host open hundreds at once.
	maxUnauthenticatedOfOne = 512
)

// addUnauthenticatedLocked adds an unauthenticated client, and disconnects an older one if there are too
// many.
func (s *Server) addUnauthenticatedLocked(c *client) {
	displaced := s.unauthenticated.Add(c, c.ip, netconn.Limits{Total: maxUnauthenticated, PerIP: maxUnauthenticatedOfOne})
	if displaced != nil {
		s.disconnectUnauthenticatedLocked(displaced)
	}
}

func (s *Server) disconnectUnauthenticatedLocked(c *client) {
	s.counts.refused.Add(1)
	closeAtOnce(c.conn)
	s.unauthenticated.Remove(c)
	delete(s.clients, c.id)
}
