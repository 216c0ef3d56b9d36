// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

// Operations of the test state machine, which holds a counter, a lock and a queue. opMove
// atomically pops an item and adds it to the counter.
const (
	opRead = iota
	opIncr
	opLock
	opUnlock
	opPush
	opPop
	opMove
	ops
	opPoison = ops + 1 // has effects that cannot be applied
	opSlow   = ops + 2
)

type input struct{ op, id uint64 }

type state struct {
	counter, holder uint64
	queue           string
}

func (s state) step(in input) (_ state, out uint64) {
	switch in.op {
	case opRead:
		out = s.counter
	case opIncr:
		s.counter++
		out = s.counter
	case opLock:
		if out = s.holder; out == 0 {
			s.holder = in.id
		}
	case opUnlock:
		out, s.holder = s.holder, 0
	case opPush:
		s.queue += string([]byte{byte(in.id) | 1})
		out = uint64(len(s.queue))
	case opPop, opMove:
		if s.queue != "" {
			out, s.queue = uint64(s.queue[0]), s.queue[1:]
		}
		if in.op == opMove {
			s.counter += out
		}
	}
	return s, out
}

// A machine is the test's state machine. The effects of a batch are the whole next state and the
// ids of the requests that changed it.
type machine struct {
	state
	w               *world
	batches, ms, at uint64
	wrote           []item
	poisoned        bool
}

func (m *machine) Begin(now int64) Batch {
	return &machine{w: m.w, state: m.state, batches: m.batches + 1, ms: uint64(now), at: uint64(m.w.now)}
}

func (m *machine) Execute(request []byte) ([]byte, bool) {
	r, before := newReader(request), m.state
	in, out := input{r.Uvarint64(), r.Uvarint64()}, uint64(0)
	m.poisoned = m.poisoned || in.op == opPoison
	m.state, out = m.step(in)
	if m.state != before {
		m.wrote = append(m.wrote, item{attempt: in.id, term: out})
	}
	return appendNumbers(nil, out), m.state != before
}

func (m *machine) Effects() []byte {
	switch {
	case m.poisoned:
		return []byte{0xff}
	case m.w.bareReads && len(m.wrote) == 0:
		return nil
	}
	return append(m.encode(), make([]byte, m.w.padding)...)
}

func (m *machine) encode() []byte {
	b := appendItems(appendNumbers(make([]byte, 0, 64), m.counter, m.holder, m.batches, m.ms, m.at), m.wrote)
	return append(appendNumbers(b, uint64(len(m.queue))), m.queue...)
}

func (m *machine) decode(b []byte) error {
	r := newReader(b)
	next := machine{w: m.w, state: state{counter: r.Uvarint64(), holder: r.Uvarint64()}, batches: r.Uvarint64(), ms: r.Uvarint64(), at: r.Uvarint64(), wrote: r.items(nil)}
	next.queue = string(r.bytes())
	if r.err() == nil {
		*m = next
	}
	return r.err()
}

func (m *machine) Slow(request []byte) bool { return len(request) > 0 && request[0] == opSlow }
func (m *machine) Due(int64) bool           { return false }

// Snapshot yields numbered pieces of padding, followed by the state. Some pieces are large enough
// to need several messages.
func (m *machine) Snapshot() Source {
	state, ballast, n := m.encode(), m.w.ballast, uint64(0)
	m.w.snapshots++
	return func(b []byte) ([]byte, bool) {
		n++
		more := ballast > 0 || n < 3
		data := state
		if more {
			data = make([]byte, min(ballast, PieceBytes<<(n%3)))
			ballast -= len(data)
		}
		return append(appendNumbers(b, n, bit(more), uint64(len(data))), data...), more
	}
}

type loader struct {
	m      *machine
	next   machine
	pieces uint64
	whole  bool
}

func (m *machine) Load() Loader { return &loader{m: m, next: machine{w: m.w}} }

func (l *loader) Add(b []byte) error {
	for r := newReader(b); len(r.Rest) > 0; {
		n, more, data := r.Uvarint64(), r.Uvarint64(), r.bytes()
		l.pieces++
		if n != l.pieces || r.err() != nil {
			l.m.w.fault("piece %d of a snapshot comes as number %d", n, l.pieces)
			return fmt.Errorf("piece %d: %w", n, errMalformed)
		}
		if more == 0 {
			l.whole = true
			return l.next.decode(data)
		}
	}
	return nil
}

func (l *loader) Commit() {
	if l.pieces > 0 && !l.whole {
		l.m.w.fault("a part of a snapshot is installed")
	}
	*l.m = l.next
}

func (m *machine) Apply(b []byte) error {
	if len(b) == 0 {
		return nil
	}
	if m.decode(b) != nil {
		return errors.New("unknown effect")
	}
	w := m.w
	if w.salvaging {
		return nil
	}
	w.checkChain(m)
	if m.batches <= w.batches {
		return nil
	}
	passed, real := int64(m.ms)-w.clock.ms, time.Duration(m.at)-w.clock.at
	if w.batches > 0 && (passed < 0 || passed > real.Milliseconds()+1) {
		w.fault("the group's clock moved by %d ms in %v", passed, real)
	}
	w.batches, w.clock.ms, w.clock.at = m.batches, int64(m.ms), time.Duration(m.at)
	// Unanswered requests make the linearizability check exponential. Record the outcome of those
	// that commit; linearizable drops the rest. This can only make the check stricter.
	for _, it := range m.wrote {
		if op := &w.history[it.attempt-1]; op.Output == nil {
			op.Output, op.Return = it.term, int64(w.now)
		}
	}
	return nil
}

func (w *world) linearizable() bool {
	history := slices.DeleteFunc(slices.Clone(w.history), func(op porcupine.Operation) bool { return op.Input == nil || op.Output == nil })
	return porcupine.CheckOperations(porcupine.Model{
		Init: func() any { return state{} },
		Step: func(s, in, out any) (bool, any) {
			next, want := s.(state).step(in.(input))
			return want == out, next
		}}, history)
}
