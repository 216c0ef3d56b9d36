// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"cmp"
	"container/heap"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"

	"lateral/internal/base/cache"
)

// A world runs Raft members on simulated time and a simulated network. Each process runs in a
// numbered slot, which stands for its place on a host and survives restarts.
type world struct {
	rand      *rand.Rand
	now       time.Duration
	agenda    agenda
	procs     []*process  // indexed by slot; nil while the process is stopped
	records   [9][]string // by slot: remembered member names, which survive a restart
	founders  int
	witnesses int // how many processes, at the end of procs, are witnesses
	hosts     int
	keepLog   int
	cut       [9][9]bool       // cut[i][j] drops packets from process i to process j
	unlinked  bool             // processes see a partition as a closed link
	lossy     float64          // scales the probability that a message is lost or delayed
	noRelays  bool             // no process learns of a route around a broken link
	silent    [9]time.Duration // by slot: until when peers still see a crashed process as linked
	addrs     [9]Addr          // by slot: the address of the latest process

	bandwidth float64    // of each link, in bytes a second; 0: unlimited, and messages overtake each other
	throttled [9]float64 // by slot: overrides bandwidth
	queues    [9][9]wire // messages in transit, by sender and receiver
	ballast   int        // extra bytes in each snapshot
	padding   int        // extra bytes in the effects of each batch
	bareReads bool       // batches that only read have no effects
	snapshots int        // the number of snapshots started

	hardware

	history []porcupine.Operation
	group   uint64 // the group that answered most recently
	clock   struct {
		ms int64
		at time.Duration
	} // group time and simulated time of the last applied batch
	batches uint64
	faults  []string
	notes   []string // event log, printed if the test fails
}

type process struct {
	*member
	slot   int
	paused time.Duration // the time at which the process resumes
	skew   int64
	jobs   []*job      // pending disk operations
	held   [9]*message // per receiver: the last message sent, if later appends may be merged into it
}

// A wire is the queue of a link with limited bandwidth. It delivers messages in order, each after
// its transmission time.
type wire []sized

type sized struct {
	bytes   int
	deliver func()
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

func (w *world) note(format string, args ...any) {
	w.notes = append(w.notes, fmt.Sprintf("%v: ", w.now)+fmt.Sprintf(format, args...))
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

// on schedules do to run in process p after d, or later if p is paused. It is skipped if p has
// exited by then.
func (w *world) on(p *process, d time.Duration, do func()) {
	w.after(d, func() {
		switch {
		case w.procs[p.slot] != p:
		case p.paused > w.now:
			w.on(p, p.paused-w.now+w.upTo(time.Millisecond), do)
		case w.rand.IntN(16) == 0: // delay advance, because the real Group may handle several events first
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
				} else if o == nil && w.now < w.silent[i] {
					linked = append(linked, w.addrs[i])
				}
			}
			return linked, ""
		}}, environment{rand: w.rand, keepLog: w.keepLog, loggedReads: loggedReads * w.rand.IntN(2), monotonic: func() time.Duration { return w.now - born },
		send: func(to Addr, m *message) { w.send(p, to, m) }, sendUrgent: func() {}})
	w.procs[slot], w.addrs[slot], w.silent[slot] = p, p.Addr, 0
	w.equip(p)
	var tick func()
	tick = func() { p.advance(); p.tick(); w.on(p, tickInterval, tick) }
	w.on(p, w.upTo(tickInterval), tick)
}

func (w *world) send(from *process, addr Addr, m *message) {
	to := w.procs[addr&15]
	lost := to == nil || to.Addr != addr || w.cut[from.slot][to.slot] || w.rand.Float64() < w.lossy/4
	if lost {
		return
	}
	if w.noRelays && m.announcement != nil {
		copied, announced := *m, *m.announcement
		announced.Hears, copied.announcement = nil, &announced
		m = &copied
	}
	w.checkMessage(from, to, m)
	if w.bandwidth > 0 {
		w.transmit(from, to, m.append(nil))
		return
	}
	if held := from.held[to.slot]; held != nil && held.extend(m) {
		return
	}
	from.held[to.slot] = nil
	if m.lazy { // hold it, as the real outbox does, so that later appends can extend it
		from.held[to.slot] = m
	} else if m.part != nil || m.inner != nil || w.rand.IntN(64) == 0 { // encoding every message would double the run time
		m = mustDecode(m.append(nil))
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

func mustDecode(b []byte) *message {
	m, err := decode(b)
	must(err)
	return m
}

func (w *world) checkMessage(from, to *process, m *message) {
	if m.kind == kindPart && to.Witness && m.part.kind != partLast && m.part.kind != partProbe {
		w.fault("a witness is sent the state")
	}
}

// transmit queues a message on a link of limited bandwidth.
func (w *world) transmit(from, to *process, b []byte) {
	q := &w.queues[from.slot][to.slot]
	*q = append(*q, sized{len(b), func() { w.on(to, time.Millisecond, func() { to.receive(mustDecode(b)) }) }})
	if len(*q) == 1 {
		w.pump(from.slot, to.slot)
	}
}

func (w *world) pump(from, to int) {
	q := &w.queues[from][to]
	rate := cmp.Or(w.throttled[from], w.throttled[to], w.bandwidth)
	n := min((*q)[0].bytes, int(rate/10)) // send at most 100 ms of data, so that a change of rate takes effect
	w.after(time.Duration(float64(n)/rate*float64(time.Second)), func() {
		(*q)[0].bytes -= n
		if (*q)[0].bytes == 0 {
			(*q)[0].deliver()
			*q = (*q)[1:]
		}
		if len(*q) > 0 {
			w.pump(from, to)
		}
	})
}

// isolate partitions the given processes from all others. Without arguments, it heals the network.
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
func (w *world) leave(p *process) *departure {
	p.leave()
	w.until(maxWait, p.left)
	must(p.closeStore())
	w.kill(p.slot)
	return p.departure
}

// closedBy reports whether a request was refused because p had begun to shut down.
func closedBy(p *process, err error) bool {
	return p.departure != nil && errors.Is(err, cache.ErrClosed)
}

// submit sends a request and records it in the history.
func (w *world) submit(p *process, in input, then func(uint64, error)) {
	i := len(w.history)
	in.id = uint64(i + 1)
	w.history = append(w.history, porcupine.Operation{Input: in, Call: int64(w.now), Return: math.MaxInt64})
	w.on(p, 1, func() {
		p.submit(&pendingRequest{request: appendNumbers(nil, in.op, in.id), done: func(reply []byte, err error) {
			out := newReader(reply).Uvarint64()
			if err == nil {
				w.history[i].Output, w.history[i].Return = out, int64(w.now)
				if w.group != 0 && w.group != p.group && !w.recordsIDs {
					w.fault("a second group answers")
				}
				w.group = p.group
			} else if !errors.Is(err, cache.ErrInDoubt) {
				w.history[i].Input = nil // a refused request must have no effect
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
