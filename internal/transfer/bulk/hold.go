// SPDX-License-Identifier: Apache-2.0

package bulk

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"lateral/internal/base/sleep"
)

const (
	// LeaseTime is how long a hold outlasts its last renewal.
	LeaseTime = 15 * time.Second
	// renewInterval is also how soon a node that links meanwhile is held, and a lack of room is noticed.
	renewInterval = 250 * time.Millisecond
	// replyTimeout bounds the wait for the other nodes.
	replyTimeout = 10 * time.Second
)

// Config is a node as its Holds use it. remote says that the import runs on another node.
type Config struct {
	// Ask returns the answers of the linked nodes, and how many have given none before ctx ended.
	Ask func(ctx context.Context, question string) (answers []string, silent int)
	// Hold makes clients wait for these regions, and for no others.
	Hold   func(regions []string, remote bool)
	Report func(regions []string, remote bool) Report
}

// Holds are a node's part in the holds of all nodes. The methods may be called concurrently.
type Holds struct {
	config Config

	mu       sync.Mutex // guards the fields below, and is held during Config.Hold
	owner    uint64     // of the current hold; 0: there is none
	released uint64     // the last owner that has; a renewal that arrives late must not hold again
	until    time.Time
	drain    func()
	drained  chan struct{} // closed when drain has returned for the current hold
}

// NewHolds returns Holds that hold nothing.
func NewHolds(c Config) *Holds { return &Holds{config: c, drain: func() {}} }

// SetDrain registers a function that waits for the commands which were admitted before a hold began.
func (h *Holds) SetDrain(drain func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.drain = drain
}

type holdMessage struct {
	Owner   uint64   `json:"owner"` // 0 asks only for a report
	Release bool     `json:"release"`
	Regions []string `json:"regions"`
}

// Answer handles a question of another node. It may block.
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
	report := h.config.Report(q.Regions, remote)
	report.Busy = busy
	return report
}

func (h *Holds) update(q holdMessage, remote bool) (busy bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.owner != 0 && h.owner != q.Owner:
		return true
	case q.Owner == 0, q.Owner == h.released:
	case q.Release:
		h.owner, h.released = 0, q.Owner
		h.config.Hold(nil, remote)
	case h.owner == 0:
		h.owner, h.until = q.Owner, time.Now().Add(LeaseTime)
		h.config.Hold(q.Regions, remote)
		drain, drained := h.drain, make(chan struct{})
		h.drained = drained
		h.mu.Unlock()
		drain()
		close(drained)
		h.mu.Lock()
	default: // a renewal, or the first question again on a new link
		h.until = time.Now().Add(LeaseTime)
		drained := h.drained
		h.mu.Unlock()
		<-drained
		h.mu.Lock()
	}
	return false
}

// Expire ends a hold that is no longer renewed. It is for housekeeping.
func (h *Holds) Expire() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.owner != 0 && time.Now().After(h.until) {
		h.owner = 0
		h.config.Hold(nil, false)
	}
}

// A Survey is what the linked nodes have answered.
type Survey struct {
	Reports  []Report // that of this node first
	Outdated int      // nodes of earlier builds
	silent   int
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
			s.Outdated++
			continue
		}
		s.Reports = append(s.Reports, r)
	}
	return s
}

// Survey asks all nodes about some regions, and holds nothing. It may fail with ErrBusy.
func (h *Holds) Survey(ctx context.Context, regions []string) (Survey, error) {
	s := h.askAll(ctx, holdMessage{Regions: regions})
	return s, s.err()
}

// A Hold keeps the clients of all nodes from some regions, until Release.
type Hold struct {
	First Survey // when the hold began

	holds    *Holds
	request  holdMessage
	stop     context.CancelFunc
	renewing sync.WaitGroup

	mu        sync.Mutex // guards the fields below
	latest    []Report
	displaced bool
}

// Acquire holds regions on all linked nodes, or on none. It may fail with ErrBusy.
func (h *Holds) Acquire(ctx context.Context, regions []string) (*Hold, error) {
	life, stop := context.WithCancel(context.Background())
	hold := &Hold{holds: h, request: holdMessage{Owner: rand.Uint64() | 1, Regions: regions}, stop: stop}
	hold.First = h.askAll(ctx, hold.request)
	if err := hold.First.err(); err != nil {
		hold.Release()
		return nil, err
	}
	hold.renewing.Go(func() { sleep.Every(life, renewInterval, func() { hold.Renew(life) }) })
	return hold, nil
}

// Renew prolongs the hold, and brings Latest up to date.
func (h *Hold) Renew(ctx context.Context) {
	s := h.holds.askAll(ctx, h.request)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.latest = s.Reports
	h.displaced = h.displaced || s.Busy()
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

// Release ends the hold. On a node that does not receive that, it ends with its lease.
func (h *Hold) Release() {
	h.stop()
	h.renewing.Wait()
	h.holds.askAll(context.Background(), holdMessage{Owner: h.request.Owner, Release: true})
}
