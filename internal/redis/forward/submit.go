// SPDX-License-Identifier: Apache-2.0

package forward

import (
	"errors"

	"lateral/internal/base/borrow"
	"lateral/internal/base/valuecodec"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

// A client that runs in an event loop must not block waiting for another host. It calls Submit
// instead of Flush, and passes the result to TryAnswer or Answer. The commands stay pending until
// then.

// Target returns where the pending commands go.
func (s *Sender) Target() Target { return s.target }

// NoteWrite tells the session that the pending commands may write. This may detach the session from
// its event loop.
func (s *Sender) NoteWrite() {
	ks := s.runner.Session
	for _, r := range ks.Database().Regions {
		if r.Ordered {
			ks.NoteForwarded(r)
		}
	}
}

// Submit queues the pending commands to be sent with the next Flush of their Target. done is called
// as described at Target.Submit, possibly before Submit returns.
func (s *Sender) Submit(done func(raw []byte, err error)) {
	target := s.target
	request := s.encode(target, s.units, borrow.Take)
	s.submittedAt = keyspace.Monotonic()
	target.Submit(request, done)
}

// TryAnswer answers all pending commands from reply, if that requires only writing a short reply.
// Otherwise it answers none and returns false.
func (s *Sender) TryAnswer(reply []byte) (answered bool) {
	if len(reply) >= wire.FlushSize || (s.pop != nil && s.pop.isLate()) {
		return false
	}
	count := 0
	for r := (valuecodec.Reader{Rest: borrow.String(reply)}); r.Rest != ""; {
		o := readOutcome(&r)
		if o.blocks() || o.returned() || len(o.publish) > 0 {
			return false
		}
		count++
	}
	if count != len(s.units) {
		return false
	}
	s.noteSubmitted(reply)
	defer s.dropIfMuted(len(s.out.B))
	outcomes := valuecodec.Reader{Rest: borrow.String(reply)} // Decoding the outcomes again is cheaper than storing them.
	for i := range s.units {
		o := readOutcome(&outcomes)
		s.deliver(&s.units[i], &o)
		s.writeTrailer(&s.units[i])
	}
	s.reset()
	return true
}

// noteSubmitted reports the round trip of Submit. The time of a blocking pop is not reported, because
// the pop may have waited for an item.
func (s *Sender) noteSubmitted(reply []byte) {
	if s.pop == nil {
		s.noteRoundTrip(false, s.submittedAt, reply)
	}
}

// Answer answers the pending commands from the results of Target.Result, and resends the commands
// that did not run. It may block.
func (s *Sender) Answer(reply []byte, err error) {
	s.noteSubmitted(reply)
	s.NoteWrite()
	if s.pop != nil {
		s.answerParked(s.target, s.units, &s.pop.parkedRead, reply, err)
		s.reset()
		return
	}
	rest := s.units
	s.notRun = errors.Is(err, ErrNotRun)
	if !s.notRun {
		rest = s.answer(s.target, s.units, reply, err)
	}
	s.send(s.target, rest)
	s.reset()
}
