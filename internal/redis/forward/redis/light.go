// SPDX-License-Identifier: Apache-2.0

package redis

import (
	"errors"

	"lateral/internal/db/replication"
	"lateral/internal/redis/command"
	"lateral/internal/redis/forward"
	"lateral/internal/redis/keyspace"
)

// The primary's part for light hosts: it recalls the keys that a request names before it writes them, and grants a light
// origin the keys that its request has read.

// ReadsHeld reports whether a light host answers a command itself if it holds the keys: all that the command needs is their values.
func ReadsHeld(cmd *command.Command, args [][]byte) bool {
	const others = command.Write | command.Script | command.Blocking | command.Indirect | command.OtherDatabases | command.Container | command.Slow
	return cmd.Has(command.ReadOnly) && !cmd.Has(others) && cmd.Keys.Any() && len(args) <= maxHeldWords
}

// maxHeldWords bounds the work of a command that is answered under the grants of its keys.
const maxHeldWords = 4096

// errInvalidating stands for a unit that waits for light hosts to release its keys.
var errInvalidating = errors.New("light hosts hold keys that the request writes")

// invalidateNextUnits begins that wait for the next units. A request that has waited goes on in any case, so readers cannot starve it.
func (s *primaryScope) invalidateNextUnits(units []forward.Unit) {
	waited := s.request.Resumed() && !s.prepared
	s.prepared = true
	if waited || !s.session.WritePermit.HasGrants() || !s.session.TrySelect(s.database) {
		return
	}
	for i := range units {
		for _, args := range units[i].Commands {
			s.invalidateKeys(s.lookup(args), args)
		}
	}
	s.invalidating = s.request.AwaitsInvalidations()
}

func (s *primaryScope) invalidateKeys(cmd *command.Command, args [][]byte) {
	if cmd == nil || !cmd.Has(command.Write) {
		return
	}
	for arg := range cmd.Keys.In(args) {
		if k := s.session.Key(arg); k.Region.Ordered {
			s.request.Invalidate(k.Region.Name(), k.Name)
		}
	}
}

// An grantCandidate is a key that the origin has read.
type grantCandidate struct {
	key  keyspace.Key
	most int // bytes
}

// alwaysGranted is the size up to which a key is granted whatever part of it was read. A larger one is granted only after
// a reply of a similar size, so a long collection is not sent for one of its members.
const (
	alwaysGranted  = 16 << 10
	grantedPerByte = 4
)

// noteGrantCandidates follows a unit.
func (s *primaryScope) noteGrantCandidates(requests []command.Request) {
	most := min(max(alwaysGranted, grantedPerByte*len(s.Out.B)), replication.MaxGranted)
	if s.Out.Ceiling > 0 { // the origin holds a grant as often as a reply, before it stores the value
		most = min(most, s.Out.Ceiling)
	}
	for _, q := range requests {
		if q.Command.Has(command.Selects) { // the session has left the database of the earlier keys
			return
		}
	}
	for _, q := range requests {
		if !ReadsHeld(q.Command, q.Args) {
			continue
		}
		for arg := range q.Command.Keys.In(q.Args) {
			s.grantCandidates = append(s.grantCandidates, grantCandidate{s.session.Key(arg), most})
		}
	}
}

// grantKeys comes last, so that no later unit of the request has to recall a key.
func (s *primaryScope) grantKeys() {
	for _, o := range s.grantCandidates {
		s.session.Grant(s.request, o.key, o.most)
	}
}
