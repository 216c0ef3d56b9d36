// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"context"
	"time"

	"lateral/internal/db/replication"
	"lateral/internal/redis/acl"
	"lateral/internal/redis/command"
	"lateral/internal/redis/wire"
)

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
	resumes := s.config.Resumed.State != nil && len(s.config.Resumed.Clients) > 0
	if s.config.Replicator == nil || s.config.Shared.IsPersisted() || !(s.isLight() || resumes) {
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
	if !cmd.Has(command.NoAuth) || c.client.server.config.Replicator == nil || c.client.server.isWitness() {
		return false
	}
	name, logsIn := loginName(cmd, args)
	if !logsIn {
		return false
	}
	p := c.client.server.users.principal(name)
	return p == nil || (name == acl.Default && p.user.Load().NoPassword)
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
