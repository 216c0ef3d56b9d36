// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"lateral/cache"
	"lateral/internal/base/textfmt"
)

// A Write is a change of this endpoint's log that waits for acknowledgements. An acknowledgement
// means that the peer has the change, the earlier ones of its region, or something newer.
type Write struct {
	Region string
	Change uint64
	Want   cache.Acks
	// Began is when the caller's first change was made at the earliest (ms of Config.Now). Large
	// values that were logged before are not the caller's, and are not waited for.
	Began int64
	// Timeout is how long a peer may take; 0 leaves that to the context. With cache.LinkedAcks a
	// peer that takes longer is excluded.
	Timeout time.Duration
}

// WaitAcks is WaitWrite for all earlier changes of a region, until ctx ends.
func (s *Supervisor) WaitAcks(ctx context.Context, region string, change uint64, want cache.Acks) error {
	return s.WaitWrite(ctx, Write{Region: region, Change: change, Want: want})
}

// WaitWrite waits until enough linked peers that replicate the region have acknowledged a write.
// It fails with cache.ErrNotReplicated: at once if too few such peers are linked, otherwise after
// the timeout or when ctx ends.
func (s *Supervisor) WaitWrite(ctx context.Context, write Write) error {
	s.ackNotifier.Subscribe()
	defer s.ackNotifier.Unsubscribe()
	w := s.newAckWaiter(write)
	var timer *time.Timer
	var timeout <-chan time.Time
	if w.Timeout > 0 {
		timer = time.NewTimer(w.Timeout)
		defer timer.Stop()
		timeout = timer.C
	}
	for {
		news := s.ackNotifier.Next() // before counting, so that no acknowledgement is missed in between
		t := w.count()
		switch {
		case t.have >= t.need:
			return nil
		case t.have+len(t.late) < t.need:
			return fmt.Errorf("%w: stored locally; replicas required: %d, connected: %d (region %s)", cache.ErrNotReplicated, t.need, t.have+len(t.late), w.Region)
		case w.expired:
			return w.failure(t, context.DeadlineExceeded)
		}
		select {
		case <-news:
		case <-timeout:
			w.handleTimeout()
			timer.Reset(w.Timeout)
		case <-ctx.Done():
			return w.failure(t, ctx.Err())
		}
	}
}

// A ackWaiter is the state of one WaitWrite.
type ackWaiter struct {
	Write
	s           *Supervisor
	largeChange uint64 // a change of the caller that may travel only in the ordered lane; 0 if none
	timeouts    int
	fragments   uint64 // sent to the late peers at the last timeout
	isolated    bool
	expired     bool
}

func (s *Supervisor) newAckWaiter(w Write) ackWaiter {
	return ackWaiter{Write: w, s: s, largeChange: min(s.large.since(w.Region, w.Began), w.Change)}
}

// A ackTally is the state of a write at the peers that count for it.
type ackTally struct {
	have, need int
	late       []*Member
}

func (w *ackWaiter) count() (t ackTally) {
	peers := w.s.memberList.Linked()
	t.late = peers[:0]
	for _, p := range peers {
		p.mu.Lock()
		counts := w.isEligibleLocked(p)
		has := counts && w.hasAckedLocked(p)
		p.mu.Unlock()
		switch {
		case has:
			t.have++
		case counts:
			t.late = append(t.late, p)
		}
	}
	t.need = requiredAcks(w.Want, t.have+len(t.late))
	return t
}

func (w *ackWaiter) isEligibleLocked(p *Member) bool {
	if p.active == nil || !p.lastHello.Receive || !p.shares[w.Region].Replicated() || p.active.withholds(p.m.Held(w.Region)) {
		return false
	}
	switch w.Want {
	case cache.LinkedAcks:
		return p.hasCopyLocked(w.Region) && !p.isSkippedLocked()
	case cache.AllAcks: // a peer that has joined after the write gets it with its copy
		return p.hasCopyLocked(w.Region) || w.Change >= p.lost.to
	}
	return true
}

func (w *ackWaiter) hasAckedLocked(p *Member) bool {
	if p.hasAppliedLocked(w.Change) {
		return true
	}
	return p.active.hasAhead(w.Change) && (w.largeChange == 0 || p.hasAppliedLocked(w.largeChange)) && sessionAcks(w.s.c.held(w.Region)) != cache.NoAcks
}

// handleTimeout excludes the late peers or gives up, unless the delay is not their fault.
func (w *ackWaiter) handleTimeout() {
	w.timeouts++
	waited := time.Duration(w.timeouts) * w.Timeout
	t := w.count()
	switch {
	case waited < w.s.c.LinkTimeout && w.s.pausedWithin(w.Timeout):
		return // their answers may be waiting in the socket
	case waited < SyncTimeout && w.isLargeValueAdvancing(t.late):
		return
	case w.Want != cache.LinkedAcks:
		w.expired = true
		return
	}
	wasIsolated := w.isolated
	w.isolated = t.have == 0 && unpausedHosts(t.late).several()
	if wasIsolated && !w.isolated {
		return // the first answer was late too, and the others get the same time after it
	}
	if w.isolated {
		w.s.isolate(w.Change)
		w.expired = waited > w.s.c.LinkTimeout+SettleTime // silent links have ended by then
		return
	}
	for _, p := range t.late {
		p.exclude(fmt.Sprintf("it has not acknowledged a write within %v", w.Timeout), w.Timeout)
	}
	w.expired = true // if a peer is still late, it is too old to be excluded
}

// isLargeValueAdvancing reports whether the caller's large value is still being sent, or has been since
// the last timeout.
func (w *ackWaiter) isLargeValueAdvancing(late []*Member) bool {
	if w.largeChange == 0 {
		return false
	}
	sent := uint64(0)
	for _, p := range late {
		if l := p.Link(); l != nil {
			sent += l.fragmentsOut.Load()
		}
	}
	before := w.fragments
	w.fragments = sent
	return sent != before
}

// unpausedHosts returns the hosts of the peers that do not blame their own process.
func unpausedHosts(peers []*Member) hostSet {
	hosts := hostSet{}
	for _, p := range peers {
		p.mu.Lock()
		if !p.health.in.Paused {
			hosts[p.lastHello.Host] = true
		}
		p.mu.Unlock()
	}
	return hosts
}

func (w *ackWaiter) failure(t ackTally, cause error) error {
	if w.isolated {
		return fmt.Errorf("%w: stored here and on its way, but no peer acknowledges the changes of %s: %w", cache.ErrNotReplicated, textfmt.Host(w.s.c.name()), cause)
	}
	var names []string
	for _, p := range t.late {
		names = append(names, textfmt.Host(p.Name()))
	}
	slices.Sort(names)
	return fmt.Errorf("%w: stored here and on its way, but only %d of %d peers have acknowledged it, and not %s: %w",
		cache.ErrNotReplicated, t.have, t.need, strings.Join(names[:min(len(names), handful)], ", "), cause)
}

// requiredAcks returns how many acknowledgements are wanted when that many peers count.
func requiredAcks(want cache.Acks, counted int) int {
	switch want {
	case cache.AllAcks:
		return max(counted, 1)
	case cache.LinkedAcks:
		return counted
	}
	return int(want)
}

// Acked waits until want linked peers that replicate the region have acknowledged a change of
// this endpoint's log, or until ctx ends, and returns how many have.
func (s *Supervisor) Acked(ctx context.Context, region string, change uint64, want int) int {
	s.ackNotifier.Subscribe()
	defer s.ackNotifier.Unsubscribe()
	w := s.newAckWaiter(Write{Region: region, Change: change, Want: 1})
	for {
		news := s.ackNotifier.Next()
		have := w.count().have
		if have >= want {
			return have
		}
		select {
		case <-news:
		case <-ctx.Done():
			return have
		}
	}
}

// Barrier returns when every linked peer has applied and acknowledged what was written here
// before the call, or with an error when ctx ends. For changes that fell off the log before a
// peer read them, it waits for the sync that brings their values. It does not wait for peers
// without a link; Status reports whether the mesh is complete.
func (m *Mesh) Barrier(ctx context.Context) error {
	last := m.c.logged()
	for _, p := range m.memberList.Linked() {
		if err := p.WaitHolds(ctx, last); err != nil && ctx.Err() != nil {
			return fmt.Errorf("%w: %w", err, ctx.Err())
		}
	}
	return nil
}
