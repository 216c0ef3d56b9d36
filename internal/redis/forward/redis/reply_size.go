// SPDX-License-Identifier: Apache-2.0

package redis

import (
	"cmp"
	"slices"

	"lateral/internal/redis/command"
	"lateral/internal/redis/forward"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

// A measuringRoom is the wire.Room used while a reply is being measured. It stops the buffer at
// wire.MaxKeptBuffer, so the rest of a long reply is only counted.
type measuringRoom struct{}

func (measuringRoom) Reserve(size int) bool { return size <= wire.MaxKeptBuffer }

func fitsMessage(size int) error {
	if size > maxReply {
		return wire.TooLong(maxReply)
	}
	return nil
}

// admitter returns the wire.Writer.Admit for the replies of a session.
func (c *Config) admitter(ks *keyspace.Session) func(size int) error {
	if c.AdmitReply == nil {
		return nil
	}
	return func(size int) error { return cmp.Or(fitsMessage(size), c.AdmitReply(ks, size)) }
}

// runMeasured runs a command that is not part of a transaction. If a read has a long reply, the
// command runs twice: once to measure the reply, and once to write it into a buffer of the right
// size. Growing the buffer step by step would take twice the memory.
func (s *primaryScope) runMeasured(q command.Request) {
	out := &s.Out
	if out.Admit == nil || !q.Command.Has(command.ReadOnly) || q.Command.Has(command.Script) {
		s.Runner.Run(q.Command, out, q.Args)
		return
	}
	needed := s.tryShort(q)
	if needed == 0 {
		return
	}
	// Start a new reply, so that the size admitted during the measurement does not count.
	out.BeginReply(false)
	if err := out.Allows(needed); err != nil {
		s.Runner.Fail(out, err)
		return
	}
	out.B = slices.Grow(out.B, needed+forward.OutcomeSpareCapacity)
	s.Runner.Run(q.Command, out, q.Args)
}

// tryShort runs a read with a small reply buffer. It returns 0 if the reply was written, and
// otherwise the size that the reply needs.
func (s *primaryScope) tryShort(q command.Request) (needed int) {
	out, ks := &s.Out, s.session
	from, admit, hits, misses := len(out.B), out.Admit, ks.Hits, ks.Misses
	out.Room, out.Admit, out.Wanted = measuringRoom{}, fitsMessage, 0
	s.Runner.Run(q.Command, out, q.Args)
	out.Room, out.Admit = nil, admit
	if len(out.B) > from || out.Wanted == 0 {
		return 0
	}
	ks.Hits, ks.Misses = hits, misses
	return out.Wanted
}
