// SPDX-License-Identifier: Apache-2.0

package forward

import (
	"errors"

	"lateral/internal/base/borrow"
	"lateral/internal/base/valuecodec"
	"lateral/internal/redis/wire"
)

// A client of an event loop must not wait for another member. It calls Submit in place of Flush, and
// then either TryAnswer or Answer. The commands stay pending until then.

// Target returns where the pending commands go.
func (s *Sender) Target() Target { return s.target }

// NoteWrite notifies the session of the pending commands, which may take it out of its loop.
func (s *Sender) NoteWrite() { s.target.NoteWrite(s.runner.Session) }

// Submit sends the pending commands with the next Flush of their Target. done is as in Path.Submit,
// and may be called before Submit returns.
func (s *Sender) Submit(done func(raw []byte, err error)) {
	target := s.target
	request, slow := s.encode(target, s.units, borrow.Take)
	target.Submit(request, slow, done)
}

// TryAnswer answers all pending commands if that takes nothing but writing a short reply, and
// otherwise none.
func (s *Sender) TryAnswer(reply []byte) (answered bool) {
	if len(reply) >= wire.FlushSize {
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
	outcomes := valuecodec.Reader{Rest: borrow.String(reply)} // reading them again costs less than keeping them
	for i := range s.units {
		o := readOutcome(&outcomes)
		s.deliver(s.target, &s.units[i], &o)
		s.writeTrailer(&s.units[i])
	}
	s.reset()
	return true
}

// Answer answers the pending commands from a Path.Result, and sends again what has not been carried
// out. It may wait.
func (s *Sender) Answer(reply []byte, err error) {
	s.NoteWrite()
	rest := s.units
	s.notRun = errors.Is(err, ErrNotRun)
	if !s.notRun {
		rest = s.answer(s.target, s.units, reply, err)
	}
	s.send(s.target, rest)
	s.reset()
}
