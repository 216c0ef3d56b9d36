// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/base/textfmt"
)

// Scripts announces a script that holds this member's gate for long. Heartbeats need no gate, so they go on, and
// carry the request to end it.
type Scripts struct {
	core       *core
	memberList *MemberList
	heartbeats *Heartbeats
	calls      *Calls

	busy  atomic.Bool    // see PrimaryBusy
	kills []*killRequest // those that have no result yet
}

// ErrBusy ends a call that has had no effect, because a script of the primary has passed the threshold.
var ErrBusy = fmt.Errorf("%w: the primary is busy running a script", cache.ErrLoading)

// PrimaryBusy reports whether the primary is another member, and its script has passed the threshold.
func (s *Scripts) PrimaryBusy() bool { return s.busy.Load() }

// HoldChanged is called when the gate has got or lost a Hold, or that has become busy. Other members learn
// of it before any later reply.
func (s *Scripts) HoldChanged() {
	s.core.watchdog.ReplaceAll() // the script may run in the goroutine that reads heartbeats
	var then callbacks
	s.core.mu.Lock()
	defer s.core.unlock(&then)
	h := s.core.commandLock.Hold()
	s.core.state.Script, s.core.state.Busy = 0, h.Busy()
	if h != nil {
		s.core.state.Script = h.ID
	}
	s.reconcile(&then)
	s.heartbeats.announce(time.Now(), false)
}

// busyMember names the member whose script makes this one refuse commands, or returns "".
func (s *Scripts) busyMember() string {
	switch {
	case s.core.state.Busy:
		return cmp.Or(s.core.host.Name, s.core.config.Name)
	case s.busy.Load():
		return "the primary"
	}
	return ""
}

// A killRequest is a request to end the script of another member.
type killRequest struct {
	member *member
	host   string
	script uint64
	result chan bool // has room for one
}

// KillScript ends a long script of another member, preferably the primary's, and reports whether it has.
func (s *Scripts) KillScript(ctx context.Context) (killed bool, err error) {
	k := s.addKill()
	if k == nil {
		return false, nil
	}
	timeout := time.NewTimer(s.core.config.LinkTimeout)
	defer timeout.Stop()
	select {
	case killed = <-k.result:
		return killed, nil
	case <-ctx.Done():
		return false, context.Cause(ctx)
	case <-timeout.C:
		return false, errors.New(textfmt.Host(k.host) + " has not ended its script yet; send SCRIPT KILL on that host")
	}
}

func (s *Scripts) addKill() *killRequest {
	s.core.mu.Lock()
	defer s.core.mu.Unlock()
	m := s.memberList.find(func(m *member) bool { return m.link != nil && m.state.Script != 0 })
	if m == nil {
		return nil
	}
	k := &killRequest{m, cmp.Or(m.received.Name, m.peer.Name()), m.state.Script, make(chan bool, 1)}
	s.kills = append(s.kills, k)
	s.core.wake()
	return k
}

func (s *Scripts) reconcile(then *callbacks) {
	p := s.memberList.primary
	s.busy.Store(p != nil && p.link != nil && p.state.Busy) // first, or the command after SCRIPT KILL could be refused
	s.reconcileOwnKills()
	s.handleKillRequests()
	if s.core.state.Busy {
		for _, r := range s.core.queue.takeRequests() {
			then.add(r.Defer)
		}
	}
	if s.busyMember() != "" {
		s.calls.failWaiting(ErrBusy, then)
	}
}

func (s *Scripts) reconcileOwnKills() {
	s.kills = slices.DeleteFunc(s.kills, func(k *killRequest) bool {
		ended := k.member.gone || k.member.state.Script != k.script
		if ended {
			k.result <- k.member.state.Killed == k.script
		}
		return ended
	})
	s.core.state.Kills = 0
	if len(s.kills) > 0 {
		s.core.state.Kills = s.kills[len(s.kills)-1].script
	}
}

func (s *Scripts) handleKillRequests() {
	h := s.core.commandLock.Hold()
	if h == nil || s.memberList.find(func(m *member) bool { return m.state.Kills == h.ID }) == nil {
		return
	}
	killed := h.Kill()
	if killed {
		s.core.state.Killed = h.ID
	}
}
