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

// A host without a file of settings learns the users from its first link. That is a light host at each start, and any
// other one that is new or has lost its disk. Until then it must not call a valid login wrong: libraries take WRONGPASS
// as final, and stop connecting.

// usersTimeout bounds for how long a host that starts leaves its connections unserved.
const usersTimeout = 3 * time.Second

// awaitUsers holds connections back until the host has reached the primary, if it keeps no settings. Those that it has
// let in before would be closed when the password arrives, and those of a restart would find their user missing.
func (s *Server) awaitUsers(ctx context.Context) {
	resumes := s.config.Resumed.State != nil && len(s.config.Resumed.Clients) > 0
	if s.config.Replicator == nil || s.config.Shared.IsKept() || !(s.isLight() || resumes) {
		return
	}
	ctx, cancel := context.WithTimeout(replication.WithRelay(ctx), usersTimeout)
	defer cancel()
	s.space.Regions().AwaitLoaded(ctx) // after an error each login waits for itself
}

// loginNeedsPrimary reports whether a request logs in as a user for which this host has no password, though the primary may.
// Such a request waits for the primary as a read does. A wrong password is refused at once, because a wait would tell it
// from the right one without counting the guess.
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

// loginName takes a request that needs no login, and returns the user that it names if it is one of AUTH or HELLO.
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
