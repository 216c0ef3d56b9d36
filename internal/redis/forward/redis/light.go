// SPDX-License-Identifier: Apache-2.0

package redis

import (
	"errors"

	"lateral/internal/db/replication"
	"lateral/internal/redis/command"
	"lateral/internal/redis/forward"
	"lateral/internal/redis/keyspace"
)

// This file is the primary's support for light hosts, which cache individual keys. Before a request
// writes a key, the primary invalidates the key on light hosts. After a request from a light host
// has read keys, the primary grants these keys to that host.

// AnswerableFromLightCache reports whether a light host can answer a command locally if it has cached the keys,
// because the command needs only their values.
func AnswerableFromLightCache(cmd *command.Command, args [][]byte) bool {
	const others = command.Write | command.Script | command.Blocking | command.Indirect | command.OtherDatabases | command.Container | command.Slow
	return cmd.Has(command.ReadOnly) && !cmd.Has(others) && cmd.Keys.Any() && len(args) <= maxCachedArgs
}

// maxCachedArgs bounds the number of arguments, and so the work, of a command that a light host
// answers from its cache.
const maxCachedArgs = 4096

// errInvalidating is returned for a unit that has to wait until light hosts have released its keys.
var errInvalidating = errors.New("light hosts hold keys that the request writes")

// invalidateNextUnits starts invalidating, on light hosts, the keys that the units will write. The
// first units of a request that has already waited once do not wait again, so readers cannot starve
// a writer.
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

// A grantCandidate is a key that a light host's request has read, and that may be granted to that
// host.
type grantCandidate struct {
	key      keyspace.Key
	maxBytes int // largest value to grant, in bytes
}

// A key of up to alwaysGranted bytes is granted however little of it was read. A larger key is
// granted only if it is at most grantedPerByte times the size of the reply, so that a large
// collection is not sent because one member was read.
const (
	alwaysGranted  = 16 << 10
	grantedPerByte = 4
)

// noteGrantCandidates records the keys that a unit from a light host has just read.
func (s *primaryScope) noteGrantCandidates(requests []command.Request) {
	most := min(max(alwaysGranted, grantedPerByte*len(s.Out.B)), replication.MaxGranted)
	// The origin needs as many copies of a grant as of a reply before it stores the value, so the
	// same ceiling applies.
	if s.Out.Ceiling > 0 {
		most = min(most, s.Out.Ceiling)
	}
	for _, q := range requests {
		// After a SELECT, the earlier keys would be resolved in the wrong database.
		if q.Command.Has(command.Selects) {
			return
		}
	}
	for _, q := range requests {
		if !AnswerableFromLightCache(q.Command, q.Args) {
			continue
		}
		for arg := range q.Command.Keys.In(q.Args) {
			s.grantCandidates = append(s.grantCandidates, grantCandidate{s.session.Key(arg), most})
		}
	}
}

// grantKeys grants the recorded keys to the origin. It runs at the end of the request, so that no
// later unit has to invalidate them again.
func (s *primaryScope) grantKeys() {
	for _, o := range s.grantCandidates {
		s.session.Grant(s.request, o.key, o.maxBytes)
	}
}
