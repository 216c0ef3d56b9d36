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
// has read keys, the primary grants these keys to that host: it sends their values with permission
// to cache them.

// AnswerableFromLightCache reports whether a light host can answer a command locally if it has cached the keys,
// because the command needs only their values.
func AnswerableFromLightCache(cmd *command.Command, args [][]byte) bool {
	const others = command.Write | command.Script | command.Blocking | command.Indirect | command.OtherDatabases | command.Container | command.Slow
	return cmd.Has(command.ReadOnly) && !cmd.Has(others) && cmd.Keys.Any() && len(args) <= maxCachedArgs
}

// maxCachedArgs bounds the number of arguments, and so the work, of a command that a light host
// answers from its cache.
const maxCachedArgs = 4096

// errInvalidating is returned for a command that has to wait until light hosts have dropped its
// keys from their caches.
var errInvalidating = errors.New("light hosts hold keys that the request writes")

// invalidateNextUnits tells light hosts to drop the keys that the given units (commands or
// transactions) will write. The request then has to wait until the light hosts have confirmed. When
// a request resumes after waiting, the first call does nothing, so that the request makes progress.
// Otherwise readers that keep caching the keys again could starve the writer.
func (s *primaryScope) invalidateNextUnits(units []forward.Unit) {
	waited := s.request.Resumed() && !s.prepared
	s.prepared = true
	if waited || !s.session.WritePermit.HasGrants() || !s.selectFor(units...) {
		return
	}
	for i := range units {
		for _, args := range units[i].Commands {
			s.invalidateKeys(s.lookup(args), args)
		}
	}
	s.invalidating = s.request.AwaitsHosts()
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

// A grantCandidate is a key that a light host's request has read, and that the primary may allow
// that host to cache.
type grantCandidate struct {
	key      keyspace.Key
	maxBytes int // largest value to grant, in bytes
}

// A value of up to alwaysGranted bytes is sent to a light host for caching, however little of it
// was read. A larger value is sent only if it is at most grantedPerByte times the size of the
// reply, so that a large collection is not sent because one member was read.
const (
	alwaysGranted  = 16 << 10
	grantedPerByte = 4
)

// noteGrantCandidates records the keys that a unit from a light host has just read.
func (s *primaryScope) noteGrantCandidates(requests []command.Request) {
	most := min(max(alwaysGranted, grantedPerByte*len(s.Out.B)), replication.MaxGranted)
	// Receiving a value to cache takes the light host as much memory as receiving a reply of that
	// size, so apply the reply size limit.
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

// grantKeys allows the light host to cache the keys that its request has read. It runs at the end
// of the request, so that a later write in the same request need not invalidate them again.
func (s *primaryScope) grantKeys() {
	for _, o := range s.grantCandidates {
		s.session.Grant(s.request, o.key, o.maxBytes)
	}
}
