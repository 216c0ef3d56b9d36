// SPDX-License-Identifier: Apache-2.0

package bulkload

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
)

const (
	// LeaseTime is how long a node keeps blocking clients after the import last renewed its hold.
	LeaseTime = 15 * time.Second
	// renewInterval is how often an import renews its hold on the other nodes. Each renewal also
	// blocks the clients of newly linked nodes, and collects memory reports, so it determines how
	// soon a lack of memory is noticed.
	renewInterval = 250 * time.Millisecond
	// ownerCheckInterval is how often a node checks whether the owner of its hold has left.
	ownerCheckInterval = 50 * time.Millisecond
	// replyTimeout bounds the wait for the replies of other nodes.
	replyTimeout = 10 * time.Second
)

// Config connects Holds to its node. In the callbacks, remote is true if the import runs on another
// node.
type Config struct {
	Process cache.NodeID // this node's process
	// IsInView reports whether the cluster's view counts on a process as an in-sync or light host.
	IsInView func(cache.NodeID) bool
	// Ask sends a request to all linked nodes. It returns their replies, and the number of nodes
	// that did not reply before ctx was done.
	Ask func(ctx context.Context, question string) (answers []string, silent int)
	// Hold makes clients wait for exactly these regions, releasing any others.
	Hold   func(regions []string, remote bool)
	Report func(regions []string, remote bool) Report
}

// Holds is one node's side of the hold protocol. It grants holds to imports on any node, and
// acquires them for local imports. It is safe for concurrent use.
type Holds struct {
	config Config

	mu    sync.Mutex // guards the fields below, and is held during Config.Hold
	owner uint64     // ID of the current hold's owner, or 0
	// ended is the last hold that was released, or whose owner has left. A renewal of that hold is ignored
	// unless it has a later round.
	ended     holdMessage
	round     int // the highest holdMessage.Round of the owner
	renewedAt time.Time
	process   cache.NodeID // the owner's process
	// endsWithView is true if the hold ends when its owner leaves the view, and the owner was in the view at
	// its last renewal.
	endsWithView bool
	exited       atomic.Uint64 // the last process that is known to have exited
	taken        chan struct{} // wakes Run; capacity 1
	drain        func()
	drained      chan struct{} // closed when drain has returned for the current hold
}

// NewHolds returns a Holds with no active hold.
func NewHolds(c Config) *Holds {
	return &Holds{config: c, drain: func() {}, taken: make(chan struct{}, 1)}
}

// SetDrain registers a function that waits for the commands which were admitted before a hold began.
func (h *Holds) SetDrain(drain func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.drain = drain
}

type holdMessage struct {
	Owner   uint64   `json:"owner"` // 0 requests only a report
	Release bool     `json:"release"`
	Regions []string `json:"regions"` // the regions to block and report
	Open    []string `json:"open"`    // the regions to report only
	// Round grows whenever the owner blocks or unblocks its regions, so that a
	// delayed renewal cannot undo that.
	Round   int          `json:"round"`
	Process cache.NodeID `json:"process,omitempty"` // the owner's process
	// IsAside is true if the import builds its keys aside. The primary refuses its switch once the hold has
	// ended, so the hold can safely end early. A load in place relies on its lease instead.
	IsAside bool `json:"aside,omitempty"`
}

// Answer handles a request from another node, and returns this node's Report as JSON. It may block
// until running commands have finished.
func (h *Holds) Answer(question string) string {
	var q holdMessage
	if err := json.Unmarshal([]byte(question), &q); err != nil {
		return ""
	}
	answer, _ := json.Marshal(h.handle(q, true))
	return string(answer)
}

func (h *Holds) handle(q holdMessage, remote bool) Report {
	busy := h.update(q, remote)
	report := h.config.Report(slices.Concat(q.Regions, q.Open), remote)
	report.Busy = busy
	return report
}

// update takes, renews or releases the hold as q requests. It returns true if another owner has the
// hold.
func (h *Holds) update(q holdMessage, remote bool) (busy bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.owner != 0 && h.owner != q.Owner:
		return true
	case q.Release:
		h.owner, h.ended = 0, holdMessage{Owner: q.Owner, Round: math.MaxInt}
		h.config.Hold(nil, remote)
	case q.Owner == 0, q.Owner == h.ended.Owner && q.Round <= h.ended.Round:
	case h.owner == 0, q.Round > h.round:
		// Take or change the hold. Then wait, without the lock, for commands that were admitted earlier.
		h.owner, h.round = q.Owner, q.Round
		h.renewLocked(q)
		sleep.Wake(h.taken)
		h.config.Hold(q.Regions, remote)
		drain, drained := h.drain, make(chan struct{})
		h.drained = drained
		h.mu.Unlock()
		if len(q.Regions) > 0 {
			drain()
		}
		close(drained)
		h.mu.Lock()
	default: // a renewal, or the first request repeated on a new link
		h.renewLocked(q)
		drained := h.drained
		h.mu.Unlock()
		<-drained
		h.mu.Lock()
	}
	return false
}

func (h *Holds) renewLocked(q holdMessage) {
	h.renewedAt, h.process = time.Now(), q.Process
	h.endsWithView = q.IsAside && h.config.IsInView(q.Process)
}

// Exited reports that a process has exited, which ends its hold. It does not block.
func (h *Holds) Exited(process cache.NodeID) { h.exited.Store(uint64(process)) }

// Run ends the holds whose owners are gone, until ctx ends.
func (h *Holds) Run(ctx context.Context) {
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-h.taken:
		}
		for ctx.Err() == nil && h.expire() {
			sleep.For(ctx, ownerCheckInterval)
		}
	}
}

// expire ends the hold if its lease has run out or its owner has left. It reports whether a hold remains.
func (h *Holds) expire() (isHeld bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	// An owner that still renews its hold has only been demoted.
	silence := time.Since(h.renewedAt)
	hasLeft := h.endsWithView && silence > 2*renewInterval && !h.config.IsInView(h.process)
	switch {
	case h.owner == 0:
		return false
	case hasLeft, h.process != 0 && h.exited.Load() == uint64(h.process):
		h.ended = holdMessage{Owner: h.owner, Round: h.round}
	case silence <= LeaseTime:
		return true
	}
	h.owner = 0
	h.config.Hold(nil, false)
	return false
}

// A Survey collects the replies of all linked nodes to one request.
type Survey struct {
	Reports []Report // this node's report comes first
	silent  int
}

// Busy reports whether another import holds a node.
func (s *Survey) Busy() bool {
	return slices.ContainsFunc(s.Reports, func(r Report) bool { return r.Busy })
}

// Errors of holds.
var (
	ErrBusy      = errors.New("another import is running")
	ErrDisplaced = errors.New("another import has taken over")
)

func (s *Survey) err() error {
	if s.Busy() {
		return ErrBusy
	}
	if s.silent > 0 {
		return fmt.Errorf("linked hosts that have not answered within %v: %d", replyTimeout, s.silent)
	}
	return nil
}

func (h *Holds) askAll(ctx context.Context, q holdMessage) Survey {
	ctx, cancel := context.WithTimeout(ctx, replyTimeout)
	defer cancel()
	own := h.handle(q, false)
	question, _ := json.Marshal(q)
	answers, silent := h.config.Ask(ctx, string(question))
	s := Survey{Reports: []Report{own}, silent: silent}
	for _, answer := range answers {
		var r Report
		if err := json.Unmarshal([]byte(answer), &r); err != nil {
			s.silent++
			continue
		}
		s.Reports = append(s.Reports, r)
	}
	return s
}

// Survey collects reports on some regions from all nodes, without taking a hold. It returns ErrBusy
// if another import is running.
func (h *Holds) Survey(ctx context.Context, regions []string) (Survey, error) {
	s := h.askAll(ctx, holdMessage{Regions: regions})
	return s, s.err()
}

// A Hold excludes other imports until Release is called. It can also block the clients of all nodes
// from its regions.
type Hold struct {
	First Survey // the reports from when the hold began, or from the last call of Block

	holds    *Holds
	regions  []string
	stop     context.CancelFunc
	renewing sync.WaitGroup

	mu        sync.Mutex // guards the fields below
	request   holdMessage
	latest    []Report
	displaced bool
}

// Acquire takes a hold on all linked nodes, or on none. If blocks is true, the hold blocks the
// regions at once. Acquire may fail with ErrBusy.
func (h *Holds) Acquire(ctx context.Context, regions []string, blocks bool) (*Hold, error) {
	life, stop := context.WithCancel(context.Background())
	hold := &Hold{holds: h, regions: regions, request: holdMessage{Owner: rand.Uint64() | 1, Process: h.config.Process, IsAside: !blocks}, stop: stop}
	hold.First = hold.setBlocking(ctx, blocks)
	if err := hold.First.err(); err != nil {
		hold.Release()
		return nil, err
	}
	hold.renewing.Go(func() { sleep.Every(life, renewInterval, func() { hold.Renew(life) }) })
	return hold, nil
}

// Block makes the clients of the regions wait. It returns when the commands in progress have finished.
func (h *Hold) Block(ctx context.Context) error {
	h.First = h.setBlocking(ctx, true)
	if h.First.Busy() {
		return ErrDisplaced
	}
	return h.First.err()
}

// Unblock lets the clients continue. A node that misses the message learns of it from the next renewal.
func (h *Hold) Unblock() { h.setBlocking(context.Background(), false) }

func (h *Hold) setBlocking(ctx context.Context, blocks bool) Survey {
	h.mu.Lock()
	h.request.Round++
	h.request.Regions, h.request.Open = nil, h.regions
	if blocks {
		h.request.Regions, h.request.Open = h.regions, nil
	}
	h.mu.Unlock()
	return h.Renew(ctx)
}

// Renew extends the lease, and refreshes the reports that Latest returns.
func (h *Hold) Renew(ctx context.Context) Survey {
	h.mu.Lock()
	request := h.request
	h.mu.Unlock()
	s := h.holds.askAll(ctx, request)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.latest = s.Reports
	h.displaced = h.displaced || s.Busy()
	return s
}

// Latest returns the reports of the last renewal, or ErrDisplaced if the lease has passed to another import.
func (h *Hold) Latest() ([]Report, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.displaced {
		return nil, ErrDisplaced
	}
	return h.latest, nil
}

// Release ends the hold. A node that misses the message releases it when the lease expires.
func (h *Hold) Release() {
	h.stop()
	h.renewing.Wait()
	h.holds.askAll(context.Background(), holdMessage{Owner: h.request.Owner, Release: true})
}
