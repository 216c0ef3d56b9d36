// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"container/heap"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"

	"lateral/cache"
)

// A world runs members on simulated time and a simulated network.
type world struct {
	rand      *rand.Rand
	now       time.Duration
	agenda    agenda
	procs     []*process  // by slot; nil: stopped
	records   [9][]string // by slot; they outlast a process
	founders  int
	witnesses int // in the last slots
	hosts     int
	keepLog   int
	cut       [9][9]bool // packets from one slot to another are dropped
	unlinked  bool       // cuts are known to the processes, as ended links
	lossy     float64    // share of the messages that are lost, and of those that are late

	history []porcupine.Operation
	group   uint64 // the last that answered
	clock   struct {
		ms int64
		at time.Duration
	} // of the last applied batch
	batches uint64
	faults  []string
}

type process struct {
	*member
	slot   int
	paused time.Duration // until
	skew   int64
	held   [9]*message // by slot: the last one sent, if it was lazy
}

type step struct {
	at time.Duration
	do func()
}

type agenda []*step

func (a agenda) Len() int           { return len(a) }
func (a agenda) Less(i, j int) bool { return a[i].at < a[j].at }
func (a agenda) Swap(i, j int)      { a[i], a[j] = a[j], a[i] }
func (a *agenda) Push(x any)        { *a = append(*a, x.(*step)) }
func (a *agenda) Pop() (x any)      { x, *a = (*a)[len(*a)-1], (*a)[:len(*a)-1]; return x }

func newWorld(seed uint64, slots, founders int) *world {
	return &world{rand: rand.New(rand.NewPCG(seed, 0)), procs: make([]*process, slots), founders: founders, hosts: slots, keepLog: keepLog}
}

func (w *world) fault(format string, args ...any) {
	w.faults = append(w.faults, fmt.Sprintf("%v: ", w.now)+fmt.Sprintf(format, args...))
}

func (w *world) upTo(d time.Duration) time.Duration {
	return time.Duration(1 + w.rand.Int64N(int64(d)))
}

func (w *world) after(d time.Duration, do func()) { heap.Push(&w.agenda, &step{w.now + d, do}) }

func (w *world) run(d time.Duration) {
	end := w.now + d
	for len(w.agenda) > 0 && w.agenda[0].at <= end {
		s := heap.Pop(&w.agenda).(*step)
		w.now = s.at
		s.do()
	}
	w.now = end
}

func (w *world) until(limit time.Duration, reached func() bool) bool {
	for end := w.now + limit; w.now < end && !reached(); {
		w.run(10 * time.Millisecond)
	}
	return reached()
}

// on runs do in a process after a delay and any pause, unless the process has ended.
func (w *world) on(p *process, d time.Duration, do func()) {
	w.after(d, func() {
		switch {
		case w.procs[p.slot] != p:
		case p.paused > w.now:
			w.on(p, p.paused-w.now+w.upTo(time.Millisecond), do)
		case w.rand.IntN(16) == 0: // Group handles several events before it advances
			do()
			w.on(p, w.upTo(time.Millisecond), func() {})
		default:
			do()
			p.advance()
		}
	})
}

func (w *world) startAll() {
	for slot, p := range w.procs {
		if p == nil {
			w.start(slot)
		}
	}
}

func (w *world) start(slot int) {
	p, born := &process{slot: slot}, w.now
	var linked []Addr
	p.member = newMember(Config{Addr: Addr(w.rand.Uint64()>>20<<4) + Addr(slot), Host: fmt.Sprint("h", slot%w.hosts), Service: fmt.Sprint("s", slot),
		Founders: w.founders, Witness: slot >= len(w.procs)-w.witnesses, Machine: &machine{w: w}, Wall: func() int64 { return 1e12 + w.now.Milliseconds() + p.skew },
		Former: w.records[slot], Remember: func(names []string) { w.records[slot] = names },
		Peers: func() ([]Addr, string) {
			linked = linked[:0]
			for i, o := range w.procs {
				if o != nil && o != p && !(w.unlinked && w.cut[slot][i]) {
					linked = append(linked, o.Addr)
				}
			}
			return linked, ""
		}}, environment{rand: w.rand, keepLog: w.keepLog, loggedReads: loggedReads * w.rand.IntN(2), monotonic: func() time.Duration { return w.now - born },
		send: func(to Addr, m *message) { w.send(p, to, m) }, hurry: func() {}})
	w.procs[slot] = p
	var tick func()
	tick = func() { p.advance(); p.tick(); w.on(p, tickInterval, tick) }
	w.on(p, w.upTo(tickInterval), tick)
}

func (w *world) send(from *process, addr Addr, m *message) {
	to := w.procs[addr&15]
	if to == nil || to.Addr != addr || w.cut[from.slot][to.slot] || w.rand.Float64() < w.lossy/4 {
		return
	}
	if held := from.held[to.slot]; held != nil && held.extend(m) {
		return
	}
	if from.held[to.slot] = nil; m.lazy { // as in an outbox
		from.held[to.slot] = m
	} else if m.state != nil || w.rand.IntN(64) == 0 { // encoding all would double the time
		var err error
		m, err = decode(m.append(nil))
		must(err)
		if to.Witness && from.isWitness(to.id) && m.to == to.id && len(m.raft.GetSnapshot().GetData()) > binary.MaxVarintLen64 {
			w.fault("a witness is sent the state")
		}
	}
	delay := w.upTo(4 * time.Millisecond)
	if share := w.rand.Float64(); share < w.lossy || m.items != nil && share < 3*w.lossy {
		delay = w.upTo(1500 * time.Millisecond)
	}
	w.on(to, delay, func() {
		m.lazy = false
		to.receive(m)
	})
}

// isolate cuts the slots off from all others.
func (w *world) isolate(slots ...int) {
	for i := range w.procs {
		for j := range w.procs {
			w.cut[i][j] = slices.Contains(slots, i) != slices.Contains(slots, j)
		}
	}
}

func (w *world) leader() (best *process) {
	for _, p := range w.procs {
		if p != nil && p.leads() && (best == nil || p.term > best.term) {
			best = p
		}
	}
	return best
}

func (w *world) allServe() bool {
	return !slices.ContainsFunc(w.procs, func(p *process) bool { return p != nil && !p.serves() })
}

// leave stops a process cleanly.
func (w *world) leave(p *process) {
	p.leaving = true
	w.until(3*time.Second, p.left)
	w.procs[p.slot] = nil
}

// submit sends a request and records it in the history.
func (w *world) submit(p *process, in input, then func(uint64, error)) {
	i := len(w.history)
	in.id = uint64(i + 1)
	w.history = append(w.history, porcupine.Operation{Input: in, Call: int64(w.now), Return: math.MaxInt64})
	w.on(p, 1, func() {
		p.submit(&call{request: appendNumbers(nil, in.op, in.id), done: func(reply []byte, err error) {
			out := (&reader{rest: reply}).number()
			if err == nil {
				w.history[i].Output, w.history[i].Return = out, int64(w.now)
				if w.group != 0 && w.group != p.group {
					w.fault("a second group answers")
				}
				w.group = p.group
			} else if !errors.Is(err, cache.ErrInDoubt) {
				w.history[i].Input = nil // it must have no effect
			}
			then(out, err)
		}})
	})
}

func (w *world) do(slot int, op uint64) (out uint64, err error) {
	done := false
	w.submit(w.procs[slot], input{op: op}, func(o uint64, e error) { out, err, done = o, e, true })
	if !w.until(10*time.Second, func() bool { return done }) {
		w.fault("a request got neither a reply nor an error")
		err = errors.New("no answer")
	}
	return out, err
}

// The state has a lock, a counter and a queue; opMove is a transaction over the last two.
const (
	opRead = iota
	opIncr
	opLock
	opUnlock
	opPush
	opPop
	opMove
	ops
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

// A machine's effects are its whole next state, with the ids of the requests that wrote.
type machine struct {
	state
	w               *world
	batches, ms, at uint64
	wrote           []item
}

func (m *machine) Begin(now int64) Batch {
	return &machine{state: m.state, batches: m.batches + 1, ms: uint64(now), at: uint64(m.w.now)}
}

func (m *machine) Execute(request []byte) ([]byte, bool) {
	r, before := reader{rest: request}, m.state
	in, out := input{r.number(), r.number()}, uint64(0)
	if m.state, out = m.step(in); m.state != before {
		m.wrote = append(m.wrote, item{attempt: in.id, term: out})
	}
	return appendNumbers(nil, out), m.state != before
}

func (m *machine) Effects() []byte {
	return append(appendItems(appendNumbers(make([]byte, 0, 64), m.counter, m.holder, m.batches, m.ms, m.at), m.wrote), m.queue...)
}

func (m *machine) Slow([]byte) bool { return false }
func (m *machine) Due(int64) bool   { return false }

func (m *machine) Snapshot() func([]byte) []byte {
	state := m.Effects()
	return func(b []byte) []byte { return append(b, state...) }
}

func (m *machine) Restore(b []byte) error {
	r := reader{rest: b}
	m.counter, m.holder, m.batches, m.ms, m.at, m.wrote = r.number(), r.number(), r.number(), r.number(), r.number(), r.items(nil)
	m.queue = string(r.rest)
	return nil
}

func (m *machine) Apply(b []byte) error {
	m.Restore(b)
	w := m.w
	if m.batches <= w.batches {
		return nil
	}
	passed, real := int64(m.ms)-w.clock.ms, time.Duration(m.at)-w.clock.at
	if w.batches > 0 && (passed < 0 || passed > real.Milliseconds()+1) {
		w.fault("the group's clock moved by %d ms in %v", passed, real)
	}
	w.batches, w.clock.ms, w.clock.at = m.batches, int64(m.ms), time.Duration(m.at)
	// Requests without an answer make the check exponential. Those that commit get their
	// outcome here, and linearizable drops the others; that only narrows what passes.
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
