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

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
)

// Scripts announces long-running scripts to the other hosts, and implements SCRIPT KILL across
// hosts. A script holds the command lock, but heartbeats do not need that lock, so they can carry
// both the announcement and the request to kill the script.
type Scripts struct {
	core       *core
	memberList *MemberList
	heartbeats *Heartbeats
	calls      *Calls

	// busy is true if the primary is another host, and runs a script that has exceeded
	// busy-reply-threshold.
	busy  atomic.Bool
	kills []*killRequest // requests that have no result yet
}

// ErrBusy fails a call because a script on the primary has exceeded busy-reply-threshold. The call
// has had no effect.
var ErrBusy = fmt.Errorf("%w: the primary is busy running a script", cache.ErrLoading)

// PrimaryBusy reports whether another host is the primary, and runs a script that has exceeded
// busy-reply-threshold.
func (s *Scripts) PrimaryBusy() bool { return s.busy.Load() }

// HoldChanged must be called when a long script takes or releases the command lock, or exceeds
// busy-reply-threshold (see cmdlock.Hold). The other hosts learn of the change before they receive
// any later reply.
func (s *Scripts) HoldChanged() {
	// The script may be running in the read loop that receives heartbeats, so continue the loops in
	// new goroutines.
	s.core.watchdog.ReplaceAll()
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

// busyMember returns the name of the host whose script makes this host reject commands, or "".
func (s *Scripts) busyMember() string {
	switch {
	case s.core.state.Busy:
		return cmp.Or(s.core.host.Name, s.core.config.Name)
	case s.busy.Load():
		return "the primary"
	}
	return ""
}

// A killRequest asks another host to kill its script.
type killRequest struct {
	member *member
	host   string
	script uint64
	result chan bool // buffered, with capacity 1
}

// KillScript kills a long-running script on another host, normally the primary, and reports whether
// a script was killed.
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
		return false, errors.New(textfmt.Host(k.host) + " has not stopped its script yet; send SCRIPT KILL on that host")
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
	// Update busy before delivering the results of kills. Otherwise the command after SCRIPT KILL
	// could still be rejected.
	s.busy.Store(p != nil && p.link != nil && p.state.Busy)
	s.reconcileOwnKills()
	s.handleKillRequests()
	// Return the queued requests to their origins, which then fail them with ErrBusy.
	if s.core.state.Busy {
		for _, r := range s.core.queue.takeRequests() {
			then.add(r.Defer)
		}
	}
	if s.busyMember() != "" {
		s.calls.failWaiting(ErrBusy, then)
	}
}

// reconcileOwnKills completes this host's kill requests whose script has ended, and announces the
// latest remaining request.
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

// handleKillRequests kills this host's script if another host has asked for that.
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
